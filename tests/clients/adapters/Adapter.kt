// Connects src/clients/kotlin/Playmark.kt to the kit.

import java.io.File
import playmark.Event
import playmark.Playmark

fun main(arguments: Array<String>) {
    val (servers, profile, credential, folder, firstOffset) = arguments
    var clockOffsetMs = firstOffset.toLong()
    val playmark = Playmark(servers.split(","), profile, "TV", File(folder, "playmark.json"), { credential },
        monotonicMs = { System.nanoTime() / 1_000_000 }, wallMs = { System.currentTimeMillis() + clockOffsetMs })
    lateinit var session: Playmark.Session
    var durationMs = 0L
    for (words in System.`in`.bufferedReader().lineSequence().map { it.split(" ") }) {
        var answer: Any? = null
        when (words[0]) {
            "load" -> {
                durationMs = words[2].toLong()
                session = playmark.session(words[1], series = words.getOrNull(3), next = words.getOrNull(4))
                answer = session.open()
            }
            "unpause" -> answer = session.unpause()
            "list" -> answer = playmark.continueWatching()?.joinToString(" ") { it.content }
            "online" -> playmark.sendNow()
            "clock" -> clockOffsetMs = words[1].toLong()
            else -> session.report(Event.valueOf(words[0].uppercase()), words[1].toLong(), durationMs)
        }
        println("ok ${answer ?: ""}")
    }
}
