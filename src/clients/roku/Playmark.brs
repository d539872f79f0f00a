' A Playmark client for Roku OS 11 or later. Copy this file into the scripts of a Task: it needs only Roku's
' components.
'
'     client = Playmark(["https://eu.example", "https://us.example"], "ada", "Roku", readAccessToken)
'     session = client.session("metropolis")
'     content.playStart = session.open() \ 1000
'     while true
'         message = Wait(250, port) ' the Task observes the fields `position` and `state` of the Video node
'         if message <> invalid and video.state = "playing" then
'             session.report("playing", Int(video.position * 1000), Int(video.duration * 1000))
'         else if message <> invalid and video.state = "paused" then ' and so on for the other events
'             session.report("paused", Int(video.position * 1000), Int(video.duration * 1000))
'         end if
'         client.poll()
'     end while
'
' Only a Task may use roUrlTransfer, and it waits for each response. `report` never uses the network.
' Samples stay in the registry until a node has them. docs/guides/players.md explains each step, under
' the headings that the comments name.
'
' Keys that go into JSON are quoted and in lower case, because BrightScript changes the case of others.

' Connects one profile to the nodes. `servers` are their URLs, the nearest first. `credential` is a
' function that returns the viewer's current bearer token, or invalid.
function Playmark(servers as object, profile as string, device as string, credential as function) as object
    clock = CreateObject("roTimespan")
    return {
        session: playmark_session
        continueWatching: playmark_continueWatching
        poll: playmark_poll
        sendNow: playmark_sendNow
        flush: playmark_flush

        _read: playmark_read
        _newTimeline: playmark_newTimeline
        _planRequest: playmark_planRequest
        _sendSamples: playmark_sendSamples
        _send: playmark_send
        _requestTokens: playmark_requestTokens
        _profile: profile
        _profilePath: "/v1/profiles/" + profile.EncodeUriComponent()
        _device: device
        _clock: clock
        _nodes: PlaymarkNodes(servers, credential, clock)
        _store: PlaymarkStore(profile)
        _dueMs: 0 ' when `poll` sends next, or invalid. At first, it sends what an earlier run has left
        _flushedMs: 0 ' when the latest flush began
        _seekedMs: invalid ' the time of the latest seek
    }
end function

' Creates the session for one load of a title. `details` may have "series", "next" and "credits_ms".
function playmark_session(content as string, details = {} as object) as object
    id = LCase(CreateObject("roDeviceInfo").GetRandomUUID())
    return {
        open: playmarkSession_open
        unpause: playmarkSession_unpause
        report: playmarkSession_report

        _client: m
        _content: content
        _details: details
        ' Until a node opens the session, it is an offline one.
        _timeline: m._newTimeline(content, id, invalid, m._clock.TotalMilliseconds())
        _seq: 0
        _positionMs: invalid
        _isStill: false ' whether the latest sample is any other than "playing"
        _elapsedMs: 0 ' when the position last changed
        _playedMs: 0
        _deliberate: false
        _knownPoint: {} ' the resume point that this player has seen
    }
end function

' Returns the titles for the home screen, the latest first, or invalid if no node answers.
function playmark_continueWatching() as dynamic
    reply = m._read(m._profilePath + "/continue-watching?group=series", "titles")
    if reply = invalid then return invalid
    return reply.body.titles
end function

' Sends the queue if that is due. Call it in each round of the Task's loop.
sub playmark_poll()
    if m._dueMs <> invalid and m._clock.TotalMilliseconds() >= m._dueMs then m.flush()
end sub

' Makes the next `poll` send the queue. Call it when the network returns.
sub playmark_sendNow()
    m._dueMs = 0
end sub

' Sends the queue, and returns whether the nodes answered.
function playmark_flush() as boolean
    m._dueMs = invalid
    m._flushedMs = m._clock.TotalMilliseconds()
    ' Samples that have a token go first, so that they never wait for the credential.
    if m._sendSamples() and m._requestTokens() and m._sendSamples() then return true
    m._store.saveChanges() ' no further sample may follow, for example after a drag
    m._dueMs = m._clock.TotalMilliseconds() + m._nodes.nextRetryMs()
    return false
end function

' Asks a node, after it has got the queue. Without that, its answer would be out of date.
function playmark_read(path as string, field as string, body = invalid as dynamic) as dynamic
    if not m.flush() then return invalid
    reply = m._nodes.request({ path: path, field: field, body: body, needsCredential: true })
    if reply = invalid or reply.isRefused then return invalid
    return reply
end function

' A timeline is a token, the moment from which its "elapsed_ms" counts, and its unsent samples.
function playmark_newTimeline(content as string, session as string, token as dynamic, startMs as integer) as object
    return {
        "id": CreateObject("roDeviceInfo").GetRandomUUID() ' because objects cannot be compared
        "content": content
        "session": session
        "token": token
        "start_ms": startMs ' by the monotonic clock, which means nothing to a later run
        "wall_start_ms": playmarkWallMs() - (m._clock.TotalMilliseconds() - startMs)
        "server_time_ms": m._store.serverTimeMs ' the latest time of a node that the device knew at the start
        "samples": []
        "successor": invalid ' the timeline for the samples after the next movement
    }
end function

' Plans the request for a new sample. See "When to send".
sub playmark_planRequest(event as string)
    DRAG_GAP_MS = 400 ' seeks that are closer together are a drag of the slider. Its last position waits this long
    nowMs = m._clock.TotalMilliseconds()
    if event = "playing" then
        if m._dueMs = invalid then m._dueMs = m._flushedMs + m._nodes.intervalMs
    else if event = "seeked" and m._seekedMs <> invalid and nowMs - m._seekedMs < DRAG_GAP_MS then
        if m._dueMs <> 0 then m._dueMs = nowMs + DRAG_GAP_MS
    else
        m._store.saveChanges()
        m.sendNow()
    end if
    if event = "seeked" then m._seekedMs = nowMs
end sub

function playmark_sendSamples() as boolean
    for each timeline in m._store.select(true)
        if not m._send(timeline) then return false
    end for
    return true
end function

' Sends the samples of a timeline, and acts on their results. See "Results".
function playmark_send(timeline as object) as boolean
    request = { path: "/v1/heartbeats", field: "results", needsCredential: false, timeline: timeline }
    request.createBody = function(nowMs as integer) as object
        heartbeats = []
        for each sample in m.timeline.samples
            heartbeat = { "token": m.timeline.token }
            heartbeat.Append(sample)
            if m.timeline.start_ms <> invalid then heartbeat["sent_elapsed_ms"] = nowMs - m.timeline.start_ms
            heartbeats.Push(heartbeat)
        end for
        if heartbeats.Count() = 1 then return heartbeats[0] ' a single object usually gets no body back
        return heartbeats
    end function
    reply = m._nodes.request(request)
    if reply = invalid then return false

    kept = []
    for index = 0 to timeline.samples.Count() - 1
        result = { problem: reply.body } ' the error of the request is that of each sample
        if not reply.isRefused then result = reply.body.results[index]
        if result?.problem <> invalid or result?.ignored <> invalid then
            print "playmark: a node objects to a sample: "; FormatJson(result)
        end if
        status = result?.problem?.status
        if status = 401 then ' the token has expired. The sample waits for another one
            timeline.token = invalid
            kept.Push(timeline.samples[index])
        else if result?.token <> invalid or status = 410 then
            ' The node has renewed the token, or the viewer has erased what she played so far.
            timeline.successor = m._newTimeline(timeline.content, timeline.session, result.token, reply.sentMs)
        end if
    end for
    m._store.keepOnly(timeline, kept)
    return true
end function

' Gets tokens for the timelines that have none. See "Offline".
function playmark_requestTokens() as boolean
    timelines = m._store.select(false)
    if timelines.Count() = 0 then return true
    request = { path: "/v1/sync", field: "sessions", needsCredential: true, client: m, timelines: timelines }
    request.createBody = function(nowMs as integer) as object
        sessions = []
        for each timeline in m.timelines
            if timeline.start_ms <> invalid then
                startedAgoMs = nowMs - timeline.start_ms
            else ' only the wall clock reaches back to an earlier run
                startedAgoMs = playmarkWallMs() - timeline.wall_start_ms
                if startedAgoMs < 0 then startedAgoMs = 0
            end if
            sessions.Push({
                "content": timeline.content
                "session": timeline.session
                "device": m.client._device
                "elapsed_ms": timeline.samples.Peek().elapsed_ms
                "started_ago_ms": startedAgoMs
                "last_server_time_ms": timeline.server_time_ms
            })
        end for
        return { "profile": m.client._profile, "sessions": sessions }
    end function
    reply = m._nodes.request(request)
    if reply = invalid then return false

    if not reply.isRefused then m._store.serverTimeMs = reply.body.now_ms
    for index = 0 to timelines.Count() - 1
        timeline = timelines[index]
        if not reply.isRefused then timeline.token = reply.body.sessions[index].token
        if timeline.token = invalid then timeline.samples = [] ' no node will ever accept them
    end for
    m._store.save()
    return true
end function

' ---- One load of one title

' Returns the position at which to start, in milliseconds. Also works without a network.
function playmarkSession_open() as integer
    client = m._client
    title = { "profile": client._profile, "content": m._content, "device": client._device }
    reply = client._read("/v1/sessions", "token", title)
    if reply <> invalid then
        opened = reply.body
        m._knownPoint = { resume_position_ms: 0 }
        if opened.resume <> invalid then m._knownPoint = opened.resume
        client._nodes.intervalMs = opened.heartbeat_interval_ms
        client._store.serverTimeMs = opened.anchor_ms
        client._store.remember(m._content, m._knownPoint.resume_position_ms)
        client._store.save()
        m._timeline = client._newTimeline(m._content, opened.session, opened.token, reply.sentMs)
    end if
    return client._store.positionMs(m._content)
end function

' Returns where to seek if another device has played during a pause, or else invalid.
function playmarkSession_unpause() as dynamic
    path = m._client._profilePath + "/resume-points/" + m._content.EncodeUriComponent()
    point = m._client._read(path, "resume_position_ms")?.body
    if point?.position_ms = invalid or point.session = m._timeline.session then return invalid
    if point.session = m._knownPoint.session and point.position_ms = m._knownPoint.position_ms then return invalid
    m._knownPoint = point
    return point.resume_position_ms
end function

' Takes a sample. Call it every second while the title plays, and on each other event: "paused", "seeked",
' "restarted", "ended", "stopped" or "failed". A `durationMs` of 0 means that the length is unknown.
sub playmarkSession_report(event as string, positionMs as integer, durationMs = 0 as integer)
    STEP_MAX_MS = 5000 ' a longer step between two samples is a jump, not playing time
    DRIFT_MAX_MS = 1000 ' the position of a player that stands still can change by this much
    client = m._client
    nowMs = client._clock.TotalMilliseconds()
    if m._isStill and (event = "paused" or event = "stopped" or event = "failed") then
        if Abs(positionMs - m._positionMs) <= DRIFT_MAX_MS then positionMs = m._positionMs
    end if
    isChoice = (event = "seeked" or event = "restarted")
    if isChoice then
        m._deliberate = true
    else if m._positionMs <> invalid then
        stepMs = positionMs - m._positionMs
        if stepMs > 0 and stepMs <= STEP_MAX_MS then m._playedMs += stepMs
    end if

    ' Only activity gets a new time. Otherwise a paused television would win over the phone.
    isActivity = (isChoice or m._positionMs = invalid or positionMs <> m._positionMs)
    if isActivity then
        if m._timeline.successor <> invalid then m._timeline = m._timeline.successor
        m._elapsedMs = nowMs - m._timeline.start_ms
    else if event = "playing" then
        return ' the player is stalled
    end if
    m._positionMs = positionMs
    m._isStill = (event <> "playing")
    m._seq += 1

    sample = {
        "seq": m._seq
        "elapsed_ms": m._elapsedMs
        "event": event
        "position_ms": positionMs
        "played_ms": m._playedMs
        "deliberate": m._deliberate
    }
    if durationMs > 0 then sample["duration_ms"] = durationMs
    sample.Append(m._details)
    client._store.add(m._timeline, sample, isActivity)
    client._planRequest(event)
end sub

' ---- What survives the app: the queue, the latest positions, and the latest time of a node

function PlaymarkStore(profile as string) as object
    store = {
        add: playmarkStore_add
        keepOnly: playmarkStore_keepOnly
        select: playmarkStore_select
        positionMs: playmarkStore_positionMs
        remember: playmarkStore_remember
        saveChanges: playmarkStore_saveChanges
        save: playmarkStore_save
        serverTimeMs: invalid

        _timelines: []
        _positions: [] ' the oldest first
        _registry: CreateObject("roRegistrySection", "playmark")
        _key: profile
        _hasChanges: false ' that the registry lacks
        _sinceSave: CreateObject("roTimespan")
    }
    saved = playmarkParse(store._registry.Read(profile))
    if saved.timelines <> invalid then
        store._timelines = saved.timelines
        store._positions = saved.positions
        store.serverTimeMs = saved.server_time_ms
    end if
    for each timeline in store._timelines
        timeline["start_ms"] = invalid
    end for
    return store
end function

sub playmarkStore_add(timeline as object, sample as object, isActivity as boolean)
    SAMPLES_MAX = 8 ' of a timeline
    POSITION_MIN_MS = 1000 ' a player that stops before this has lost its position
    SAVE_INTERVAL_MS = 5000 ' between two writes while a title plays, because the registry is in flash memory
    samples = timeline.samples
    ' Nodes keep only the latest position, so hours offline need little space.
    if samples.Count() > 0 and playmarkContinues(sample, samples.Peek()) then samples.Pop()
    if samples.Count() = SAMPLES_MAX then
        ' An end stays if possible, because it makes the title watched.
        oldest = 0
        while oldest < SAMPLES_MAX - 1 and samples[oldest].event = "ended"
            oldest += 1
        end while
        samples.Delete(oldest)
    end if
    samples.Push(sample)
    if playmarkIndexOf(m._timelines, "id", timeline.id) < 0 then m._timelines.Push(timeline)

    ' Only activity sets a position. Otherwise the "stopped" after an end would store the last second.
    if sample.event = "ended" or sample.event = "restarted" then
        m.remember(timeline.content, 0)
    else if isActivity and playmarkIsViewing(sample) and sample.position_ms >= POSITION_MIN_MS then
        m.remember(timeline.content, sample.position_ms)
    end if
    m._hasChanges = true
    if m._sinceSave.TotalMilliseconds() >= SAVE_INTERVAL_MS then m.save()
end sub

' Removes the other samples of a timeline.
sub playmarkStore_keepOnly(timeline as object, kept as object)
    ' If a "playing" sample stays in the registry, the next run only repeats it.
    canWait = (timeline.start_ms <> invalid and timeline.samples.Count() = 1 and timeline.samples[0].event = "playing")
    timeline.samples = kept
    m._hasChanges = true
    if not canWait then m.save()
end sub

' Returns the timelines with unsent samples that have a token, or those that have none.
function playmarkStore_select(hasToken as boolean) as object
    selected = []
    for each timeline in m._timelines
        if timeline.samples.Count() > 0 and (timeline.token <> invalid) = hasToken then selected.Push(timeline)
    end for
    return selected
end function

function playmarkStore_positionMs(content as string) as integer
    index = playmarkIndexOf(m._positions, "content", content)
    if index < 0 then return 0
    return m._positions[index].position_ms
end function

sub playmarkStore_remember(content as string, positionMs as integer)
    POSITIONS_MAX = 10 ' titles that resume without a network
    index = playmarkIndexOf(m._positions, "content", content)
    if index >= 0 then m._positions.Delete(index)
    m._positions.Push({ "content": content, "position_ms": positionMs })
    if m._positions.Count() > POSITIONS_MAX then m._positions.Shift()
end sub

sub playmarkStore_saveChanges()
    if m._hasChanges then m.save()
end sub

sub playmarkStore_save()
    BYTES_MAX = 6000 ' for each profile. An app has 32 KB of registry in all
    for index = m._timelines.Count() - 1 to 0 step -1
        if m._timelines[index].samples.Count() = 0 then m._timelines.Delete(index)
    end for

    saved = { "timelines": m._timelines, "positions": m._positions, "server_time_ms": m.serverTimeMs }
    text = FormatJson(saved)
    while Len(text) > BYTES_MAX and m._timelines.Count() > 1
        m._timelines.Delete(playmarkIndexToDrop(m._timelines))
        text = FormatJson(saved)
    end while
    if not (m._registry.Write(m._key, text) and m._registry.Flush()) then print "playmark: the registry is full"
    m._sinceSave.Mark()
    m._hasChanges = false
end sub

' ---- Sends each request to the node that answered last, and then to the others. See "Failover"

function PlaymarkNodes(servers as object, credential as function, clock as object) as object
    nodes = {
        request: playmarkNodes_request
        nextRetryMs: playmarkNodes_nextRetryMs
        intervalMs: 1000 ' between two heartbeats, as the nodes request

        _exchange: playmarkNodes_exchange
        _servers: []
        _credential: credential
        _clock: clock
        _blockedUntilMs: 0 ' by Retry-After
        _backoffMs: 1000
    }
    nodes._servers.Append(servers)
    return nodes
end function

' Returns the delay after a failure. It is random, so that players do not all return at once.
function playmarkNodes_nextRetryMs() as integer
    BACKOFF_MAX_MS = 60000
    blockedMs = m._blockedUntilMs - m._clock.TotalMilliseconds()
    if blockedMs > 0 then return blockedMs + Rnd(1000)
    delayMs = m._backoffMs - Rnd(m._backoffMs \ 2)
    m._backoffMs *= 2
    if m._backoffMs > BACKOFF_MAX_MS then m._backoffMs = BACKOFF_MAX_MS
    return delayMs
end function

' Posts the request's `body` or what its `createBody` returns. Without both, gets its `path`. A node's answer
' has the request's `field`, which a login page lacks.
'
' Returns invalid if no node has answered, so that a retry may succeed. Otherwise the reply has `isRefused`,
' the `body`, and `sentMs`, from which a token in the body counts.
function playmarkNodes_request(request as object) as dynamic
    bearer = invalid
    if request.needsCredential then
        credential = m._credential ' so that its `m` is the global one
        bearer = credential()
        if bearer = invalid then return invalid
    end if

    for attempt = 1 to m._servers.Count()
        sentMs = m._clock.TotalMilliseconds()
        if sentMs < m._blockedUntilMs then exit for ' the limit is on the viewer, so it holds at all nodes
        body = request.body
        ' A new body for each attempt, because it contains readings of the clock.
        if request.createBody <> invalid then body = request.createBody(sentMs)
        url = m._servers[0] + request.path
        response = m._exchange(url, bearer, body)
        status = response.status
        if (status = 200 or status = 201 or status = 204) and response.body.DoesExist(request.field) then
            m._backoffMs = 1000
            return { isRefused: false, body: response.body, sentMs: sentMs }
        end if
        print "playmark: "; url; ": "; FormatJson(response)
        kind = response.body["type"]
        isFromNode = (kind <> invalid and GetInterface(kind, "ifString") <> invalid and Left(kind, 10) = "/problems/")
        ' Without a credential, 401 and 403 are about the token of a heartbeat.
        isAboutToken = ((status = 401 or status = 403) and not request.needsCredential)
        isFinal = (status = 410 or status = 413 or status = 422 or isAboutToken)
        if isFromNode and isFinal then return { isRefused: true, body: response.body, sentMs: sentMs }
        m._servers.Push(m._servers.Shift())
    end for
    return invalid
end function

' Returns the `status` and the JSON `body` of the response. Without them, they are 0 and {}.
function playmarkNodes_exchange(url as string, bearer as dynamic, body as dynamic) as object
    TIMEOUT_MS = 4000 ' then the next node gets the request
    port = CreateObject("roMessagePort")
    transfer = CreateObject("roUrlTransfer")
    transfer.SetMessagePort(port)
    transfer.SetCertificatesFile("common:/certs/ca-bundle.crt")
    transfer.RetainBodyOnError(true)
    transfer.SetUrl(url)
    if bearer <> invalid then transfer.AddHeader("Authorization", "Bearer " + bearer)
    if body = invalid then
        transfer.AsyncGetToString()
    else
        transfer.AddHeader("Content-Type", "application/json")
        transfer.AsyncPostFromString(FormatJson(body))
    end if
    response = Wait(TIMEOUT_MS, port)
    if Type(response) <> "roUrlEvent" then
        transfer.AsyncCancel()
        return { status: 0, body: {} }
    end if

    headers = {} ' which ignores the case of keys
    for each header in response.GetResponseHeadersArray()
        headers.Append(header)
    end for
    if response.GetResponseCode() = 429 then
        seconds = headers["retry-after"]?.ToInt()
        if seconds = invalid or seconds < 1 then seconds = 1
        m._blockedUntilMs = m._clock.TotalMilliseconds() + 1000 * seconds
    end if
    interval = headers["playmark-heartbeat-interval-ms"]
    if interval <> invalid then m.intervalMs = interval.ToInt()
    ' A node's 204 means one result that needs no action. A login page's lacks the header.
    if response.GetResponseCode() = 204 and headers.DoesExist("playmark-durability") then
        return { status: 204, body: { results: [{}] } }
    end if
    return { status: response.GetResponseCode(), body: playmarkParse(response.GetString()) }
end function

' ---- Helpers

function playmarkIsViewing(sample as object) as boolean
    PLAYED_MIN_MS = 3000 ' a shorter viewing leaves no position, as at the nodes
    return sample.deliberate or sample.played_ms >= PLAYED_MIN_MS
end function

' Whether a sample makes the previous one of its timeline needless.
function playmarkContinues(sample as object, previous as object) as boolean
    isPlaying = (sample.event = "playing" and previous.event = "playing")
    ' If the player has fallen back to 0, only the previous sample has the viewer's place, or the end.
    return isPlaying and sample.position_ms >= previous.position_ms
end function

' Chooses the timeline that leaves a full queue. Loads that have failed go first, so that they never push
' out a film.
function playmarkIndexToDrop(timelines as object) as integer
    for index = 0 to timelines.Count() - 1
        if not playmarkIsViewing(timelines[index].samples.Peek()) then return index
    end for
    return 0
end function

' Returns the milliseconds since 1970, which may be wrong. They do not fit into an Integer.
function playmarkWallMs() as longinteger
    now = CreateObject("roDateTime")
    return 1000& * now.AsSeconds() + now.GetMilliseconds()
end function

' Parses a JSON object. Returns {} for any other text.
function playmarkParse(text as string) as object
    parsed = invalid
    if Left(text, 1) = "{" then parsed = ParseJson(text)
    if parsed = invalid then return {}
    return parsed
end function

' Returns the index of the first item whose `key` has this value, or -1.
function playmarkIndexOf(items as object, key as string, value as string) as integer
    for index = 0 to items.Count() - 1
        if items[index][key] = value then return index
    end for
    return -1
end function
