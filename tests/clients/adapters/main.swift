// Connects src/clients/swift/Playmark.swift to the kit.

import Foundation

let arguments = CommandLine.arguments
var clockOffsetMs = Double(arguments[5])!
let playmark = Playmark(
    servers: arguments[1].components(separatedBy: ","), profile: arguments[2], device: "TV",
    file: URL(fileURLWithPath: arguments[4] + "/playmark.json"), credential: { arguments[3] },
    wallClock: { Date() + clockOffsetMs / 1_000 })
var session: Playmark.Session!
var durationMs: Int64?

// Another thread reads, because the client needs the main one.
while let words = await Task.detached(operation: { readLine()?.components(separatedBy: " ") }).value {
    var answer: String?
    switch words[0] {
    case "load":
        durationMs = words[2] == "0" ? nil : Int64(words[2])
        session = playmark.session(words[1], series: words.dropFirst(3).first, next: words.dropFirst(4).first)
        answer = await session.open().description
    case "unpause": answer = await session.unpause()?.description
    case "list": answer = await playmark.continueWatching()?.map(\.content).joined(separator: " ")
    case "online": playmark.sendNow()
    case "clock": clockOffsetMs = Double(words[1])!
    default: session.report(.init(rawValue: words[0])!, positionMs: Int64(words[1])!, durationMs: durationMs)
    }
    FileHandle.standardOutput.write(Data("ok \(answer ?? "")\n".utf8))
}
