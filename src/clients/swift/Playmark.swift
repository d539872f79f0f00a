// A Playmark client for iOS 16, tvOS 16 and macOS 13 or later. Copy this file: it needs only Foundation.
//
//     let regions = ["eu": "https://eu.example", "us": "https://us.example"]
//     let playmark = Playmark(
//         servers: Array(regions.values), profile: "ada", device: "TV",
//         credential: { try await auth.accessToken() }, regions: regions)
//     let session = playmark.session("metropolis")
//     await player.seek(to: CMTime(value: session.open(), timescale: 1_000))
//     // Every second. It returns a position if a node has answered after the start.
//     if let lateMs = session.report(.playing, positionMs: position, durationMs: length) {
//         await player.seek(to: CMTime(value: lateMs, timescale: 1_000))
//     }
//
// Everything runs on the main actor, as the player's callbacks do, so samples keep their order. `report`
// never waits for the network or the disk. Samples stay in the file until a node has them.
// docs/guides/players.md explains each step, under the headings that the comments name. The comment on
// `Event` maps AVPlayer's notifications to these calls.

import Foundation

#if canImport(FoundationNetworking)
    import FoundationNetworking
#endif

/// Connects one profile to the nodes. Create one for each profile.
/// It stops retrying when the app has released it and its sessions, and none waits for an answer.
@MainActor
public final class Playmark {
    /// What the player was doing. `seeked` and `restarted` are only for what the viewer has chosen.
    ///
    /// This mapping follows AVPlayer's documentation, and is untested:
    ///
    /// - `playing`: `addPeriodicTimeObserver`, every second while `timeControlStatus` is `.playing`. Repeat the
    ///   position while it is `.waitingToPlayAtSpecifiedRate`.
    /// - `paused`: `timeControlStatus` becomes `.paused`. Call `unpause` when it leaves that state.
    /// - `seeked`: `timeJumpedNotification`. On tvOS, the delegate's
    ///   `playerViewController(_:willResumePlaybackAfterUserNavigatedFrom:to:)` reports only the viewer's seeks.
    /// - `ended`: `didPlayToEndTimeNotification`.
    /// - `stopped`: before you replace the item or dismiss the player.
    /// - `failed`: `failedToPlayToEndTimeNotification`, or the item's `status` becomes `.failed`.
    ///
    /// Seek to the result of `open` before `play()`. An item is live if its `duration` is still indefinite when it
    /// is ready to play, and `currentDate()` is the date at its playhead.
    public enum Event: String, Codable, Sendable {
        case playing, paused, seeked, restarted, ended, stopped, failed
    }

    /// The viewer's progress in a title: a card of the row "continue watching", or an episode on a show's page.
    public struct Title: Sendable {
        public let content: String
        public let resumePositionMs: Int64
        public let durationMs: Int64?
        public let watched: Bool
        public let series: String?
        public let next: String?
        public let state: String?
        /// On a card, the completed title that offers this one as its `next`.
        public let follows: String?

        fileprivate init(_ title: TitleBody) {
            content = title.content
            resumePositionMs = title.resumePositionMs
            durationMs = title.durationMs
            watched = title.watched
            series = title.series
            next = title.next
            state = title.state
            follows = title.follows
        }
    }

    /// What a show's page needs: where to go on, and the episodes that the viewer has played or marked.
    public struct SeriesProgress: Sendable {
        public let upNext: Title?
        public let titles: [Title]
    }

    /// The progress in one series of a list. The viewer has caught up if `upNext` is `nil` and `lastCompleted` is not.
    public struct SeriesOverview: Sendable {
        public let series: String
        /// Her latest activity, in milliseconds since 1970.
        public let timeMs: Int64
        /// The number of episodes that she has played, marked or dismissed.
        public let titles: Int
        /// The number of episodes with a check mark.
        public let watched: Int
        /// Whether she removed the series from the row, and has not played or marked it since.
        public let dismissed: Bool
        public let upNext: Title?
        public let lastCompleted: Title?

        fileprivate init(_ overview: OverviewBody) {
            series = overview.series
            timeMs = overview.timeMs
            titles = overview.titles
            watched = overview.watched
            dismissed = overview.dismissed
            upNext = overview.upNext.map(Title.init)
            lastCompleted = overview.lastCompleted.map(Title.init)
        }
    }

    private let profile: String
    private let device: String
    private let wallClock: () -> Date
    private let nodes: Nodes
    private let regions: [Region]
    private let store: Store
    private var hasCheckedAll = false  // whether this run has asked about every local position
    private var hasSignedOut = false
    private var latestFlush: Task<Bool, Never>?
    private var failures = 0  // of flushes
    private var timer: Task<Void, Never>?  // until its flush begins, so that no second one piles up
    private var isUrgent = false  // whether `sendSoon` was called since the latest flush began
    private var flushed = ContinuousClock.now  // when the latest flush began
    private var seeked = ContinuousClock.now - Limit.dragGap  // the time of the latest seek
    private var asking: [(session: Session, question: Question)] = []  // the oldest first

    /// - Parameters:
    ///   - servers: The URLs of nodes, of which the client finds the nearest.
    ///   - file: If it belongs to another profile, the client uses one beside it. If it is `nil` or its folder
    ///     is not writable, the client uses Application Support, or Caches on tvOS.
    ///   - credential: Returns the viewer's current bearer token.
    ///   - regions: A URL for each region's name, which is asked during a partition instead of the other servers.
    ///   - wallClock: The time of day, which may be wrong.
    public init(
        servers: [String], profile: String, device: String, file: URL? = nil,
        credential: @escaping @MainActor () async throws -> String,
        regions: [String: String] = [:], wallClock: @escaping () -> Date = Date.init
    ) {
        self.profile = profile
        self.device = device
        self.wallClock = wallClock
        nodes = Nodes(servers: servers, credential: credential)
        self.regions = regions.isEmpty ? servers.map { Region(url: $0) } : regions.map { Region(url: $1, name: $0) }
        store = Store(file: file, profile: profile)
        sendSoon()  // what an earlier run has left
    }

    /// Creates the session for one load of a title. `next` is the episode that follows it.
    ///
    /// For a live stream or its recording, `broadcastStartMs` is the date of position 0, in milliseconds since 1970.
    /// It converts positions that were stored as dates. See "Live streams".
    public func session(
        _ content: String, series: String? = nil, next: String? = nil, creditsMs: Int64? = nil,
        broadcastStartMs: Int64? = nil
    ) -> Session {
        nodes.endFailover()
        let local = store.position(of: content)
        let sample = Sample(positionMs: local.positionMs, series: series, next: next, creditsMs: creditsMs)
        return Session(
            playmark: self, content: content, sample: sample, state: local.state,
            broadcastStartMs: broadcastStartMs ?? 0)
    }

    /// Returns the titles for the home screen, the latest first, or `nil` if no node answers.
    public func continueWatching() async -> [Title]? {
        await read("continue-watching")?.titles.map(Title.init)
    }

    /// Returns the progress in a series, or `nil` if no node answers.
    public func series(_ series: String) async -> SeriesProgress? {
        guard let list = await read("series/\(encoded(series))") else { return nil }
        return SeriesProgress(upNext: list.upNext.map(Title.init), titles: list.titles.map(Title.init))
    }

    /// Returns the progress in the named series or in all, the latest first, or `nil` if no node answers.
    ///
    /// The list includes finished series, but not untouched ones.
    public func seriesList(_ series: [String]? = nil) async -> [SeriesOverview]? {
        if series?.isEmpty == true { return [] }
        guard await flush() else { return nil }
        var named = (series ?? []).map { "series=\(encoded($0))" }
        if named.count > Limit.series || named.joined(separator: "&").count > Limit.queryCharacters {
            named = []  // the whole list is filtered here
        }
        var overviews: [SeriesOverview] = []
        var query = named
        while true {
            let resource = "\(path)/series?\(query.joined(separator: "&"))"
            guard let list = try? await request(OverviewList.self, resource, body: nil).body else { return nil }
            let page = list.series.filter { series?.contains($0.series) ?? true }
            store.isRecording = list.recording ?? true
            for title in page.compactMap(\.lastCompleted) + page.compactMap(\.upNext) {
                store.learn(title.content, from: title, isCurrent: list.isCurrent)
            }
            store.saveChanges()
            overviews += page.map(SeriesOverview.init)
            guard let cursor = list.cursor else { return overviews }
            query = named + ["cursor=\(encoded(cursor))"]
        }
    }

    /// Sets or removes the check mark of a title. Works offline.
    public func markWatched(_ content: String, watched: Bool = true, series: String? = nil, next: String? = nil) {
        add(Command(watched: watched, series: series, next: next), for: content)
    }

    /// Removes a title from continue watching, or undoes that. Works offline.
    public func dismiss(_ content: String, dismissed: Bool = true) {
        add(Command(dismissed: dismissed), for: content)
    }

    /// Sends the queue in the background, without further delay. Call it when the network returns.
    public func sendNow() {
        nodes.forgetNearest()  // the device may be in another network
        sendSoon()
    }

    /// Sends the queue, and returns whether the nodes answered. Call it when the app enters the background.
    @discardableResult
    public func flush() async -> Bool {
        let hasAnswer = await sendAndAsk()
        store.saveChanges()
        await store.awaitWrites()  // the system may suspend the app next
        return hasAnswer
    }

    /// Sends the queue, and deletes the profile's data from the device. The client then sends and stores nothing.
    ///
    /// If progress remains unsent, it changes nothing and returns `false`, unless `discard` is set.
    public func signOut(discard: Bool = false) async -> Bool {
        await flush()
        guard discard || !store.hasUnsent else { return false }
        hasSignedOut = true
        timer?.cancel()
        store.delete()
        await store.awaitWrites()
        return true
    }

    private func sendSoon() {
        if !isUrgent { schedule(after: .zero) }
        isUrgent = true
    }

    private func sendAndAsk() async -> Bool {
        let flush = Task { [latestFlush, failuresBefore = failures] in
            _ = await latestFlush?.value  // one at a time
            guard failures == failuresBefore else { return false }  // the last flush just failed
            timer?.cancel()
            timer = nil
            isUrgent = false
            flushed = .now
            asking.removeAll { !$0.question.isWaiting }
            let questions = asking
            await nodes.findNearest()
            do {
                try await sendQueue()  // without it, an answer would be out of date
                for (session, question) in questions { try await session.askNodes(question) }
                return true
            } catch {
                store.save()  // no further sample may follow, for example after a drag
                failures += 1
                schedule(after: isUrgent ? .zero : nodes.nextRetry())
                for (_, question) in questions { question.mayPlay.fire() }
                return false
            }
        }
        latestFlush = flush
        return await flush.value
    }

    /// One load of one title.
    @MainActor
    public final class Session {
        private let playmark: Playmark
        private let content: String
        private let broadcastStartMs: Int64
        private var timeline: Timeline
        private var sample: Sample  // the latest one. Before the first, it has the local position
        private var greatestMs: Int64?  // of the lengths
        private var reachedMs: Int64 = 0  // the latest position with that length
        private var question: Question?  // the latest one
        private var version = ""  // of the latest answer
        private var moveMs: Int64?  // where the player must seek, until the app has been told
        private var isAtRest = true  // whether the player has paused, or has not played yet
        private var isRewound = false  // whether the player has seeked to 0, and has not played from there
        private var ownState: String?  // the app's text
        private var storedState: String?  // the title's text in the latest answer
        private var awake = ContinuousClock.now  // when the player was last known to be awake. This clock counts sleep

        /// Up to 1 KiB of text, such as the audio and the subtitles. See "Audio and subtitles".
        ///
        /// After `open`, this is the title's stored text. Set it to store a new one, or to "" to clear it.
        public var state: String? {
            get { ownState ?? storedState }
            set {
                let isChanged = newValue != nil && newValue != state ?? ""
                ownState = newValue
                // No further report may follow.
                if isChanged, question != nil, isAtRest { takeSample(.paused, positionMs: sample.positionMs) }
            }
        }

        fileprivate init(playmark: Playmark, content: String, sample: Sample, state: String?, broadcastStartMs: Int64) {
            self.playmark = playmark
            self.broadcastStartMs = broadcastStartMs
            self.content = content
            self.sample = sample
            storedState = state
            timeline = playmark.offlineTimeline(content)  // until a node opens the session
            self.sample.positionMs = fromStored(sample.positionMs)
        }

        /// Returns the position at which to start, in milliseconds. Waits up to 2 s, and also works without a network.
        ///
        /// Call it for a download too, without playing, so that the device knows its position.
        public func open() async -> Int64 {
            let startMs = sample.positionMs
            return await ask(homeMs: 0) ?? startMs
        }

        /// Returns where to seek, if another device has played during a pause. Waits up to 2 s.
        public func unpause() async -> Int64? {
            await ask(homeMs: sample.positionMs)
        }

        /// Takes a sample. Call it every second while the title plays, and on each other event.
        ///
        /// Returns where to seek, if the answer to `open` or `unpause` was late, or if another device played while
        /// this one slept.
        @discardableResult
        public func report(_ event: Event, positionMs: Int64, durationMs: Int64? = nil, live: Bool = false) -> Int64? {
            // Apps also rewind to stop a player. So a seek to 0 counts only once the title plays from there.
            if event == .seeked, positionMs < Limit.driftMs {
                isRewound = true
                return nil
            }
            if event != .seeked, event != .restarted { isAtRest = event == .paused }
            let event = isRewound && event == .playing ? .seeked : event
            isRewound = isRewound && [.paused, .stopped, .failed].contains(event)
            let positionMs = isRewound ? sample.positionMs : positionMs
            sample.live = live ? true : nil
            sample.durationMs = live ? nil : fullLength(positionMs: positionMs, durationMs: durationMs)
            if event == .seeked, isNudge(to: positionMs) {
                if moveMs == nil { nudge(to: positionMs) }
                return takeMove()
            }
            if [.seeked, .restarted, .ended].contains(event) { keepPosition() }
            // The place that the player is about to leave must not be stored.
            takeSample(event, positionMs: moveMs ?? positionMs)
            return takeMove()
        }

        /// Marks the title as watched while it is loaded. Call it if the viewer skips to the next episode.
        public func markWatched() {
            keepPosition()
            awake = .now
            sample.seq += 1
            // With the position, the player can run on for a moment without undoing the mark.
            let mark = Command(watched: true, series: sample.series, next: sample.next, positionMs: sample.positionMs)
            playmark.enqueue(mark, seq: sample.seq, on: timeline.successor ?? timeline)
        }

        private func ask(homeMs: Int64) async -> Int64? {
            openQuestion(homeMs: homeMs)
            await question?.mayPlay.wait(atMost: Limit.wait)
            return takeMove()
        }

        private func openQuestion(homeMs: Int64, placeMs: Int64? = nil) {
            if question?.isWaiting != true {
                question?.close()
                if !sample.isGlance { beginViewing() }
                let knownMs = playmark.store.position(of: content).timeMs
                let asked = Question(
                    after: sample, knownMs: knownMs, homeMs: homeMs, placeMs: placeMs ?? sample.positionMs)
                question = asked
                playmark.asking.append((self, asked))
                if playmark.asking.count > Limit.questions { playmark.asking.removeFirst().question.close() }
            }
            awake = .now
            playmark.sendSoon()
        }

        /// Makes what follows a glance, which cannot replace what another device has played meanwhile.
        private func beginViewing() {
            sample.playedMs = min(sample.playedMs, Limit.playedMs)
            sample.deliberate = false
        }

        private var isNudged: Bool { sample.event == .seeked && !sample.deliberate }

        /// Where the player was before any nudges.
        private var restingMs: Int64 { (isNudged ? question?.placeMs : nil) ?? sample.positionMs }

        /// Whether a seek is a short one, on a screen whose place another device may have overtaken.
        private func isNudge(to positionMs: Int64) -> Bool {
            let pending = question?.isWaiting == true || moveMs != nil ? question : nil
            let originMs = pending?.originMs ?? restingMs
            let mayBeOvertaken = pending != nil ? originMs > 0 : awake.millisecondsAgo > Limit.idleMs || isNudged
            return isAtRest && mayBeOvertaken && abs(positionMs - originMs) <= Limit.nudgeMs
        }

        /// Dates a seek at the pause, so that it loses to any later progress, and asks for that.
        private func nudge(to positionMs: Int64) {
            let originMs = restingMs
            if sample.seq == 0 { timeline = timeline.successor ?? timeline }
            sample.deliberate = question?.isWaiting != true
            addSample(.seeked, positionMs: positionMs, isActivity: true)
            openQuestion(homeMs: originMs, placeMs: originMs)
        }

        /// Asks again, without waiting, after a gap in the reports that playback does not explain. See "Sleep".
        private func askAfterSleep(positionMs: Int64, playedMs: Int64) {
            // What played in the background keeps the time from before the gap. It then cannot overwrite what another
            // device has played since.
            if playedMs > 0 { addSample(.playing, positionMs: positionMs, isActivity: true) }
            openQuestion(homeMs: sample.positionMs)
        }

        /// Requests a session, for its resume point and its token. See "Asking for the resume point".
        fileprivate func askNodes(_ asked: Question) async throws {
            var title = ["profile": playmark.profile, "content": content, "device": playmark.device]
            title["series"] = sample.series
            let reply: Reply<OpenedSession>
            do {
                reply = try await playmark.request(OpenedSession.self, "/v1/sessions") { title }
            } catch is Nodes.Refused {
                return asked.close()
            }
            playmark.nodes.interval = .milliseconds(reply.body.heartbeatIntervalMs)
            playmark.store.serverTimeMs = reply.body.anchorMs
            playmark.store.isRecording = reply.body.recording ?? true
            handleAnswer(reply, to: asked)
            asked.isAnswered = true
            asked.mayPlay.fire()
            playmark.store.save()
            Task { [title] in await askRegions(asked, title: title, after: reply) }
        }

        /// Repeats a question in the regions that its node cannot reach. See "Other regions".
        private func askRegions(_ asked: Question, title: [String: String], after first: Reply<OpenedSession>) async {
            guard let named = first.body.unreachable?.map(\.region) else { return }
            var silent = playmark.regions.filter { region in
                region.name.map(named.contains) ?? (region.url != first.server)
            }
            while !silent.isEmpty, asked.isOpen, first.sent.millisecondsAgo < Limit.questionMs {
                let attempts = silent.map { region in (region, Task { await region.ask(title, bearer: first.bearer) }) }
                // All together, because the erasure of a slow region may beat the position of a fast one.
                var replies: [Reply<OpenedSession>] = []
                for (region, attempt) in attempts {
                    guard let response = await attempt.value else { continue }
                    // After 410, the other regions may still have positions of the closed account.
                    guard let answer = response.decode(OpenedSession.self) else { return }
                    replies.append(Reply(body: answer, sent: response.sent))
                    silent.removeAll { $0 === region }
                }
                if let latest = replies.max(by: { $0.body.version < $1.body.version }) {
                    handleAnswer(latest, to: asked)
                }
                try? await Task.sleep(for: Limit.backoff.lowerBound)
                if sample.event == .stopped { return }  // a later answer could overwrite what the viewer plays next
            }
        }

        /// Moves the film if the answer is later, and the viewer has not chosen a position since the question.
        private func handleAnswer(_ reply: Reply<OpenedSession>, to asked: Question) {
            let answer = reply.body
            let isOwn = answer.resume?.session == timeline.session  // our own position would rewind
            // A region that is cut off may know less than this device, or nothing. Its version is then all zeros.
            let timeMs = answer.version.allSatisfy { $0 == "0" } ? 0 : answer.resume?.timeMs ?? asked.knownMs
            let isOutdated = !answer.isCurrent && timeMs < asked.knownMs
            let isLater = answer.version > version && !isOutdated
            let isNews = isLater && asked.isOpen && !isOwn
            if isLater {
                version = answer.version
                storedState = answer.resume?.state
                // Also if the viewer has chosen another position.
                if ownState == nil, let storedState { playmark.store.remember(content, state: storedState) }
            }
            let offered = playmark.newTimeline(content, session: answer.session, start: reply.sent)
            offered.take(token: answer.token, anchorMs: answer.anchorMs)
            // Only this answer's token is certainly timestamped after its position.
            if isNews || (timeline.successor ?? timeline).token == nil { timeline.successor = offered }
            var targetMs = asked.homeMs
            if let point = answer.resume, point.positionMs != nil { targetMs = fromStored(point.resumePositionMs) }
            guard isNews else { return }
            asked.knownMs = 0
            // If another region's answer is later than the first and has no position, the viewer has erased the title.
            let isCurrent = answer.isCurrent || asked.isAnswered
            playmark.store.learn(content, from: answer.resume, isCurrent: isCurrent, isOpened: true)
            guard targetMs != asked.placeMs else { return }

            asked.placeMs = targetMs
            moveMs = targetMs
            isRewound = false
            timeline = offered
            sample.positionMs = targetMs
            sample.elapsedMs = reply.sent.millisecondsAgo
            beginViewing()
            asked.playedMs = sample.playedMs
            guard sample.seq > asked.seq else { return }
            playmark.store.remember(content, positionMs: targetMs, state: state)  // it has remembered the wrong place
            // Its node knows no better, if another region has answered. After a pause, no sample would tell it.
            if asked.isAnswered { takeSample(sample.event == .seeked ? .paused : sample.event, positionMs: targetMs) }
        }

        /// Converts a stored date to the time since the start of the broadcast. Other positions already are that.
        private func fromStored(_ positionMs: Int64) -> Int64 {
            positionMs > Limit.dateMs ? max(0, positionMs - broadcastStartMs) : positionMs
        }

        private func takeMove() -> Int64? {
            defer { moveMs = nil }
            return moveMs
        }

        /// The viewer wants to stay here, so no answer may move the film.
        private func keepPosition() {
            question?.close()
            moveMs = nil
        }

        /// Returns the length to report. It does not shrink if a stream breaks off.
        private func fullLength(positionMs: Int64, durationMs: Int64?) -> Int64? {
            guard let durationMs, durationMs > 0 else { return greatestMs }
            if durationMs >= greatestMs ?? 0 {
                greatestMs = durationMs
                reachedMs = positionMs
            }
            // A source that ends before the viewer's place is an advertisement. Nodes tell that by its length.
            return durationMs < reachedMs - Limit.driftMs ? durationMs : greatestMs
        }

        private func takeSample(_ event: Event, positionMs: Int64) {
            let staysStill = sample.event != .playing && [.paused, .stopped, .failed].contains(event)
            let isDrift = staysStill && abs(positionMs - sample.positionMs) <= Limit.driftMs
            let positionMs = isDrift ? sample.positionMs : positionMs
            let stepMs = positionMs - sample.positionMs
            let isChoice = event == .seeked || event == .restarted
            if isChoice {
                sample.deliberate = true
            } else if stepMs < -Limit.driftMs {
                sample.deliberate = false  // the player has fallen back, for example to 0 after an error
            }
            // With the screen off, a title may play for hours without a report.
            let gapMs = awake.millisecondsAgo
            let playedMs = (1...max(Limit.stepMs, Limit.rate * gapMs)).contains(stepMs) && !isChoice ? stepMs : 0
            sample.playedMs += playedMs
            if let question, sample.playedMs - question.playedMs >= Limit.questionMs { question.close() }

            // Only activity gets a new time. Otherwise a paused television would win over the phone.
            let isActivity = isChoice || stepMs != 0 || sample.seq == 0
            if isActivity || event == .playing {
                let hasSlept = gapMs - playedMs > Limit.sleepMs
                if hasSlept, !isChoice, event != .ended { askAfterSleep(positionMs: positionMs, playedMs: playedMs) }
                awake = .now
            }
            if isActivity {
                timeline = timeline.successor ?? timeline
                sample.elapsedMs = timeline.elapsedMs ?? 0
            } else if event == .playing {
                return  // the player is stalled
            }
            addSample(event, positionMs: positionMs, isActivity: isActivity)
        }

        private func addSample(_ event: Event, positionMs: Int64, isActivity: Bool) {
            sample.seq += 1
            sample.event = event
            sample.positionMs = positionMs

            var queued = sample
            // Nodes take a short title for an advertisement, unless its credits lie within it.
            if queued.creditsMs == nil, let lengthMs = sample.durationMs, greatestMs ?? 0 < Limit.countsFromMs {
                queued.creditsMs = lengthMs * Limit.completedPercent / 100
            }
            timeline.state = ownState
            playmark.store.add(queued, to: timeline, isActivity: isActivity)
            playmark.planRequest(for: event)
        }
    }

    private var wallMs: Int64 { Int64(wallClock().timeIntervalSince1970 * 1_000) }

    /// Gets a list of titles, after a node has got the queue. Without that, it would be out of date.
    private func read(_ resource: String) async -> TitleList? {
        guard await flush(), let list = try? await request(TitleList.self, "\(path)/\(resource)", body: nil).body else {
            return nil
        }
        store.isRecording = list.recording ?? true
        for title in list.titles { store.learn(title.content, from: title, isCurrent: list.isCurrent) }
        if list.isCurrent { try? await checkUnlisted(Set(list.titles.map(\.content))) }
        store.saveChanges()
        return list
    }

    private var path: String { "/v1/profiles/\(encoded(profile))" }

    /// Asks about the local positions that a list lacks. The viewer may have finished or erased those titles.
    private func checkUnlisted(_ listed: Set<String>) async throws {
        let unlisted = store.contents(onlyBegun: hasCheckedAll).filter { !listed.contains($0) }
        for start in stride(from: 0, to: unlisted.count, by: Limit.titles) {
            let contents = Array(unlisted[start...].prefix(Limit.titles))
            let reply = try await request(ResumePoints.self, "\(path)/resume-points:batchGet") { ["contents": contents] }
            for content in contents {
                let point = reply.body.resumePoints.first { $0.content == content }
                store.learn(content, from: point, isCurrent: reply.body.isCurrent)
            }
        }
        hasCheckedAll = true
    }

    /// Sends a request with the credential. If the account is closed, the device forgets it.
    private func request<Body: Decodable & Sendable>(
        _ type: Body.Type, _ path: String, alsoFinal: [Int] = [], body: (() -> any Encodable)?
    ) async throws -> Reply<Body> {
        do {
            return try await nodes.request(type, path, alsoFinal: alsoFinal, body: body)
        } catch let refusal as Nodes.Refused where refusal.problem.status == 410 {
            store.clear()
            throw refusal
        }
    }

    private func add(_ command: Command, for content: String) {
        // Under one token, an undo is certainly timestamped after its command.
        let earlier = store.timelines.first { $0.content == content && !$0.commands.isEmpty && !$0.isRestored }
        enqueue(command, seq: (earlier?.commands.last?.seq ?? 0) + 1, on: earlier ?? offlineTimeline(content))
    }

    private func enqueue(_ command: Command, seq: Int, on timeline: Timeline) {
        var timestamped = command
        timestamped.seq = seq
        timestamped.elapsedMs = timeline.elapsedMs ?? 0
        store.add(timestamped, to: timeline)
        sendSoon()
    }

    private func offlineTimeline(_ content: String) -> Timeline {
        // Nodes write ids in lower case.
        newTimeline(content, session: UUID().uuidString.lowercased(), start: .now)
    }

    private func newTimeline(_ content: String, session: String, start: ContinuousClock.Instant) -> Timeline {
        Timeline(
            content: content, session: session, token: nil, start: start,
            wallStartMs: wallMs - start.millisecondsAgo, serverTimeMs: store.serverTimeMs)
    }

    /// Plans the request for a new sample. See "Sending" and "Less traffic".
    private func planRequest(for event: Event) {
        if event == .playing {
            if timer == nil { schedule(after: nodes.interval - flushed.duration(to: .now)) }
        } else if event == .seeked, seeked.duration(to: .now) < Limit.dragGap {
            if !isUrgent { schedule(after: Limit.dragGap) }
        } else {
            store.saveChanges()
            sendSoon()
        }
        if event == .seeked { seeked = .now }
    }

    private func schedule(after delay: Duration) {
        timer?.cancel()
        guard !hasSignedOut else { return }
        timer = Task { [weak self] in
            try? await Task.sleep(for: max(delay, .zero))
            guard !Task.isCancelled else { return }
            _ = await self?.sendAndAsk()
        }
    }

    private func sendQueue() async throws {
        // Samples that have a token go first, so that they never wait for the credential.
        try await sendSamples()
        try await sendCommands()
        try await requestTokens()
    }

    private func sendSamples() async throws {
        for timeline in store.timelines where timeline.token != nil && !timeline.samples.isEmpty {
            try await send(timeline.samples, of: timeline)
        }
    }

    /// Sends samples of a timeline, and acts on their results. See "Sending".
    private func send(_ samples: [Sample], of timeline: Timeline) async throws {
        let state = timeline.state
        let reply: Reply<HeartbeatResults>
        do {
            // Without a credential, 401 and 403 are about the token of a heartbeat.
            reply = try await nodes.request(
                HeartbeatResults.self, "/v1/heartbeats", alsoFinal: [401, 403], needsCredential: false
            ) {
                var items = samples.map { $0.heartbeat(token: timeline.token, sentElapsedMs: timeline.elapsedMs) }
                // Only changes, because nodes defer no heartbeat that has a state.
                if state != timeline.sentState { items[items.count - 1].state = state }
                if items.count == 1 { return items[0] }  // a single object usually gets no body back
                return items
            }
        } catch let refusal as Nodes.Refused {
            reply = Reply(body: HeartbeatResults(results: refusal.results(count: samples.count)), sent: refusal.sent)
        }

        var done: [Sample] = []
        for (sample, result) in zip(samples, reply.body.results) {
            if let mistake = result.problem?.detail ?? result.ignored?.description {
                log("sample rejected or ignored: \(mistake)")
            }
            if result.problem?.status == 401 {  // the token has expired. The sample waits for another one
                timeline.token = nil
            } else {
                done.append(sample)
            }
            // The node has renewed the token, or the viewer has erased the playback so far.
            if result.token != nil || result.problem?.status == 410 {
                timeline.successor = newTimeline(timeline.content, session: timeline.session, start: reply.sent)
                timeline.successor?.take(token: result.token, anchorMs: result.anchorMs)
            }
            if sample.counts { store.settle(timeline, elapsedMs: sample.elapsedMs, problem: result.problem) }
        }
        if done.last == samples.last { timeline.sentState = state }
        store.remove(done, from: timeline)
        // Another session has won. Unless our sample counts, the time in its resume point may be ours.
        for (sample, result) in zip(samples, reply.body.results) where sample.counts && result.resume != nil {
            store.learn(timeline.content, from: result.resume, isCurrent: false)
        }
    }

    /// Sends the commands that have a token. See "Marks and shows".
    private func sendCommands() async throws {
        var queued: [(timeline: Timeline, command: Command)] = []
        for timeline in store.timelines where timeline.token != nil {
            queued += timeline.commands.map { (timeline, $0) }
        }
        for start in stride(from: 0, to: queued.count, by: Limit.commands) {
            try await send(Array(queued[start...].prefix(Limit.commands)))
        }
    }

    private func send(_ batch: [(timeline: Timeline, command: Command)]) async throws {
        let commands = batch.map { $0.command.with(token: $0.timeline.token) }
        let body = CommandRequest(profile: profile, commands: commands)
        let results: [ItemResult]
        do {
            // A credential without the scope `write` gets 403. Its commands must not hold up the films.
            let reply = try await request(CommandResults.self, "/v1/sync", alsoFinal: [403]) { body }
            results = reply.body.commands
        } catch let refusal as Nodes.Refused {
            results = refusal.results(count: batch.count)
        }
        for ((timeline, command), result) in zip(batch, results) {
            if let detail = result.problem?.detail { log("command rejected: \(detail)") }
            if command.watched == true { store.settle(timeline, elapsedMs: command.elapsedMs, problem: result.problem) }
            if result.problem?.status == 401 {  // the command waits for another token
                timeline.token = nil
            } else {
                store.remove(command, from: timeline)
            }
        }
        store.save()
    }

    /// Gets tokens for the timelines that have none, and sends what they have. See "Tokens".
    private func requestTokens() async throws {
        let timelines = store.timelines.filter { $0.token == nil && !($0.samples.isEmpty && $0.commands.isEmpty) }
        guard !timelines.isEmpty else { return }
        let reply: Reply<SyncResult>?
        do {
            reply = try await request(SyncResult.self, "/v1/sync") { [self] in
                SyncRequest(profile: profile, sessions: timelines.map(describe))
            }
        } catch is Nodes.Refused {
            reply = nil
        }
        store.serverTimeMs = reply?.body.nowMs ?? store.serverTimeMs
        for (timeline, session) in zip(timelines, reply?.body.sessions ?? []) {
            timeline.take(token: session.token, anchorMs: session.anchorMs)
        }
        for timeline in timelines where timeline.token == nil {
            // No node will ever accept these samples and commands.
            timeline.commands = []
            store.remove(timeline.samples, from: timeline)
        }
        store.save()
        try await sendSamples()
        try await sendCommands()
    }

    private func describe(_ timeline: Timeline) -> SyncRequest.Session {
        SyncRequest.Session(
            content: timeline.content, session: timeline.session, device: device,
            elapsedMs: max(timeline.samples.last?.elapsedMs ?? 0, timeline.commands.last?.elapsedMs ?? 0),
            // Only the wall clock reaches back to an earlier run.
            startedAgoMs: timeline.elapsedMs ?? max(0, wallMs - timeline.wallStartMs),
            lastServerTimeMs: timeline.serverTimeMs)
    }
}

private enum Limit {
    static let timeout: TimeInterval = 4  // before failing over to the next node
    static let credential = Duration.seconds(10)  // the app may have to ask its identity provider
    static let wait = Duration.seconds(2)  // a film waits this long for its resume point, and then plays without it
    static let questionMs: Int64 = 60_000  // after playing this long, the viewer wants to stay here
    static let questions = 8  // sessions that wait for their resume point
    static let sleepMs: Int64 = 10_000  // a longer gap in playback may be sleep, during which another device played
    static let backoff = Duration.seconds(1)...Duration.seconds(60)
    static let dragGap = Duration.milliseconds(400)  // closer seeks are a drag. Its last position waits this long
    static let saveInterval = Duration.seconds(5)  // between two writes while a title plays, to spare the flash
    static let stepMs: Int64 = 60_000  // a longer step between two samples is a jump, unless there was time to play it
    static let rate: Int64 = 4  // the fastest playback that can explain such a step
    static let driftMs: Int64 = 1_000  // the position of a player that stands still can change by this much
    static let playedMs: Int64 = 3_000  // a shorter viewing leaves no position, as at the nodes
    static let countsFromMs: Int64 = 90_000  // an earlier position replaces another only if deliberate
    static let glanceMs: Int64 = 600_000  // a shorter, unchosen viewing must carry on from her place, as at the nodes
    static let completedPercent: Int64 = 95  // of its length, from which a title is over, as at the nodes
    static let creditsMs: Int64 = 600_000  // with more left, no title is over, as at the nodes
    static let endedRestMs: Int64 = 5_000  // with this much left, `ended` is the end of any title, as at the nodes
    static let idleMs: Int64 = 3_000  // a shorter pause leaves another device no time to play
    static let nudgeMs: Int64 = 60_000  // a shorter seek after a pause only recaps, so another device may be further
    static let dateMs: Int64 = 366 * 86_400_000  // no title is this long, so a later position counts from 1970
    static let titles = 100  // in a request for resume points
    static let series = 100  // that a request can name
    static let queryCharacters = 4_000  // proxies commonly reject a request line of 8 kB
    static let timelines = 64  // in the queue. One request can get tokens for all
    static let samples = 16  // of a timeline. One request can carry all
    static let commands = 64  // of a timeline, and of a request
    static let positions = 100  // local positions of opened titles, and as many of titles that were only listed
}

/// A request for the resume point. It stays open for late answers, until the viewer chooses a position.
private final class Question {
    let seq: Int  // of the latest sample before it
    let originMs: Int64  // where the player was when it asked
    var playedMs: Int64  // of the session, when it asked
    var knownMs: Int64  // the event time of the local position, until an answer has taken over
    let homeMs: Int64  // where an answer without a position puts the film
    var placeMs: Int64  // where the film has started, or where the latest answer has put it
    var isAnswered = false
    let mayPlay: Signal  // fires after an answer or a failure
    private(set) var isOpen = true

    @MainActor init(after sample: Sample, knownMs: Int64, homeMs: Int64, placeMs: Int64) {
        seq = sample.seq
        originMs = placeMs
        playedMs = sample.playedMs
        self.knownMs = knownMs
        self.homeMs = homeMs
        self.placeMs = placeMs
        mayPlay = Signal()
    }

    var isWaiting: Bool { isOpen && !isAnswered }

    @MainActor func close() {
        isOpen = false
        mayPlay.fire()
    }
}

// MARK: - The queue

/// What the player observed at one moment.
private struct Sample: Codable, Equatable {
    var seq = 0
    var elapsedMs: Int64 = 0  // when the position last changed
    var event = Playmark.Event.playing
    var positionMs: Int64 = 0
    var durationMs: Int64?
    var live: Bool?
    var playedMs: Int64 = 0
    var deliberate = false
    var series: String?
    var next: String?
    var creditsMs: Int64?
    var token: String?
    var sentElapsedMs: Int64?
    var state: String?

    var isViewing: Bool { deliberate || playedMs >= Limit.playedMs }
    var isGlance: Bool { !deliberate && playedMs < Limit.glanceMs }

    /// Whether the title has played to its end. Players also say `ended` when their stream breaks off.
    var isEnd: Bool {
        let lengthMs = durationMs ?? 0
        let restMs = max(Limit.endedRestMs, min(lengthMs * (100 - Limit.completedPercent) / 100, Limit.creditsMs))
        let hasRewound = positionMs < Limit.driftMs  // some players do that first
        return event == .ended && (hasRewound || positionMs >= min(lengthMs - restMs, creditsMs ?? lengthMs))
    }

    /// Whether this sample can replace any resume point at a node.
    var counts: Bool { isEnd || (isViewing && (deliberate || positionMs >= Limit.countsFromMs)) }

    /// Whether this sample makes the previous one of its timeline needless.
    func continues(_ previous: Sample) -> Bool {
        let isPlaying = event == .playing && previous.event == .playing
        let isAsCertain = previous.isGlance || !isGlance
        // If the player has fallen back to 0, only the previous sample has the viewer's place, or the end.
        return isPlaying && isAsCertain && positionMs >= previous.positionMs
    }

    /// Returns the sample as it is sent now.
    func heartbeat(token: String?, sentElapsedMs: Int64?) -> Sample {
        var heartbeat = self
        heartbeat.token = token
        heartbeat.sentElapsedMs = sentElapsedMs
        return heartbeat
    }
}

/// A mark or a dismissal.
private struct Command: Codable, Equatable {
    var watched: Bool?
    var dismissed: Bool?
    var series: String?
    var next: String?
    var positionMs: Int64?
    var seq = 0
    var elapsedMs: Int64 = 0
    var token: String?

    func with(token: String?) -> Command {
        var command = self
        command.token = token
        return command
    }
}

/// A token, the moment from which its `elapsed_ms` counts, and its unsent samples and commands.
private final class Timeline: Codable {
    let content: String
    let session: String
    var token: String?
    let wallStartMs: Int64
    var serverTimeMs: Int64?  // the token's anchor, or else the latest time of a node that the device knew
    var samples: [Sample] = []
    var commands: [Command] = []
    var state: String?  // the app's text at the latest sample
    var sentState: String?  // the latest one that a node has accepted
    var successor: Timeline?  // for the samples after the next movement
    private var start: ContinuousClock.Instant?

    // Without `start`, because the monotonic clock means nothing to a later run.
    private enum CodingKeys: CodingKey {
        case content, session, token, wallStartMs, serverTimeMs, samples, commands, state
    }

    init(
        content: String, session: String, token: String?, start: ContinuousClock.Instant,
        wallStartMs: Int64, serverTimeMs: Int64?
    ) {
        self.content = content
        self.session = session
        self.token = token
        self.start = start
        self.wallStartMs = wallStartMs
        self.serverTimeMs = serverTimeMs
    }

    var elapsedMs: Int64? { start?.millisecondsAgo }

    /// Whether it is from an earlier run.
    var isRestored: Bool { start == nil }

    var isWorthKeeping: Bool { !commands.isEmpty || samples.contains(where: \.isViewing) }

    var hasNews: Bool { isWorthKeeping || state != sentState }

    func take(token: String?, anchorMs: Int64?) {
        guard let token else { return }
        self.token = token
        serverTimeMs = anchorMs
    }

    /// A copy with only the commands, if it has any.
    var withoutSamples: Timeline? {
        guard !commands.isEmpty else { return nil }
        let copy = Timeline(
            content: content, session: session, token: token, start: .now,
            wallStartMs: wallStartMs, serverTimeMs: serverTimeMs)
        copy.commands = commands
        return copy
    }
}

/// Where a title starts if no node answers. See "Offline use".
private struct Position: Codable, Equatable {
    let content: String
    var positionMs: Int64 = 0
    var state: String?
    var timeMs: Int64 = 0  // the latest event time that a node has confirmed. Unsent progress is later
    var isOpened = false  // whether the app has opened or marked the title, and not only listed it
}

extension Position {
    /// The first format of the file has only the content and the position.
    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        content = try fields.decode(String.self, forKey: .content)
        positionMs = try fields.decode(Int64.self, forKey: .positionMs)
        state = try fields.decodeIfPresent(String.self, forKey: .state)
        timeMs = try fields.decodeIfPresent(Int64.self, forKey: .timeMs) ?? 0
        isOpened = try fields.decodeIfPresent(Bool.self, forKey: .isOpened) ?? true
    }
}

/// What survives the app: the queue, the latest positions, and the latest time of a node.
@MainActor
private final class Store {
    private struct Saved: Codable {
        let profile: String?
        let recording: Bool?
        let timelines: [Timeline]
        let positions: [Position]
        let serverTimeMs: Int64?

        static func read(_ file: URL) -> Saved? { try? JSONDecoder().decode(Self.self, from: Data(contentsOf: file)) }
    }

    var serverTimeMs: Int64?
    /// While the viewer has paused recording, the device keeps no samples either.
    var isRecording: Bool {
        didSet { if isRecording != oldValue { hasChanges = true } }
    }
    private(set) var timelines: [Timeline]
    private var positions: [Position]  // the least recent first
    private var lastSave = ContinuousClock.now
    private var hasChanges = false  // whether any changes are not in the file yet
    private var file: URL?  // until the viewer signs out
    private let profile: String
    private let writer = DispatchQueue(label: "playmark")

    init(file chosen: URL?, profile: String) {
        let preferred = Self.writableFile(chosen)
        // FNV-1a, because Swift's own hashes change with each run.
        let hash = profile.utf8.reduce(UInt64(0xcbf2_9ce4_8422_2325)) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
        let own = preferred.appendingPathExtension(String(hash, radix: 16))
        let isTaken = Saved.read(preferred)?.profile ?? profile != profile
        let file = isTaken || FileManager.default.fileExists(atPath: own.path) ? own : preferred
        let saved = Saved.read(file)
        self.file = file
        self.profile = profile
        timelines = saved?.timelines ?? []
        positions = saved?.positions ?? []
        serverTimeMs = saved?.serverTimeMs
        isRecording = saved?.recording ?? true
        if saved?.profile == nil {
            save()
            writer.sync {}  // before another profile takes the file
        }
    }

    /// Returns the app's file if its folder is writable, or else the default. Creates the folder.
    private static func writableFile(_ chosen: URL?) -> URL {
        let files = FileManager.default
        func prepare(_ file: URL) -> Bool {
            let folder = file.deletingLastPathComponent()
            try? files.createDirectory(at: folder, withIntermediateDirectories: true)
            return files.isWritableFile(atPath: folder.path)
        }
        if let chosen, prepare(chosen) { return chosen }
        #if os(tvOS)
            let kind = FileManager.SearchPathDirectory.cachesDirectory  // an Apple TV allows no other
        #else
            let kind = FileManager.SearchPathDirectory.applicationSupportDirectory
        #endif
        let base = files.urls(for: kind, in: .userDomainMask).first ?? files.temporaryDirectory
        // On macOS, apps without a sandbox share that folder.
        let app = Bundle.main.bundleIdentifier ?? ProcessInfo.processInfo.processName
        let file = base.appendingPathComponent(app).appendingPathComponent("playmark.json")
        if !prepare(file) { log("cannot write to \(file.path)") }
        return file
    }

    var hasUnsent: Bool { timelines.contains(where: \.hasNews) }

    func add(_ sample: Sample, to timeline: Timeline, isActivity: Bool) {
        if let last = timeline.samples.last, sample.continues(last) {
            timeline.samples.removeLast()  // nodes keep only the latest position, so hours offline need little space
        }
        if timeline.samples.count == Limit.samples {
            // An end makes the title watched, and the glances depend on the last sample that is none.
            let place = timeline.samples.last { !$0.isGlance }
            timeline.samples.remove(at: timeline.samples.firstIndex { $0.event != .ended && $0 != place } ?? 0)
        }
        timeline.samples.append(sample)
        insert(timeline)
        guard isRecording else { return }

        let knownMs = position(of: timeline.content).positionMs
        let carriesOn = sample.isViewing && knownMs > 0 && knownMs <= sample.positionMs
        if sample.isEnd {
            remember(timeline.content, positionMs: 0, state: timeline.state)
        } else if isActivity, sample.counts || carriesOn {  // the `stopped` after an end is no activity
            remember(timeline.content, positionMs: sample.positionMs, state: timeline.state)
        } else if timeline.state != timeline.sentState {
            remember(timeline.content, state: timeline.state)
        }
        hasChanges = true
        if lastSave.duration(to: .now) >= Limit.saveInterval { save() }
    }

    func add(_ command: Command, to timeline: Timeline) {
        timeline.commands = (timeline.commands + [command]).suffix(Limit.commands)
        insert(timeline)
        if command.watched == true { remember(timeline.content, positionMs: 0) }
        save()
    }

    func remove(_ command: Command, from timeline: Timeline) {
        timeline.commands.removeAll { $0 == command }
        removeEmpty()
    }

    func remove(_ samples: [Sample], from timeline: Timeline) {
        timeline.samples.removeAll(where: samples.contains)
        removeEmpty()
        hasChanges = true
        // If a `playing` sample stays in the file, the next run only repeats it.
        if timeline.isRestored || samples.contains(where: { $0.event != .playing }) { save() }
    }

    func position(of content: String) -> Position {
        positions.last { $0.content == content } ?? Position(content: content)
    }

    func contents(onlyBegun: Bool) -> [String] {
        positions.filter { $0.positionMs > 0 || !onlyBegun }.map(\.content)
    }

    /// Stores this device's progress. As at the nodes, `nil` keeps the state, and "" clears it.
    func remember(_ content: String, positionMs: Int64? = nil, state: String? = nil) {
        var local = position(of: content)
        if let positionMs { local.positionMs = positionMs }
        if let state { local.state = state.isEmpty ? nil : state }
        local.isOpened = true
        put(local)
    }

    /// Stores what a node says of a title, unless the device knows something later.
    func learn(_ content: String, from title: TitleBody?, isCurrent: Bool, isOpened: Bool = false) {
        guard withProgress(content).isEmpty else { return }  // the node lacks what is still unsent
        guard let title, title.positionMs != nil || title.completed else {
            if isCurrent { forget(content) }  // a region that is cut off may just not have heard of it
            return
        }
        let known = position(of: content)
        let timeMs = isCurrent || title.isDatedByProgress ? title.timeMs ?? 0 : 0
        let learned = Position(
            content: content, positionMs: title.resumePositionMs, state: title.state, timeMs: timeMs,
            isOpened: isOpened || known.isOpened)
        if timeMs >= known.timeMs, isOpened || learned != known { put(learned) }
    }

    /// Gives the local position the event time of a sample or mark, or drops it if the viewer has erased that.
    func settle(_ timeline: Timeline, elapsedMs: Int64, problem: Problem?) {
        let timeMs = (timeline.serverTimeMs ?? 0) + elapsedMs
        guard let index = positions.firstIndex(where: { $0.content == timeline.content }),
            timeMs >= positions[index].timeMs
        else { return }
        if problem == nil {
            positions[index].timeMs = timeMs
        } else if problem?.status == 410, withProgress(timeline.content).allSatisfy({ $0 === timeline }) {
            forget(timeline.content)
        }
    }

    func forget(_ content: String) {
        guard let index = positions.firstIndex(where: { $0.content == content }) else { return }
        positions.remove(at: index)
        hasChanges = true
    }

    /// Forgets everything, and records nothing more.
    func clear() {
        timelines = []
        positions = []
        isRecording = false
        save()
    }

    func delete() {
        clear()
        if let file { writer.async { try? FileManager.default.removeItem(at: file) } }
        file = nil
    }

    func saveChanges() {
        if hasChanges { save() }
    }

    func save() {
        lastSave = .now
        hasChanges = false
        let saved = Saved(
            profile: profile, recording: isRecording,
            timelines: isRecording ? timelines : timelines.compactMap(\.withoutSamples),
            positions: positions, serverTimeMs: serverTimeMs)
        guard let file, let data = try? JSONEncoder().encode(saved) else { return }
        writer.async {
            do {
                try data.write(to: file, options: .atomic)  // a kill never leaves half a file
            } catch {
                log("cannot save the queue; keeping it in memory: \(error)")
            }
        }
    }

    /// Returns when the file has all that was saved.
    func awaitWrites() async {
        await withCheckedContinuation { continuation in writer.async { continuation.resume() } }
    }

    private func put(_ position: Position) {
        positions = positions.filter { $0.content != position.content } + [position]
        hasChanges = true
        // However long a list is, it evicts no title that the viewer has played or downloaded.
        var alike = positions.filter { $0.isOpened == position.isOpened }
        if !position.isOpened {
            alike.sort { ($0.positionMs.signum(), $0.timeMs) < ($1.positionMs.signum(), $1.timeMs) }
        }
        if alike.count > Limit.positions { forget(alike[0].content) }
    }

    /// Returns the title's timelines that have unsent progress or commands.
    private func withProgress(_ content: String) -> [Timeline] {
        timelines.filter { $0.content == content && $0.hasNews }
    }

    private func insert(_ timeline: Timeline) {
        if !timelines.contains(where: { $0 === timeline }) {
            timelines.append(timeline)
        }
        if timelines.count > Limit.timelines {
            // Loads that have failed go first, so that they never push out a film.
            timelines.remove(at: timelines.firstIndex { !$0.isWorthKeeping } ?? 0)
        }
    }

    private func removeEmpty() {
        timelines.removeAll { $0.samples.isEmpty && $0.commands.isEmpty }
    }
}

// MARK: - The nodes

/// The answer of a node.
private struct Reply<Body: Sendable> {
    let body: Body
    let sent: ContinuousClock.Instant  // a token in the body counts from here
    var bearer: String?  // of the request
    var server: String?  // the node that has answered
}

/// The address of a region, which is asked less often after each failure.
@MainActor
private final class Region {
    let url: String
    let name: String?  // a server may be in any region
    private var failures = 0
    private var due = ContinuousClock.now  // the region gets no request before this time

    init(url: String, name: String? = nil) {
        self.url = url
        self.name = name
    }

    /// Requests a session. Returns `nil` after a failure, or if the region must not be asked yet.
    func ask(_ title: [String: String], bearer: String?) async -> Response? {
        guard due <= .now else { return nil }
        if failures > 0 { due = .now + .seconds(Limit.timeout) }  // a failing region gets one request at a time
        let response = await exchange("\(url)/v1/sessions", bearer: bearer, body: title)
        if response.decode(OpenedSession.self) != nil || response.problem?.status == 410 {
            failures = 0
            due = .now
            return response
        }
        due = .now + max(response.retryAfter, backoff(earlierFailures: failures))
        failures += 1
        return nil
    }
}

/// Returns the delay after a failure. It is random, so that players do not all return at once.
private func backoff(earlierFailures: Int) -> Duration {
    let factor = min(pow(2, Double(earlierFailures)), Limit.backoff.upperBound / Limit.backoff.lowerBound)
    return Limit.backoff.lowerBound * (factor * Double.random(in: 0.5...1))
}

/// Sends each request to the nearest node, and after a failure to the others. See "Retries".
@MainActor
private final class Nodes {
    /// No node has answered. A retry may succeed.
    struct Unavailable: Error {}

    /// A node has refused the request. A retry would fail too.
    struct Refused: Error {
        let problem: Problem
        let sent: ContinuousClock.Instant

        /// The error of the request is that of each of its items.
        func results(count: Int) -> [ItemResult] {
            let result = ItemResult(token: problem.token, anchorMs: problem.anchorMs, problem: problem)
            return Array(repeating: result, count: count)
        }
    }

    var interval = Duration.seconds(1)  // between two heartbeats, as the nodes request
    private var servers: [String]
    private let credential: @MainActor () async throws -> String
    private var blockedUntil = ContinuousClock.now  // by `Retry-After`
    private var failures = 0  // since the latest success
    private var knowsNearest = false
    private var hasFailedOver = false

    init(servers: [String], credential: @escaping @MainActor () async throws -> String) {
        self.servers = servers
        self.credential = credential
    }

    func forgetNearest() {
        knowsNearest = false
    }

    /// Gives a node that has failed another chance.
    func endFailover() {
        if hasFailedOver { forgetNearest() }
    }

    /// Asks all nodes at once, and prefers the first that answers.
    func findNearest() async {
        guard !knowsNearest, servers.count > 1, blockedUntil <= .now else { return }
        knowsNearest = true
        hasFailedOver = false
        let hasEnded = Signal()
        var nearest: String?
        var missing = servers.count
        for server in servers {
            Task {
                let response = await exchange("\(server)/healthz")
                if response.status == 200, nearest == nil { nearest = server }
                missing -= 1
                if nearest != nil || missing == 0 { hasEnded.fire() }
            }
        }
        await hasEnded.wait(atMost: .seconds(Limit.timeout))
        if let nearest { servers = [nearest] + servers.filter { $0 != nearest } }
    }

    /// Returns the delay after a failure.
    func nextRetry() -> Duration {
        let blocked = blockedUntil - .now
        if blocked > .zero { return blocked + .seconds(Double.random(in: 0...1)) }
        defer { failures += 1 }
        return backoff(earlierFailures: failures)
    }

    /// Posts the body, or gets the path. A node's answer has the given type, which a captive portal has not.
    /// `alsoFinal` has the statuses besides 410, 413 and 422 after which a retry would fail too.
    func request<Body: Decodable & Sendable>(
        _ type: Body.Type, _ path: String, alsoFinal: [Int] = [], needsCredential: Bool = true,
        body: (() -> any Encodable)?
    ) async throws -> Reply<Body> {
        let bearer = needsCredential ? try await bearer() : nil
        let order = servers
        for (index, server) in order.enumerated() {
            if .now < blockedUntil { break }  // the limit is on the viewer, so it holds at all nodes
            // A new body for each attempt, because it contains readings of the clock.
            let response = await exchange(server + path, bearer: bearer, body: body?())
            let status = response.status
            interval = response.interval ?? interval
            if status == 429 { blockedUntil = .now + max(response.retryAfter, Limit.backoff.lowerBound) }
            if [200, 201, 204].contains(status), let answer = response.decode(type) {
                if index > 0 {
                    servers = Array(order[index...] + order[..<index])
                    hasFailedOver = true
                }
                failures = 0
                return Reply(body: answer, sent: response.sent, bearer: bearer, server: server)
            }
            log("\(server)\(path): status \(status) \(response.problem?.detail ?? "")")
            let isFinal = [410, 413, 422].contains(status) || alsoFinal.contains(status)
            if isFinal, let problem = response.problem { throw Refused(problem: problem, sent: response.sent) }
        }
        throw Unavailable()
    }

    /// Asks the app for the credential. Its identity provider may be offline too, or hang.
    private func bearer() async throws -> String {
        let hasEnded = Signal()
        var token: String?
        let tokenTask = Task {
            token = try? await credential()
            hasEnded.fire()
        }
        await hasEnded.wait(atMost: Limit.credential)
        tokenTask.cancel()
        guard let token else { throw Unavailable() }
        return token
    }
}

/// The response to a request. Without one, the status is 0.
private struct Response {
    let sent = ContinuousClock.now
    var status = 0
    var data = Data()
    var retryAfter = Duration.zero
    var interval: Duration?

    /// The error of a node, and not that of a gateway.
    var problem: Problem? {
        guard let problem = decode(Problem.self), problem.type.hasPrefix("/problems/") else { return nil }
        return problem
    }

    func decode<Body: Decodable>(_ type: Body.Type) -> Body? {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try? decoder.decode(type, from: data)
    }
}

@MainActor private let urlSession = URLSession(configuration: .ephemeral)

/// Posts the body, or gets the address.
@MainActor
private func exchange(_ address: String, bearer: String? = nil, body: (any Encodable)? = nil) async -> Response {
    var response = Response()
    guard let url = URL(string: address) else { return response }
    var request = URLRequest(url: url, cachePolicy: .reloadIgnoringLocalCacheData)
    request.timeoutInterval = Limit.timeout
    request.setValue(bearer.map { "Bearer \($0)" }, forHTTPHeaderField: "Authorization")
    if let body {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        request.httpMethod = "POST"
        request.httpBody = try? encoder.encode(body)
        request.setValue("application/json", forHTTPHeaderField: "Content-Type")
    }
    guard let (data, head) = try? await urlSession.data(for: request), let head = head as? HTTPURLResponse else {
        return response
    }

    response.status = head.statusCode
    response.retryAfter = .seconds(head.number("Retry-After") ?? 0)
    response.interval = head.number("Playmark-Heartbeat-Interval-Ms").map { .milliseconds($0) }
    // A node's 204 means one result that needs no action. A captive portal's lacks the header.
    let isAcknowledged = head.statusCode == 204 && head.value(forHTTPHeaderField: "Playmark-Durability") != nil
    response.data = isAcknowledged ? Data(#"{"results": [{}]}"#.utf8) : data
    return response
}

// MARK: - Messages

private struct Unreachable: Decodable {
    let region: String
}

/// A response that says why it could lack recent writes.
private protocol Warnings {
    var stale: Bool? { get }
    var unreachable: [Unreachable]? { get }
}

extension Warnings {
    fileprivate var isCurrent: Bool { stale != true && unreachable == nil }
}

private struct OpenedSession: Decodable, Warnings {
    let session: String
    let token: String
    let anchorMs: Int64
    let heartbeatIntervalMs: Int64
    let resume: TitleBody?
    let version: String
    let recording: Bool?
    let stale: Bool?
    let unreachable: [Unreachable]?
}

/// A resume point, or a title in a list.
private struct TitleBody: Decodable {
    let content: String
    let session: String?
    let positionMs: Int64?
    let resumePositionMs: Int64
    let durationMs: Int64?
    let watched: Bool
    let completed: Bool
    let dismissed: Bool
    let timeMs: Int64?
    let series: String?
    let next: String?
    let follows: String?
    let state: String?

    /// Whether `timeMs` is that of a position or mark, and not of a dismissal, another episode or a false start.
    var isDatedByProgress: Bool {
        (completed || positionMs ?? 0 >= Limit.countsFromMs) && !dismissed && follows == nil
    }
}

private struct TitleList: Decodable, Warnings {
    let titles: [TitleBody]
    let upNext: TitleBody?  // of a series
    let recording: Bool?
    let stale: Bool?
    let unreachable: [Unreachable]?
}

private struct OverviewBody: Decodable {
    let series: String
    let timeMs: Int64
    let titles: Int
    let watched: Int
    let dismissed: Bool
    let upNext: TitleBody?
    let lastCompleted: TitleBody?
}

private struct OverviewList: Decodable, Warnings {
    let series: [OverviewBody]
    let cursor: String?
    let recording: Bool?
    let stale: Bool?
    let unreachable: [Unreachable]?
}

private struct ResumePoints: Decodable, Warnings {
    let resumePoints: [TitleBody]
    let stale: Bool?
    let unreachable: [Unreachable]?
}

/// The result of a heartbeat or a command.
private struct ItemResult: Decodable {
    let token: String?
    let anchorMs: Int64?
    let problem: Problem?
    var ignored: [String: String]?
    var resume: TitleBody?  // if another session has won
}

private struct HeartbeatResults: Decodable {
    let results: [ItemResult]
}

private struct CommandRequest: Encodable {
    let profile: String
    let commands: [Command]
}

private struct CommandResults: Decodable {
    let commands: [ItemResult]
}

private struct SyncRequest: Encodable {
    struct Session: Encodable {
        let content: String
        let session: String
        let device: String
        let elapsedMs: Int64
        let startedAgoMs: Int64
        let lastServerTimeMs: Int64?
    }

    let profile: String
    let sessions: [Session]
}

private struct SyncResult: Decodable {
    struct Session: Decodable {
        let token: String?
        let anchorMs: Int64?
    }

    let nowMs: Int64
    let sessions: [Session]
}

private struct Problem: Decodable {
    let type: String
    let status: Int
    let detail: String?
    let token: String?  // a renewed one, in the error of a single heartbeat
    let anchorMs: Int64?
}

// MARK: - Helpers

/// A wait with a time limit. A task group would also wait for a child that ignores its cancellation.
@MainActor
private final class Signal {
    private var waiters: [CheckedContinuation<Void, Never>] = []

    /// Returns at the next `fire`, or after the limit.
    func wait(atMost limit: Duration) async {
        let timer = Task {
            try await Task.sleep(for: limit)
            fire()
        }
        await withCheckedContinuation { waiters.append($0) }
        timer.cancel()
    }

    func fire() {
        for waiter in waiters { waiter.resume() }
        waiters = []
    }
}

/// Encodes an id for a path. `urlPathAllowed` would leave its slashes.
private func encoded(_ id: String) -> String {
    let unreserved = CharacterSet(charactersIn: "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
    return id.addingPercentEncoding(withAllowedCharacters: unreserved) ?? id
}

private func log(_ message: String) {
    NSLog("playmark: %@", message)
}

extension ContinuousClock.Instant {
    /// The time since this instant. `ContinuousClock` is never adjusted, and keeps running while
    /// the device sleeps.
    fileprivate var millisecondsAgo: Int64 { Int64(duration(to: .now) / .milliseconds(1)) }
}

extension HTTPURLResponse {
    fileprivate func number(_ header: String) -> Int? {
        value(forHTTPHeaderField: header).flatMap { Int($0) }
    }
}
