// A Playmark client for Android. Copy this file: it needs only java.net and Android's org.json.
//
//     val regions = mapOf("eu" to "https://eu.example", "us" to "https://us.example")
//     val playmark = Playmark(
//         regions.values.toList(), profile = "ada", device = "TV", regions = regions,
//         file = File(context.filesDir, "playmark-ada.json"),
//         credential = { auth.accessToken() }, monotonicMs = SystemClock::elapsedRealtime,
//     )
//     val session = playmark.session("metropolis")
//     player.setMediaItem(item, withContext(Dispatchers.IO) { session.open() })
//     // Every second. It returns a position if a node has answered after the start.
//     session.report(Event.PLAYING, player.currentPosition, player.duration)?.let(player::seekTo)
//
// `report` never waits for the network or the disk, so the main thread may call it. Samples stay in the
// file until a node has them. docs/guides/players.md explains each step, under the headings that the
// comments name. The comment on `Event` maps Media3's callbacks to these calls.

package playmark

import java.io.File
import java.io.IOException
import java.net.HttpURLConnection
import java.net.URI
import java.net.URLEncoder
import java.util.UUID
import java.util.concurrent.Callable
import java.util.concurrent.CountDownLatch
import java.util.concurrent.ExecutorCompletionService
import java.util.concurrent.Executors
import java.util.concurrent.ScheduledFuture
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicReference
import java.util.logging.Logger
import kotlin.math.abs
import kotlin.math.pow
import kotlin.math.roundToLong
import kotlin.random.Random
import org.json.JSONArray
import org.json.JSONException
import org.json.JSONObject

private const val TIMEOUT_MS = 4_000 // before failing over to the next node
private const val CREDENTIAL_TIMEOUT_MS = 10_000L // the app may have to ask its identity provider
private const val WAIT_MAX_MS = 2_000L // a film waits this long for its resume point, and then plays without it
private const val QUESTION_MS = 60_000 // after playing this long, the viewer evidently wants to stay here
private const val QUESTIONS_MAX = 8 // sessions that wait for their resume point
private const val SLEEP_MIN_MS = 10_000 // a longer gap in playback may be sleep, during which another device played
private const val BACKOFF_MIN_MS = 1_000L
private const val BACKOFF_MAX_MS = 60_000L
private const val DRAG_GAP_MS = 400L // closer seeks are a drag of the slider. Its last position waits this long
private const val SAVE_INTERVAL_MS = 5_000 // between two writes while a title plays, to spare the flash memory
private const val STEP_MAX_MS = 60_000L // a longer step between two samples is a jump, unless there was time to play it
private const val RATE_MAX = 4 // the fastest playback that can explain such a step
private const val DRIFT_MAX_MS = 1_000 // the position of a player that stands still can change by this much
private const val PLAYED_MIN_MS = 3_000 // a shorter viewing leaves no position, as at the nodes
private const val COUNTS_FROM_MS = 90_000 // an earlier position replaces another only if deliberate, as at the nodes
private const val GLANCE_MS = 600_000 // a shorter, unchosen viewing must carry on from her place, as at the nodes
private const val COMPLETED_SHARE = 0.95 // of its length, from which a title is over, as at the nodes
private const val CREDITS_MAX_MS = 600_000L // with more left, no title is over, as at the nodes
private const val ENDED_REST_MS = 5_000L // with this much left, ENDED is the end of any title, as at the nodes
private const val IDLE_MS = 3_000 // a shorter pause leaves another device no time to play
private const val NUDGE_MS = 60_000 // a shorter seek after a pause only recaps, so another device may have her place
private const val DATE_MIN_MS = 366 * 86_400_000L // no title is this long, so a later position counts from 1970
private const val TITLES_MAX = 100 // in a request for resume points
private const val SERIES_MAX = 100 // that a request can name
private const val QUERY_CHARS_MAX = 4_000 // proxies commonly reject a request line of 8 kB
private const val TIMELINES_MAX = 64 // in the queue. One request can get tokens for all
private const val SAMPLES_MAX = 16 // of a timeline. One request can carry all
private const val COMMANDS_MAX = 64 // of a timeline, and of a request
private const val POSITIONS_MAX = 100 // local positions of opened titles, and as many of titles that were only listed
private val FINAL_STATUSES = setOf(410, 413, 422) // of a node. A retry would fail too

private val log = Logger.getLogger("playmark")

// Two threads, so that a node that hangs does not keep samples from the disk.
private val sender = Executors.newSingleThreadScheduledExecutor(::daemonThread)
private val writer = Executors.newSingleThreadExecutor(::daemonThread)

// For calls that may hang.
private val background = Executors.newCachedThreadPool(::daemonThread)

/**
 * What the player was doing. [SEEKED] and [RESTARTED] are only for what the viewer has chosen.
 *
 * This mapping from Media3's `Player.Listener` follows the source of `ExoPlayerImpl`, and is untested:
 *
 * - [PLAYING]: read `currentPosition` every second while `isPlaying`. Repeat the title's position during
 *   `isPlayingAd`, and in `STATE_BUFFERING` while `playWhenReady`.
 * - [PAUSED]: `onPlayWhenReadyChanged` with `false`, which may harmlessly fire twice. Call `unpause` from your
 *   play button, before `play()`, because this callback fires too late to delay playback.
 * - [SEEKED]: `onPositionDiscontinuity` with `DISCONTINUITY_REASON_SEEK`, if `mediaItemIndex` stays the same.
 * - [ENDED]: `STATE_ENDED`, unless the playlist is empty, or `DISCONTINUITY_REASON_AUTO_TRANSITION` to another
 *   `mediaItemIndex`. Within one item, that reason signals an ad or a period boundary.
 * - [STOPPED]: before you call `stop()` or `release()`, or replace or remove the item. Also on a seek to another
 *   `mediaItemIndex`; if the viewer went forward, call the session's `markWatched` first.
 * - [FAILED]: `onPlayerError`.
 *
 * When the item changes, `currentPosition` and `duration` already refer to the new one. Report
 * `oldPosition.contentPositionMs` instead, and omit the duration, which the session remembers.
 *
 * An unknown duration is `C.TIME_UNSET`, and `live` is `isCurrentMediaItemLive`. In a live window, the date at the
 * playhead is `windowStartTimeMs` plus `currentPosition`.
 */
enum class Event { PLAYING, PAUSED, SEEKED, RESTARTED, ENDED, STOPPED, FAILED }

/** The viewer's progress in a title: a card of the row "continue watching", or an episode on a show's page. */
data class Title(
    val content: String,
    val resumePositionMs: Long,
    val durationMs: Long?,
    val watched: Boolean,
    val series: String?,
    val next: String?,
    val state: String?,
    /** On a card, the completed title that offers this one as its `next`. */
    val follows: String? = null,
)

/** What a show's page needs: where to go on, and the episodes that the viewer has played or marked. */
data class SeriesProgress(val upNext: Title?, val titles: List<Title>)

/**
 * The viewer's progress in one series of a list. She has caught up if [upNext] is null and [lastCompleted] is not.
 *
 * @property timeMs her latest activity, in milliseconds since 1970
 * @property titles the number of episodes that she has played, marked or dismissed
 * @property watched the number of episodes with a check mark
 * @property dismissed whether she removed the series from the row, and has not played or marked it since
 */
data class SeriesOverview(
    val series: String,
    val timeMs: Long,
    val titles: Int,
    val watched: Int,
    val dismissed: Boolean,
    val upNext: Title?,
    val lastCompleted: Title?,
)

/**
 * Connects one profile to the nodes. Create one for each profile.
 *
 * @param servers the URLs of nodes, of which the client finds the nearest
 * @param file which the constructor reads. If it belongs to another profile, the client uses one beside it
 * @param credential returns the viewer's current bearer token. It may block and throw
 * @param monotonicMs a clock that is never set, and preferably counts while the device sleeps
 * @param regions a URL for each region's name, which is asked during a partition instead of the other servers
 * @param wallMs the milliseconds since 1970, which may be wrong
 */
class Playmark(
    servers: List<String>,
    private val profile: String,
    private val device: String,
    file: File,
    credential: () -> String,
    private val monotonicMs: () -> Long,
    regions: Map<String, String> = emptyMap(),
    private val wallMs: () -> Long = System::currentTimeMillis,
) {
    private val nodes = Nodes(servers, credential, monotonicMs)
    private val regions = regions.map { Region(it.value, it.key, monotonicMs) }
        .ifEmpty { servers.map { Region(it, name = null, monotonicMs) } }
    private val store = Store(file, profile, monotonicMs)
    @Volatile private var hasCheckedAll = false // whether this run has asked about every local position
    private val lock = Any() // for the store, the sessions and the timer. Never held during a request
    private val flushing = Any()
    @Volatile private var failures = 0 // of flushes
    private var timer: ScheduledFuture<*>? = null // until its flush begins, so that no second one piles up
    private var isUrgent = false // whether `sendSoon` was called since the latest flush began
    private var flushedMs = monotonicMs() // when the latest flush began
    private var seekedMs = monotonicMs() - DRAG_GAP_MS // the time of the latest seek
    private val asking = LinkedHashMap<Question, Session>() // may await their first answer
    @Volatile private var isClosed = false
    private val profilePath = "/v1/profiles/${encode(profile)}"

    init {
        sendSoon() // what an earlier run has left
    }

    /**
     * Creates the session for one load of a title. [next] is the episode that follows it.
     *
     * For a live stream or its recording, [broadcastStartMs] is the date of position 0, in milliseconds since 1970.
     * It converts positions that were stored as dates. See "Live streams".
     */
    fun session(
        content: String,
        series: String? = null,
        next: String? = null,
        creditsMs: Long? = null,
        broadcastStartMs: Long? = null,
    ): Session {
        nodes.endFailover()
        return Session(content, series, next, creditsMs, broadcastStartMs ?: 0)
    }

    /** Returns the titles for the home screen, the latest first, or null if no node answers. Blocks. */
    fun continueWatching(): List<Title>? = read("continue-watching")?.objects("titles")?.map(::toTitle)

    /** Returns the progress in a series, or null if no node answers. Blocks. */
    fun series(series: String): SeriesProgress? {
        val page = read("series/${encode(series)}") ?: return null
        return SeriesProgress(page.optJSONObject("up_next")?.let(::toTitle), page.objects("titles").map(::toTitle))
    }

    /**
     * Returns the progress in the named series or in all, the latest first, or null if no node answers. Blocks.
     *
     * The list includes finished series, but not untouched ones.
     */
    fun seriesList(series: Collection<String>? = null): List<SeriesOverview>? {
        if (series?.isEmpty() == true) return emptyList()
        if (!flush()) return null
        val named = series.orEmpty().map { "series=${encode(it)}" }
        // If the names do not fit into a request, the whole list is filtered here.
        val fits = named.size <= SERIES_MAX && named.joinToString("&").length <= QUERY_CHARS_MAX
        val filter = if (fits) named else emptyList()
        val overviews = mutableListOf<SeriesOverview>()
        var query = filter
        while (true) {
            val reply = try {
                request("$profilePath/series?${query.joinToString("&")}", "series")
            } catch (_: Unavailable) {
                return null
            }
            if (reply.isRefused) return null
            val page = reply.body.objects("series").filter { series == null || it.getString("series") in series }
            val titles = page.flatMap { listOfNotNull(it.optJSONObject("last_completed"), it.optJSONObject("up_next")) }
            learn(titles, reply)
            overviews += page.map(::toOverview)
            val cursor = reply.body.text("cursor") ?: return overviews
            query = filter + "cursor=${encode(cursor)}"
        }
    }

    /** Sets or removes the check mark of a title. Works offline. */
    fun markWatched(content: String, watched: Boolean = true, series: String? = null, next: String? = null) =
        addCommand(content, JSONObject().put("watched", watched).put("series", series).put("next", next))

    /** Removes a title from continue watching, or undoes that. Works offline. */
    fun dismiss(content: String, dismissed: Boolean = true) =
        addCommand(content, JSONObject().put("dismissed", dismissed))

    /** Sends the queue in the background, without further delay. Call it when the network returns. */
    fun sendNow() {
        nodes.forgetNearest() // the device may be in another network
        sendSoon()
    }

    /** Sends the queue, and returns whether the nodes answered. Blocks, so it suits a `Worker`. */
    fun flush(): Boolean {
        val failuresBefore = failures
        // If this flush waits for one that fails, that one has just tried all nodes.
        return synchronized(flushing) { failures == failuresBefore && sendAndAsk() }
    }

    /** Tries once more to send the queue, and ends the retries. Blocks. Call it at a change of profile. */
    fun close() {
        isClosed = true
        flush()
        synchronized(lock) { store.saveChanges() }
        store.awaitWrites()
    }

    /**
     * Sends the queue, closes the client, and deletes the profile's data from the device. Blocks.
     *
     * If progress remains unsent, it changes nothing and returns false, unless [discard] is set.
     */
    fun signOut(discard: Boolean = false): Boolean {
        flush()
        synchronized(lock) {
            if (store.hasUnsent && !discard) return false
            isClosed = true
            cancelTimer()
            store.delete()
        }
        store.awaitWrites()
        return true
    }

    /** One load of one title. */
    inner class Session internal constructor(
        private val content: String,
        private val series: String?,
        private val next: String?,
        private val creditsMs: Long?,
        private val broadcastStartMs: Long,
    ) {
        // Until a node opens the session, it is an offline one.
        private var timeline = newTimeline(content, UUID.randomUUID().toString(), monotonicMs())
        private val local = synchronized(lock) { store.position(content) }
        private var seq = 0
        private var lastEvent = Event.PLAYING
        private var lastPositionMs = fromStored(local.positionMs) // without an answer, the film starts here
        private var elapsedMs = 0L // when the position last changed
        private var playedMs = 0L
        private var deliberate = false
        private var isLive = false
        private var lengthMs: Long? = null // as it is reported
        private var greatestMs = 0L // of the lengths
        private var reachedMs = 0L // the latest position with that length
        private var question: Question? = null // the latest one
        private var version = "" // of the latest answer
        private var moveMs: Long? = null // where the player must seek, until the app has been told
        private var isAtRest = true // whether the player has paused, or has not played yet
        private var isRewound = false // whether the player has seeked to 0, and has not played from there
        private var ownState: String? = null // the app's text
        private var storedState = local.state // the title's text in the latest answer
        private var awakeMs = monotonicMs() // when the player was last known to be awake
        private var awakeWallMs = wallMs()
        private val idleMs get() = maxOf(monotonicMs() - awakeMs, wallMs() - awakeWallMs)
        private val isAsking get() = question?.isWaiting == true

        /**
         * Up to 1 KiB of text, such as the audio and the subtitles. See "Audio and subtitles".
         *
         * After [open], this is the title's stored text. Set it to store a new one, or to "" to clear it.
         */
        var state: String?
            get() = synchronized(lock) { ownState ?: storedState }
            set(text) = synchronized(lock) {
                val isChanged = text != null && text != state.orEmpty()
                ownState = text
                // No further report may follow.
                if (isChanged && question != null && isAtRest) takeSample(Event.PAUSED, lastPositionMs)
            }

        /**
         * Returns the position at which to start. Blocks for up to 2 s, and also works without a network.
         *
         * Call it for a download too, without playing, so that the device knows its position.
         */
        fun open(): Long {
            val startMs = lastPositionMs
            return ask(homeMs = 0) ?: startMs
        }

        /** Returns where to seek, if another device has played during a pause. Blocks for up to 2 s. */
        fun unpause(): Long? = ask(homeMs = synchronized(lock) { lastPositionMs })

        /**
         * Takes a sample. Call it every second while the title plays, and on each other event. A [durationMs]
         * below 1, such as Media3's `C.TIME_UNSET`, means that the length is unknown.
         *
         * Returns where to seek, if the answer to [open] or [unpause] was late, or if another device played while
         * this one slept.
         */
        fun report(event: Event, positionMs: Long, durationMs: Long = 0, live: Boolean = false): Long? =
            synchronized(lock) {
                // Apps also rewind to stop a player. So a seek to 0 counts only once the title plays from there.
                if (event == Event.SEEKED && positionMs < DRIFT_MAX_MS) {
                    isRewound = true
                    return null
                }
                val actualEvent = if (isRewound && event == Event.PLAYING) Event.SEEKED else event
                isRewound = isRewound && event in setOf(Event.PAUSED, Event.STOPPED, Event.FAILED)
                val placeMs = if (isRewound) lastPositionMs else positionMs
                isLive = live
                lengthMs = if (live) null else fullLength(placeMs, durationMs)
                if (event != Event.SEEKED && event != Event.RESTARTED) isAtRest = event == Event.PAUSED
                if (event == Event.SEEKED && isNudge(positionMs)) {
                    if (moveMs == null) nudge(positionMs)
                    return takeMove()
                }
                if (actualEvent in setOf(Event.SEEKED, Event.RESTARTED, Event.ENDED)) keepPosition()
                // The place that the player is about to leave must not be stored.
                takeSample(actualEvent, moveMs ?: placeMs)
                takeMove()
            }

        /** Marks the title as watched while it is loaded. Call it if the viewer skips to the next episode. */
        fun markWatched(): Unit = synchronized(lock) {
            keepPosition()
            noteAwake()
            // With the position, the player can run on for a moment without undoing the mark.
            val mark = JSONObject().put("watched", true).put("position_ms", lastPositionMs)
            enqueueCommand(currentTimeline(), ++seq, mark.put("series", series).put("next", next))
        }

        private fun ask(homeMs: Long): Long? {
            val mayPlay = CountDownLatch(1)
            synchronized(lock) { openQuestion(homeMs).mayPlay = mayPlay }
            mayPlay.await(WAIT_MAX_MS, TimeUnit.MILLISECONDS)
            return synchronized(lock) { takeMove() }
        }

        private fun openQuestion(homeMs: Long, placeMs: Long = lastPositionMs): Question {
            if (!isAsking) {
                question?.close()
                if (deliberate || playedMs >= GLANCE_MS) beginViewing()
            }
            val current = question?.takeIf { it.isOpen }
                ?: Question(seq, playedMs, store.position(content).timeMs, homeMs, placeMs)
            question = current
            asking[current] = this
            if (asking.size > QUESTIONS_MAX) asking -= asking.keys.first().apply { close() }
            noteAwake()
            sendSoon()
            return current
        }

        /** Makes what follows a glance, which cannot replace what another device has played meanwhile. */
        private fun beginViewing() {
            playedMs = playedMs.coerceAtMost(PLAYED_MIN_MS.toLong())
            deliberate = false
        }

        private val isNudged get() = lastEvent == Event.SEEKED && !deliberate

        /** Where the player was before any nudges. */
        private val restingMs get() = question?.takeIf { isNudged }?.placeMs ?: lastPositionMs

        /** Whether a seek is a short one, on a screen whose place another device may have overtaken. */
        private fun isNudge(positionMs: Long): Boolean {
            val pending = question?.takeIf { it.isWaiting || moveMs != null }
            val originMs = pending?.originMs ?: restingMs
            val mayBeOvertaken = if (pending != null) originMs > 0 else idleMs > IDLE_MS || isNudged
            return isAtRest && mayBeOvertaken && abs(positionMs - originMs) <= NUDGE_MS
        }

        /** Dates a seek at the pause, so that it loses to any later progress, and asks for that. */
        private fun nudge(positionMs: Long) {
            val originMs = restingMs
            if (seq == 0) timeline = timeline.successor ?: timeline
            deliberate = !isAsking
            addSample(Event.SEEKED, positionMs, isActivity = true)
            openQuestion(originMs, originMs)
        }

        /** Asks again, without waiting, after a gap in the reports that playback does not explain. See "Sleep". */
        private fun askAfterSleep(positionMs: Long, playedStepMs: Long) {
            // What played in the background keeps the time from before the gap. It then cannot overwrite what another
            // device has played since.
            if (playedStepMs > 0) addSample(Event.PLAYING, positionMs, isActivity = true)
            openQuestion(lastPositionMs)
        }

        private fun noteAwake() {
            awakeMs = monotonicMs()
            awakeWallMs = wallMs()
        }

        /** Returns the timeline for new activity. One whose clock stopped during sleep would backdate it. */
        private fun currentTimeline(): Timeline {
            val latest = timeline.successor ?: timeline
            val missedMs = wallMs() - latest.wallStartMs - checkNotNull(latest.elapsedMs(monotonicMs()))
            if (missedMs <= SLEEP_MIN_MS) return latest
            return newTimeline(content, latest.session, monotonicMs()).also { timeline.successor = it }
        }

        /** Requests a session, for its resume point and its token. See "Asking for the resume point". */
        internal fun askNodes(asked: Question) {
            val title = JSONObject().put("profile", profile).put("content", content).put("device", device)
            title.put("series", series)
            val reply = request("/v1/sessions", "token") { title }
            synchronized(lock) {
                if (reply.isRefused) return asked.close()
                nodes.intervalMs = reply.body.getLong("heartbeat_interval_ms")
                store.serverTimeMs = reply.body.getLong("anchor_ms")
                store.isRecording = reply.isRecording
                handleAnswer(asked, reply)
                asked.isAnswered = true
                asked.mayPlay?.countDown()
                store.save()
            }
            if (reply.body.has("unreachable")) background.execute { askRegions(asked, title.toString(), reply) }
        }

        /** Repeats a question in the regions that its node cannot reach. See "Other regions". */
        private fun askRegions(asked: Question, title: String, first: Reply) {
            val named = first.body.objects("unreachable").map { it.getString("region") }
            var silent = regions.filter { if (it.name == null) it.url != first.server else it.name in named }
            while (silent.isNotEmpty() && asked.isOpen && monotonicMs() - first.sentMs < QUESTION_MS) {
                val attempts = silent.associateWith { background.submit(Callable { it.ask(title, first.bearer) }) }
                // All together, because the erasure of a slow region may beat the position of a fast one.
                val replies = attempts.values.mapNotNull { it.get() }
                // After 410, the other regions may still have positions of the closed account.
                if (replies.any { it.status == 410 }) return
                replies.maxByOrNull { it.version }?.let { synchronized(lock) { handleAnswer(asked, it) } }
                silent = silent.filter { attempts.getValue(it).get() == null }
                Thread.sleep(BACKOFF_MIN_MS)
                // A later answer could overwrite what the viewer plays next.
                if (synchronized(lock) { lastEvent } == Event.STOPPED) return
            }
        }

        /** Moves the film if the answer is later, and the viewer has not chosen a position since the question. */
        private fun handleAnswer(asked: Question, reply: Reply) {
            val point = reply.body.optJSONObject("resume") ?: JSONObject()
            val isOwn = point.text("session") == timeline.session // our own position would rewind
            // A region that is cut off may know less than this device, or nothing. Its version is then all zeros.
            val timeMs = if (reply.version.all { it == '0' }) 0 else point.optLong("time_ms", asked.knownMs)
            val isOutdated = !reply.isCurrent && timeMs < asked.knownMs
            val isLater = reply.version > version && !isOutdated
            val isNews = isLater && asked.isOpen && !isOwn
            if (isLater) {
                version = reply.version
                storedState = point.text("state")
                // Also if the viewer has chosen another position.
                if (ownState == null && storedState != null) store.remember(content, state = storedState)
            }
            val offered = newTimeline(content, reply.body.getString("session"), reply.sentMs, reply.body)
            // Only this answer's token is certainly timestamped after its position.
            if (isNews || (timeline.successor ?: timeline).token == null) timeline.successor = offered
            val hasPosition = !point.isNull("position_ms")
            val targetMs = if (hasPosition) fromStored(point.getLong("resume_position_ms")) else asked.homeMs
            if (!isNews) return
            asked.knownMs = 0
            // If another region's answer is later than the first and has no position, the viewer has erased the title.
            store.learn(content, point, reply.isCurrent || asked.isAnswered, isOpened = true)
            if (targetMs == asked.placeMs) return

            asked.placeMs = targetMs
            moveMs = targetMs
            isRewound = false
            lastPositionMs = targetMs
            beginViewing()
            asked.playedMs = playedMs
            timeline = offered
            elapsedMs = monotonicMs() - reply.sentMs
            if (seq == asked.seq) return
            store.remember(content, targetMs, state) // the device has remembered the wrong place
            // Its node knows no better, if another region has answered. After a pause, no sample would tell it.
            if (asked.isAnswered) takeSample(if (lastEvent == Event.SEEKED) Event.PAUSED else lastEvent, targetMs)
        }

        /** Converts a stored date to the time since the start of the broadcast. Other positions already are that. */
        private fun fromStored(positionMs: Long): Long =
            if (positionMs > DATE_MIN_MS) maxOf(0, positionMs - broadcastStartMs) else positionMs

        private fun takeMove(): Long? = moveMs.also { moveMs = null }

        /** The viewer wants to stay here, so no answer may move the film. */
        private fun keepPosition() {
            question?.close()
            moveMs = null
        }

        /** Returns the length to report. It does not shrink if a stream breaks off. */
        private fun fullLength(positionMs: Long, durationMs: Long): Long? {
            if (durationMs > 0 && durationMs >= greatestMs) {
                greatestMs = durationMs
                reachedMs = positionMs
            }
            // A source that ends before the viewer's place is an advertisement. Nodes tell that by its length.
            return if (durationMs in 1 until reachedMs - DRIFT_MAX_MS) durationMs else greatestMs.takeIf { it > 0 }
        }

        private fun takeSample(event: Event, positionMs: Long) {
            val previousMs = lastPositionMs
            val staysStill = lastEvent != Event.PLAYING && event in setOf(Event.PAUSED, Event.STOPPED, Event.FAILED)
            val currentMs = if (staysStill && abs(positionMs - previousMs) <= DRIFT_MAX_MS) previousMs else positionMs
            val stepMs = currentMs - previousMs
            val isChoice = event == Event.SEEKED || event == Event.RESTARTED
            when {
                isChoice -> deliberate = true
                stepMs < -DRIFT_MAX_MS -> deliberate = false // the player has fallen back, for example to 0
            }
            // With the screen off, a title may play for hours without a report.
            val gapMs = idleMs
            val playedStepMs = if (stepMs in 1..maxOf(STEP_MAX_MS, RATE_MAX * gapMs) && !isChoice) stepMs else 0
            playedMs += playedStepMs
            question?.takeIf { playedMs - it.playedMs >= QUESTION_MS }?.close()

            // Only activity gets a new time. Otherwise a paused television would win over the phone.
            val isActivity = isChoice || stepMs != 0L || seq == 0
            if (isActivity || event == Event.PLAYING) {
                val hasSlept = gapMs - playedStepMs > SLEEP_MIN_MS
                if (hasSlept && !isChoice && event != Event.ENDED) askAfterSleep(currentMs, playedStepMs)
                noteAwake()
            }
            if (isActivity) {
                timeline = currentTimeline()
                elapsedMs = checkNotNull(timeline.elapsedMs(monotonicMs()))
            } else if (event == Event.PLAYING) {
                return // the player is stalled
            }
            addSample(event, currentMs, isActivity)
        }

        private fun addSample(event: Event, positionMs: Long, isActivity: Boolean) {
            lastPositionMs = positionMs
            lastEvent = event

            // Nodes take a short title for an advertisement, unless its credits lie within it.
            val shortMs = lengthMs?.takeIf { greatestMs < COUNTS_FROM_MS }
            val markerMs = creditsMs ?: shortMs?.let { (it * COMPLETED_SHARE).roundToLong() }
            val sample = Sample(
                ++seq, elapsedMs, event, positionMs, lengthMs, isLive, playedMs, deliberate, series, next, markerMs,
            )
            timeline.state = ownState
            store.add(timeline, sample, isActivity)
            planRequest(event)
        }
    }

    private fun sendSoon(): Unit = synchronized(lock) {
        if (!isUrgent) schedule(0)
        isUrgent = true
    }

    /** Plans the request for a new sample. See "Sending" and "Less traffic". */
    private fun planRequest(event: Event) {
        val nowMs = monotonicMs()
        if (event == Event.PLAYING) {
            if (timer == null) schedule(flushedMs + nodes.intervalMs - nowMs)
        } else if (event == Event.SEEKED && nowMs - seekedMs < DRAG_GAP_MS) {
            if (!isUrgent) schedule(DRAG_GAP_MS)
        } else {
            store.saveChanges()
            sendSoon()
        }
        if (event == Event.SEEKED) seekedMs = nowMs
    }

    private fun addCommand(content: String, command: JSONObject): Unit = synchronized(lock) {
        // Under one token, an undo is certainly timestamped after its command.
        val timeline = store.timelines.find { it.content == content && it.commands.isNotEmpty() && !it.isRestored }
            ?: newTimeline(content, UUID.randomUUID().toString(), monotonicMs())
        enqueueCommand(timeline, (timeline.commands.lastOrNull()?.getInt("seq") ?: 0) + 1, command)
    }

    private fun enqueueCommand(timeline: Timeline, seq: Int, command: JSONObject) {
        store.addCommand(timeline, command.put("seq", seq).put("elapsed_ms", timeline.elapsedMs(monotonicMs())))
        sendSoon()
    }

    /** Gets a list of titles, after a node has got the queue. Without that, it would be out of date. */
    private fun read(resource: String): JSONObject? {
        if (!flush()) return null
        val reply = try {
            request("$profilePath/$resource", "titles")
        } catch (_: Unavailable) {
            return null
        }
        if (reply.isRefused) return null
        val titles = reply.body.objects("titles")
        learn(titles, reply)
        if (reply.isCurrent) checkUnlisted(titles.map { it.getString("content") }.toSet())
        return reply.body
    }

    /** Asks about the local positions that a list lacks. The viewer may have finished or erased those titles. */
    private fun checkUnlisted(listed: Set<String>) {
        val unlisted = synchronized(lock) { store.contents(onlyBegun = hasCheckedAll) } - listed
        for (contents in unlisted.chunked(TITLES_MAX)) {
            val body = JSONObject().put("contents", JSONArray(contents))
            val reply = try {
                request("$profilePath/resume-points:batchGet", "resume_points") { body }
            } catch (_: Unavailable) {
                return
            }
            if (reply.isRefused) return
            val points = reply.body.objects("resume_points").associateBy { it.getString("content") }
            learn(contents.map { points[it] ?: JSONObject().put("content", it) }, reply)
        }
        hasCheckedAll = true
    }

    private fun learn(titles: List<JSONObject>, reply: Reply): Unit = synchronized(lock) {
        store.isRecording = reply.isRecording
        for (title in titles) store.learn(title.getString("content"), title, reply.isCurrent)
        store.saveChanges()
    }

    /** Sends a request with the credential. If the account is closed, the device forgets it. */
    private fun request(path: String, field: String, alsoFinal: Set<Int> = emptySet(), body: (() -> Any)? = null) =
        nodes.request(path, field, alsoFinal, body = body).also {
            if (it.status == 410) synchronized(lock) { store.clear() }
        }

    /** Starts a timeline. [grant] is the response or result with its token, if it has one. */
    private fun newTimeline(content: String, session: String, startMs: Long, grant: JSONObject? = null) =
        Timeline(content, session, null, wallMs() - (monotonicMs() - startMs), store.serverTimeMs, startMs)
            .apply { takeToken(grant) }

    private fun schedule(delayMs: Long) {
        cancelTimer()
        if (!isClosed) timer = sender.schedule(Runnable { flush() }, delayMs, TimeUnit.MILLISECONDS)
    }

    private fun cancelTimer() {
        timer?.cancel(false)
        timer = null
    }

    private fun sendAndAsk(): Boolean {
        val questions = synchronized(lock) {
            cancelTimer()
            isUrgent = false
            flushedMs = monotonicMs()
            asking.keys.retainAll { it.isWaiting }
            asking.toMap()
        }
        nodes.findNearest()
        try {
            sendQueue() // without it, an answer would be out of date
            for ((question, session) in questions) session.askNodes(question)
            return true
        } catch (_: Unavailable) {
            synchronized(lock) {
                store.save() // no further sample may follow, for example after a drag
                failures++
                schedule(if (isUrgent) 0 else nodes.nextRetryMs())
                for (question in questions.keys) question.mayPlay?.countDown()
            }
            return false
        }
    }

    private fun sendQueue() {
        // Samples that have a token go first, so that they never wait for the credential.
        sendSamples()
        sendCommands()
        requestTokens()
    }

    private fun sendSamples() {
        val batches = synchronized(lock) {
            store.timelines.filter { it.token != null && it.samples.isNotEmpty() }.associateWith { it.samples.toList() }
        }
        for ((timeline, samples) in batches) send(timeline, samples)
    }

    /** Sends samples of a timeline, and acts on their results. See "Sending". */
    private fun send(timeline: Timeline, samples: List<Sample>) {
        val state = synchronized(lock) { timeline.state }
        // Without a credential, 401 and 403 are about the token of a heartbeat.
        val reply = nodes.request("/v1/heartbeats", "results", setOf(401, 403), needsCredential = false) {
            val sentElapsedMs = timeline.elapsedMs(monotonicMs())
            val items = samples.map { it.toJson().put("token", timeline.token).put("sent_elapsed_ms", sentElapsedMs) }
            // Only changes, because nodes defer no heartbeat that has a state.
            if (state != timeline.sentState) items.last().put("state", state)
            items.singleOrNull() ?: JSONArray(items) // a single object usually gets no body back
        }
        synchronized(lock) {
            val done = mutableListOf<Sample>()
            val outcomes = samples.zip(reply.results("results", samples.size))
            for ((sample, result) in outcomes) {
                val problem = result.optJSONObject("problem")
                (problem ?: result.optJSONObject("ignored"))?.let { log.warning("sample rejected or ignored: $it") }
                val status = problem?.optInt("status")
                if (status == 401) { // the token has expired. The sample waits for another one
                    timeline.token = null
                } else {
                    done += sample
                }
                // The node has renewed the token, or the viewer has erased the playback so far.
                if (result.text("token") != null || status == 410) {
                    timeline.successor = newTimeline(timeline.content, timeline.session, reply.sentMs, result)
                }
                if (sample.counts) store.settle(timeline, sample.elapsedMs, status)
            }
            if (samples.last() in done) timeline.sentState = state
            store.remove(timeline, done)
            // Another session has won. Unless our sample counts, the time in its resume point may be ours.
            for ((sample, result) in outcomes) {
                val point = result.optJSONObject("resume")
                if (point != null && sample.counts) store.learn(timeline.content, point, isCurrent = false)
            }
        }
    }

    /** Sends the commands that have a token. See "Marks and shows". */
    private fun sendCommands() {
        val queued = synchronized(lock) {
            store.timelines.filter { it.token != null }.flatMap { timeline -> timeline.commands.map { timeline to it } }
        }
        queued.chunked(COMMANDS_MAX).forEach(::sendBatch)
    }

    private fun sendBatch(batch: List<Pair<Timeline, JSONObject>>) {
        // Copies, because another thread may be writing the originals to the file.
        val items = batch.map { (timeline, command) -> JSONObject(command.toString()).put("token", timeline.token) }
        // A credential without the scope `write` gets 403. Its commands must not hold up the films.
        val reply = request("/v1/sync", "commands", setOf(403)) {
            JSONObject().put("profile", profile).put("commands", JSONArray(items))
        }
        synchronized(lock) {
            for ((entry, result) in batch.zip(reply.results("commands", batch.size))) {
                val (timeline, command) = entry
                val problem = result.optJSONObject("problem")
                if (problem != null) log.warning("command rejected: $problem")
                val status = problem?.optInt("status")
                if (command.optBoolean("watched")) store.settle(timeline, command.getLong("elapsed_ms"), status)
                // After 401, the command waits for another token.
                if (status == 401) timeline.token = null else store.removeCommand(timeline, command)
            }
            store.save()
        }
    }

    /** Gets tokens for the timelines that have none, and sends what they have. See "Tokens". */
    private fun requestTokens() {
        val timelines = synchronized(lock) {
            store.timelines.filter { it.token == null && (it.samples.isNotEmpty() || it.commands.isNotEmpty()) }
        }
        if (timelines.isEmpty()) return
        val reply = request("/v1/sync", "sessions") {
            val sessions = synchronized(lock) { timelines.map(::describe) }
            JSONObject().put("profile", profile).put("sessions", JSONArray(sessions))
        }.takeUnless { it.isRefused }
        val grants = reply?.body?.objects("sessions").orEmpty()
        synchronized(lock) {
            if (reply != null) store.serverTimeMs = reply.body.getLong("now_ms")
            for ((index, timeline) in timelines.withIndex()) {
                timeline.takeToken(grants.getOrNull(index))
                if (timeline.token == null) { // no node will ever accept these samples and commands
                    timeline.commands.clear()
                    store.remove(timeline, timeline.samples.toList())
                }
            }
            store.save()
        }
        sendSamples()
        sendCommands()
    }

    private fun describe(timeline: Timeline): JSONObject {
        // The monotonic clock misses an earlier run and may miss sleep, and the wall clock may have been set back.
        val startedAgoMs = maxOf(timeline.elapsedMs(monotonicMs()) ?: 0, wallMs() - timeline.wallStartMs)
        val moments = timeline.samples.map { it.elapsedMs } + timeline.commands.map { it.getLong("elapsed_ms") }
        return JSONObject()
            .put("content", timeline.content)
            .put("session", timeline.session)
            .put("device", device)
            .put("elapsed_ms", moments.maxOrNull() ?: 0)
            .put("started_ago_ms", startedAgoMs)
            .put("last_server_time_ms", timeline.serverTimeMs)
    }
}

private fun toTitle(json: JSONObject) = Title(
    content = json.getString("content"),
    resumePositionMs = json.getLong("resume_position_ms"),
    durationMs = json.long("duration_ms"),
    watched = json.getBoolean("watched"),
    series = json.text("series"),
    next = json.text("next"),
    state = json.text("state"),
    follows = json.text("follows"),
)

private fun toOverview(json: JSONObject) = SeriesOverview(
    series = json.getString("series"),
    timeMs = json.getLong("time_ms"),
    titles = json.getInt("titles"),
    watched = json.getInt("watched"),
    dismissed = json.getBoolean("dismissed"),
    upNext = json.optJSONObject("up_next")?.let(::toTitle),
    lastCompleted = json.optJSONObject("last_completed")?.let(::toTitle),
)

/** A request for the resume point. It stays open for late answers, until the viewer chooses a position. */
internal class Question(
    val seq: Int, // of the latest sample before it
    var playedMs: Long, // of the session, when it asked
    var knownMs: Long, // the event time of the local position, until an answer has taken over
    val homeMs: Long, // where an answer without a position puts the film
    var placeMs: Long, // where the film has started, or where the latest answer has put it
) {
    val originMs = placeMs // where the player was when it asked
    var mayPlay: CountDownLatch? = null // counts down after an answer or a failure
    var isAnswered = false
    @Volatile var isOpen = true
    val isWaiting get() = isOpen && !isAnswered

    fun close() {
        isOpen = false
        mayPlay?.countDown()
    }
}

/** What the player observed at one moment. */
private data class Sample(
    val seq: Int,
    val elapsedMs: Long,
    val event: Event,
    val positionMs: Long,
    val durationMs: Long?,
    val isLive: Boolean,
    val playedMs: Long,
    val deliberate: Boolean,
    val series: String?,
    val next: String?,
    val creditsMs: Long?,
) {
    val isViewing get() = deliberate || playedMs >= PLAYED_MIN_MS
    val isGlance get() = !deliberate && playedMs < GLANCE_MS

    /** Whether the title has played to its end. Players also say ENDED when their stream breaks off. */
    val isEnd: Boolean
        get() {
            val lengthMs = durationMs ?: 0
            val restMs = (lengthMs * (1 - COMPLETED_SHARE)).roundToLong().coerceIn(ENDED_REST_MS, CREDITS_MAX_MS)
            val endMs = minOf(lengthMs - restMs, creditsMs ?: lengthMs)
            return event == Event.ENDED && positionMs !in DRIFT_MAX_MS until endMs // some players rewind first
        }

    /** Whether this sample can replace any resume point at a node. */
    val counts get() = isEnd || (isViewing && (deliberate || positionMs >= COUNTS_FROM_MS))

    /** Whether this sample makes the [previous] one of its timeline needless. */
    fun continues(previous: Sample): Boolean {
        val isPlaying = event == Event.PLAYING && previous.event == Event.PLAYING
        val isAsCertain = previous.isGlance || !isGlance
        // If the player has fallen back to 0, only the previous sample has the viewer's place, or the end.
        return isPlaying && isAsCertain && positionMs >= previous.positionMs
    }

    constructor(json: JSONObject) : this(
        seq = json.getInt("seq"),
        elapsedMs = json.getLong("elapsed_ms"),
        event = Event.valueOf(json.getString("event").uppercase()),
        positionMs = json.getLong("position_ms"),
        durationMs = json.long("duration_ms"),
        isLive = json.optBoolean("live"),
        playedMs = json.getLong("played_ms"),
        deliberate = json.getBoolean("deliberate"),
        series = json.text("series"),
        next = json.text("next"),
        creditsMs = json.long("credits_ms"),
    )

    fun toJson(): JSONObject = JSONObject()
        .put("seq", seq)
        .put("elapsed_ms", elapsedMs)
        .put("event", event.name.lowercase())
        .put("position_ms", positionMs)
        .put("duration_ms", durationMs)
        .put("live", isLive.takeIf { it })
        .put("played_ms", playedMs)
        .put("deliberate", deliberate)
        .put("series", series)
        .put("next", next)
        .put("credits_ms", creditsMs)
}

/** A token, the moment from which its `elapsed_ms` counts, and its unsent samples and commands. */
private class Timeline(
    val content: String,
    val session: String,
    var token: String?,
    val wallStartMs: Long,
    var serverTimeMs: Long?, // the token's anchor, or else the latest time of a node that the device knew
    private val startMs: Long?, // by the monotonic clock, which means nothing to a later run
) {
    val samples = mutableListOf<Sample>()
    val commands = mutableListOf<JSONObject>()
    var state: String? = null // the app's text at the latest sample
    var sentState: String? = null // the latest one that a node has accepted
    var successor: Timeline? = null // for the samples after the next movement
    val isRestored get() = startMs == null // whether it is from an earlier run
    val isWorthKeeping get() = commands.isNotEmpty() || samples.any(Sample::isViewing)
    val hasNews get() = isWorthKeeping || state != sentState

    constructor(json: JSONObject) : this(
        content = json.getString("content"),
        session = json.getString("session"),
        token = json.text("token"),
        wallStartMs = json.getLong("wall_start_ms"),
        serverTimeMs = json.long("server_time_ms"),
        startMs = null,
    ) {
        json.objects("samples").mapTo(samples, ::Sample)
        commands += json.objects("commands")
        state = json.text("state")
    }

    fun takeToken(grant: JSONObject?) {
        token = grant?.text("token") ?: return
        serverTimeMs = grant.getLong("anchor_ms")
    }

    fun elapsedMs(nowMs: Long): Long? = startMs?.let { nowMs - it }

    fun toJson(isRecording: Boolean): JSONObject = JSONObject()
        .put("content", content)
        .put("session", session)
        .put("token", token)
        .put("wall_start_ms", wallStartMs)
        .put("server_time_ms", serverTimeMs)
        .put("samples", JSONArray(samples.filter { isRecording }.map(Sample::toJson)))
        .put("commands", JSONArray(commands))
        .put("state", state.takeIf { isRecording })
}

/** Where a title starts if no node answers. See "Offline use". */
private data class Position(
    val positionMs: Long = 0,
    val state: String? = null,
    val timeMs: Long = 0, // the latest event time that a node has confirmed. Unsent progress is later
    val isOpened: Boolean = false, // whether the app has opened or marked the title, and not only listed it
) {
    // The first format of the file has only the position.
    constructor(json: JSONObject) : this(
        json.getLong("position_ms"), json.text("state"), json.optLong("time_ms"), json.optBoolean("is_opened", true),
    )

    fun toJson(): JSONObject = JSONObject()
        .put("position_ms", positionMs)
        .put("state", state)
        .put("time_ms", timeMs)
        .put("is_opened", isOpened)
}

/** Whether `time_ms` is that of a position or mark, and not of a dismissal, another episode or a false start. */
private fun isDatedByProgress(title: JSONObject): Boolean {
    val hasProgress = title.getBoolean("completed") || title.optLong("position_ms") >= COUNTS_FROM_MS
    return hasProgress && !title.getBoolean("dismissed") && !title.has("follows")
}

/** What survives the app: the queue, the latest positions, and the latest time of a node. */
private class Store(preferred: File, private val profile: String, private val monotonicMs: () -> Long) {
    private val file = File("$preferred.${UUID.nameUUIDFromBytes(profile.toByteArray())}")
        .takeIf { it.exists() || (readFile(preferred).text("profile") ?: profile) != profile } ?: preferred
    val timelines = mutableListOf<Timeline>()
    private val positions = LinkedHashMap<String, Position>() // the least recent first
    @Volatile var serverTimeMs: Long? = null
    private var savedMs = monotonicMs()
    private var hasChanges = false // whether any changes are not in the file yet
    private var isDeleted = false
    private val unwritten = AtomicReference<JSONObject?>() // only the latest state, in case the disk is slow
    val hasUnsent get() = timelines.any { it.hasNews }

    /** While the viewer has paused recording, the device keeps no samples either. */
    var isRecording = true
        set(value) {
            hasChanges = hasChanges || value != field
            field = value
        }

    init {
        val saved = readFile(file)
        runCatching {
            saved.objects("timelines").mapTo(timelines, ::Timeline)
            for (each in saved.objects("positions")) positions[each.getString("content")] = Position(each)
            serverTimeMs = saved.long("server_time_ms")
            isRecording = saved.optBoolean("recording", true)
        }.onFailure { if (file.exists()) log.warning("cannot read the queue: $it") }
        if (!saved.has("profile")) write(toJson()) // before another profile takes the file
    }

    fun add(timeline: Timeline, sample: Sample, isActivity: Boolean) {
        val samples = timeline.samples
        // Nodes keep only the latest position, so hours offline need little space.
        samples.lastOrNull()?.takeIf(sample::continues)?.let(samples::remove)
        if (samples.size == SAMPLES_MAX) {
            // An end makes the title watched, and the glances depend on the last sample that is none.
            val place = samples.findLast { !it.isGlance }
            samples -= samples.find { it.event != Event.ENDED && it !== place } ?: samples[0]
        }
        samples += sample
        insert(timeline)
        if (!isRecording) return

        val content = timeline.content
        val state = timeline.state
        val carriesOn = sample.isViewing && position(content).positionMs in 1..sample.positionMs
        when {
            sample.isEnd -> remember(content, 0, state)
            // The STOPPED after an end is no activity.
            isActivity && (sample.counts || carriesOn) -> remember(content, sample.positionMs, state)
            state != timeline.sentState -> remember(content, state = state)
        }
        hasChanges = true
        if (monotonicMs() - savedMs >= SAVE_INTERVAL_MS) save()
    }

    fun addCommand(timeline: Timeline, command: JSONObject) {
        if (timeline.commands.size == COMMANDS_MAX) timeline.commands.removeAt(0)
        timeline.commands += command
        insert(timeline)
        if (command.optBoolean("watched")) remember(timeline.content, 0)
        save()
    }

    fun removeCommand(timeline: Timeline, command: JSONObject) {
        timeline.commands -= command
        removeEmpty()
    }

    fun remove(timeline: Timeline, samples: List<Sample>) {
        timeline.samples -= samples.toSet()
        removeEmpty()
        hasChanges = true
        // If a PLAYING sample stays in the file, the next run only repeats it.
        if (timeline.isRestored || samples.any { it.event != Event.PLAYING }) save()
    }

    fun position(content: String): Position = positions[content] ?: Position()

    fun contents(onlyBegun: Boolean) = positions.filterValues { it.positionMs > 0 || !onlyBegun }.keys

    /** Stores this device's progress. As at the nodes, null keeps the state, and "" clears it. */
    fun remember(content: String, positionMs: Long = position(content).positionMs, state: String? = null) {
        val known = position(content)
        put(content, Position(positionMs, (state ?: known.state)?.ifEmpty { null }, known.timeMs, isOpened = true))
    }

    /** Stores what a node says of a title, unless the device knows something later. */
    fun learn(content: String, title: JSONObject, isCurrent: Boolean, isOpened: Boolean = false) {
        val known = position(content)
        if (withProgress(content).isNotEmpty()) return // the node lacks what is still unsent
        if (title.isNull("position_ms") && !title.optBoolean("completed")) {
            if (isCurrent) forget(content) // a region that is cut off may just not have heard of it
            return
        }
        val timeMs = if (isCurrent || isDatedByProgress(title)) title.getLong("time_ms") else 0
        val positionMs = title.getLong("resume_position_ms")
        val learned = Position(positionMs, title.text("state"), timeMs, isOpened || known.isOpened)
        if (timeMs >= known.timeMs && (isOpened || learned != known)) put(content, learned)
    }

    /** Gives the local position the event time of a sample or mark, or drops it if the viewer has erased that. */
    fun settle(timeline: Timeline, elapsedMs: Long, errorStatus: Int?) {
        val timeMs = (timeline.serverTimeMs ?: 0) + elapsedMs
        val known = positions[timeline.content]?.takeIf { timeMs >= it.timeMs } ?: return
        if (errorStatus == null) positions[timeline.content] = known.copy(timeMs = timeMs)
        if (errorStatus == 410 && withProgress(timeline.content).all { it === timeline }) forget(timeline.content)
    }

    fun forget(content: String) {
        if (positions.remove(content) != null) hasChanges = true
    }

    /** Forgets everything, and records nothing more. */
    fun clear() {
        timelines.clear()
        positions.clear()
        isRecording = false
        save()
    }

    fun delete() {
        clear()
        isDeleted = true
        writer.execute { file.delete() }
    }

    fun saveChanges() {
        if (hasChanges) save()
    }

    fun save() {
        savedMs = monotonicMs()
        hasChanges = false
        if (isDeleted) return
        unwritten.set(toJson())
        writer.execute { unwritten.getAndSet(null)?.let(::write) }
    }

    /** Blocks until the file has all that was saved. */
    fun awaitWrites() {
        writer.submit(Runnable {}).get()
    }

    private fun toJson(): JSONObject {
        val kept = timelines.filter { isRecording || it.commands.isNotEmpty() }
        val titles = positions.map { (content, position) -> position.toJson().put("content", content) }
        return JSONObject()
            .put("profile", profile)
            .put("recording", isRecording)
            .put("timelines", JSONArray(kept.map { it.toJson(isRecording) }))
            .put("positions", JSONArray(titles))
            .put("server_time_ms", serverTimeMs)
    }

    private fun put(content: String, position: Position) {
        positions -= content
        positions[content] = position
        hasChanges = true
        // However long a list is, it evicts no title that the viewer has played or downloaded.
        val alike = positions.toList().filter { it.second.isOpened == position.isOpened }.toMutableList()
        if (!position.isOpened) alike.sortWith(compareBy({ it.second.positionMs > 0 }, { it.second.timeMs }))
        if (alike.size > POSITIONS_MAX) positions -= alike[0].first
    }

    /** Returns the title's timelines that have unsent progress or commands. */
    private fun withProgress(content: String) = timelines.filter { it.content == content && it.hasNews }

    private fun insert(timeline: Timeline) {
        if (timeline !in timelines) timelines += timeline
        // Loads that have failed go first, so that they never push out a film.
        if (timelines.size > TIMELINES_MAX) timelines -= timelines.find { !it.isWorthKeeping } ?: timelines[0]
    }

    private fun removeEmpty() {
        timelines.removeAll { it.samples.isEmpty() && it.commands.isEmpty() }
    }

    private fun write(saved: JSONObject) {
        runCatching {
            file.parentFile?.mkdirs()
            // By a sync and a rename, so that neither a kill nor a power cut leaves half a file.
            val draft = File("$file.new")
            draft.outputStream().use {
                it.write(saved.toString().toByteArray())
                it.fd.sync()
            }
            check(draft.renameTo(file)) { "cannot rename $draft" }
        }.onFailure { log.warning("cannot save the queue; keeping it in memory: $it") }
    }
}

private fun readFile(file: File) = parseObject(runCatching { file.readText() }.getOrDefault(""))

/** No node has answered. A retry may succeed. */
private class Unavailable(cause: Throwable? = null) : Exception(cause)

/** The response to a request. Without one, the [status] is 0. */
private data class Reply(
    val sentMs: Long, // by the monotonic clock. A token in the body counts from here
    val bearer: String? = null, // of the request
    val status: Int = 0,
    val body: JSONObject = JSONObject(), // empty if it is no JSON object
    val retryAfterMs: Long = 0,
    val intervalMs: Long? = null,
    val server: String? = null, // the node that has answered
) {
    /** Whether the body is the error of a node, and not that of a gateway. */
    val isRefused get() = body.optString("type").startsWith("/problems/")
    val version: String get() = body.optString("version")
    val isRecording get() = body.optBoolean("recording", true)

    /** Whether the node knows of no reason why it could lack recent writes. */
    val isCurrent get() = !body.optBoolean("stale") && !body.has("unreachable")

    /** The results of a request with [count] items. The error of the request is that of each item. */
    fun results(field: String, count: Int): List<JSONObject> =
        when {
            isRefused -> List(count) { JSONObject(body.toString()).put("problem", body) } // which may have a token
            else -> body.objects(field)
        }
}

/** The address of a region, which is asked less often after each failure. */
private class Region(val url: String, val name: String?, private val monotonicMs: () -> Long) {
    @Volatile private var failures = 0
    @Volatile private var dueMs = monotonicMs() // the region gets no request before this time

    /** Requests a session. Returns null after a failure, or if the region must not be asked yet. */
    fun ask(title: String, bearer: String?): Reply? {
        if (monotonicMs() < dueMs) return null
        if (failures > 0) dueMs = monotonicMs() + TIMEOUT_MS // a failing region gets one request at a time
        val reply = exchange("$url/v1/sessions", monotonicMs(), bearer, title)
        if (reply.body.has("version") || (reply.status == 410 && reply.isRefused)) {
            failures = 0
            dueMs = monotonicMs()
            return reply
        }
        dueMs = monotonicMs() + maxOf(reply.retryAfterMs, backoffMs(failures++))
        return null
    }
}

/** Sends each request to the nearest node, and after a failure to the others. See "Retries". */
private class Nodes(
    @Volatile private var servers: List<String>,
    private val credential: () -> String,
    private val monotonicMs: () -> Long,
) {
    @Volatile var intervalMs = 1_000L // between two heartbeats, as the nodes request
    @Volatile private var blockedUntilMs = monotonicMs() // by `Retry-After`
    @Volatile private var failures = 0 // since the latest success
    @Volatile private var knowsNearest = false
    @Volatile private var hasFailedOver = false

    fun forgetNearest() {
        knowsNearest = false
    }

    /** Gives a node that has failed another chance. */
    fun endFailover() {
        if (hasFailedOver) forgetNearest()
    }

    /** Asks all nodes at once, and prefers the first that answers. */
    fun findNearest() {
        if (knowsNearest || servers.size == 1 || monotonicMs() < blockedUntilMs) return
        knowsNearest = true
        hasFailedOver = false
        val probes = ExecutorCompletionService<String?>(background)
        for (server in servers) {
            probes.submit { server.takeIf { exchange("$it/healthz", monotonicMs()).status == 200 } }
        }
        val nearest = servers.firstNotNullOfOrNull { probes.take().get() }
        servers = servers.sortedBy { it != nearest }
    }

    /** Returns the delay after a failure. */
    fun nextRetryMs(): Long {
        val blockedMs = blockedUntilMs - monotonicMs()
        return if (blockedMs > 0) blockedMs + Random.nextLong(BACKOFF_MIN_MS) else backoffMs(failures++)
    }

    /**
     * Posts the [body], or gets the path. A node's answer has [field], which a captive portal lacks.
     * It also returns a node's error with one of the [FINAL_STATUSES] or [alsoFinal], because a retry would fail too.
     */
    @Throws(Unavailable::class)
    fun request(
        path: String,
        field: String,
        alsoFinal: Set<Int> = emptySet(),
        needsCredential: Boolean = true,
        body: (() -> Any)? = null,
    ): Reply {
        val bearer = if (needsCredential) bearer() else null
        val order = servers
        for ((index, server) in order.withIndex()) {
            val sentMs = monotonicMs()
            if (sentMs < blockedUntilMs) break // the limit is on the viewer, so it holds at all nodes
            // A new body for each attempt, because it contains readings of the clock.
            val reply = exchange(server + path, sentMs, bearer, body?.invoke()?.toString())
            intervalMs = reply.intervalMs ?: intervalMs
            if (reply.status == 429) blockedUntilMs = monotonicMs() + maxOf(reply.retryAfterMs, BACKOFF_MIN_MS)
            if (reply.status in setOf(200, 201, 204) && reply.body.has(field)) {
                if (index > 0) {
                    servers = order.drop(index) + order.take(index)
                    hasFailedOver = true
                }
                failures = 0
                return reply.copy(server = server)
            }
            log.warning("$server$path: status ${reply.status} ${reply.body.optString("detail")}")
            if (reply.isRefused && reply.status in FINAL_STATUSES + alsoFinal) return reply
        }
        throw Unavailable()
    }

    private fun bearer(): String {
        val call = background.submit(Callable(credential))
        try {
            return call.get(CREDENTIAL_TIMEOUT_MS, TimeUnit.MILLISECONDS)
        } catch (error: Exception) { // the identity provider may be offline too, or hang
            call.cancel(true)
            throw Unavailable(error)
        }
    }
}

/** Returns the delay after a failure. It is random, so that players do not all return at once. */
private fun backoffMs(earlierFailures: Int): Long {
    val fullMs = minOf(BACKOFF_MIN_MS * 2.0.pow(earlierFailures), BACKOFF_MAX_MS.toDouble())
    return Random.nextDouble(fullMs / 2, fullMs).toLong()
}

/** Posts the [body], or gets the URL. */
private fun exchange(url: String, sentMs: Long, bearer: String? = null, body: String? = null): Reply =
    try {
        with(URI(url).toURL().openConnection() as HttpURLConnection) {
            connectTimeout = TIMEOUT_MS
            readTimeout = TIMEOUT_MS
            instanceFollowRedirects = false // nodes never redirect, but captive portals do
            if (bearer != null) setRequestProperty("Authorization", "Bearer $bearer")
            if (body != null) {
                setRequestProperty("Content-Type", "application/json")
                doOutput = true
                outputStream.use { it.write(body.toByteArray()) }
            }
            val stream = if (responseCode < 400) inputStream else errorStream
            val text = stream?.reader()?.use { it.readText() }.orEmpty()
            // A node's 204 means one result that needs no action. A captive portal's lacks the header.
            val isAcknowledged = responseCode == 204 && getHeaderField("Playmark-Durability") != null
            Reply(
                sentMs, bearer, responseCode,
                body = parseObject(if (isAcknowledged) """{"results": [{}]}""" else text),
                retryAfterMs = 1_000L * getHeaderFieldInt("Retry-After", 0),
                intervalMs = getHeaderField("Playmark-Heartbeat-Interval-Ms")?.toLongOrNull(),
            )
        }
    } catch (_: IOException) {
        Reply(sentMs)
    }

private fun parseObject(text: String): JSONObject =
    try {
        JSONObject(text)
    } catch (_: JSONException) {
        JSONObject()
    }

private fun daemonThread(task: Runnable) = Thread(task, "playmark").apply { isDaemon = true }

// URLEncoder is made for forms, in which a space is a plus.
private fun encode(id: String) = URLEncoder.encode(id, "UTF-8").replace("+", "%20")

// `optString` and `optLong` would turn a missing value into "" and 0.
private fun JSONObject.text(name: String): String? = if (isNull(name)) null else getString(name)

private fun JSONObject.long(name: String): Long? = if (isNull(name)) null else getLong(name)

private fun JSONObject.objects(name: String): List<JSONObject> =
    getJSONArray(name).run { List(length()) { getJSONObject(it) } }
