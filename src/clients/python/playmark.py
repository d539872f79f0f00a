"""A Playmark client for Python 3.10 or later. It needs only the standard library.

    regions = {"eu": "https://eu.example", "us": "https://us.example"}
    playmark = Playmark(list(regions.values()), "ada", "TV", auth.access_token, folder / "ada.json", regions)
    session = playmark.session("metropolis")
    player.seek(session.open())
    late_ms = session.report("playing", player.position_ms, player.duration_ms)  # every second
    if late_ms is not None:  # a node has answered after the start
        player.seek(late_ms)

`report` never waits for the network. Samples stay in the file until a node has them, and a thread
sends them. docs/guides/players.md explains each step, under the headings that the comments name.
"""

import hashlib
import json
import logging
import os
import random
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future, as_completed
from contextlib import suppress
from dataclasses import dataclass, field, fields
from http.client import HTTPException
from pathlib import Path
from typing import Literal
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

Event = Literal["playing", "paused", "seeked", "restarted", "ended", "stopped", "failed"]

TIMEOUT_S = 4  # before failing over to the next node
CREDENTIAL_TIMEOUT_S = 10  # the app may have to ask its identity provider
WAIT_MAX_S = 2  # a film waits this long for its resume point, and then plays without it
QUESTION_MS = 60_000  # after playing this long, the viewer evidently wants to stay here
QUESTIONS_MAX = 8  # sessions that wait for their resume point
SLEEP_MIN_MS = 10_000  # a longer gap in playback may be sleep, during which another device played
BACKOFF_MIN_MS = 1_000
BACKOFF_MAX_MS = 60_000
DRAG_GAP_MS = 400  # seeks that are closer together are a drag of the slider. Its last position waits this long
SAVE_INTERVAL_MS = 5_000  # between two writes while a title plays, because the file may be in flash memory
STEP_MAX_MS = 60_000  # a longer step between two samples is a jump, unless there was time to play it
RATE_MAX = 4  # the fastest playback that can explain such a step
DRIFT_MAX_MS = 1_000  # the position of a player that stands still can change by this much
PLAYED_MIN_MS = 3_000  # a shorter viewing leaves no position, as at the nodes
COUNTS_FROM_MS = 90_000  # an earlier position replaces no other unless the viewer chose it, as at the nodes
GLANCE_MS = 600_000  # a shorter viewing that the viewer did not choose must carry on from her place, as at the nodes
COMPLETED_SHARE = 0.95  # of its length, from which a title is over, as at the nodes
CREDITS_MAX_MS = 600_000  # with more left, no title is over, as at the nodes
ENDED_REST_MS = 5_000  # with this much left, `ended` is the end of any title, as at the nodes
IDLE_MS = 3_000  # a shorter pause leaves another device no time to play
NUDGE_MS = 60_000  # a shorter seek after a pause only recaps, so another device may still have the viewer's place
DATE_MIN_MS = 366 * 86_400_000  # no title is this long, so a later position counts from 1970
TITLES_MAX = 100  # in a request for resume points
SERIES_MAX = 100  # that a request can name
QUERY_CHARS_MAX = 4_000  # proxies commonly reject a request line of 8 kB
TIMELINES_MAX = 64  # in the queue. One request can get tokens for all
SAMPLES_MAX = 16  # of a timeline. One request can carry all
COMMANDS_MAX = 64  # of a timeline, and of a request
POSITIONS_MAX = 100  # local positions of opened titles, and as many of titles that were only listed
FINAL_STATUSES = (410, 413, 422)  # of a node. A retry would fail too

log = logging.getLogger("playmark")


def monotonic_ms() -> int:
    """Reads a clock that is never set. On Linux, it also counts while the device sleeps."""
    if hasattr(time, "CLOCK_BOOTTIME"):
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000
    return time.monotonic_ns() // 1_000_000


class Playmark:
    """Connects one profile to the nodes. Create one for each profile.

    `servers` are the URLs of nodes, of which the client finds the nearest. `credential` returns the
    viewer's current bearer token. If `file` belongs to another profile, the client uses one beside it.
    `regions` has a URL for each region's name, which is asked during a partition instead of the other
    servers. `wall_clock` returns the seconds since 1970, and may be wrong.
    """

    def __init__(
        self,
        servers: list[str],
        profile: str,
        device: str,
        credential: Callable[[], str],
        file: Path,
        regions: dict[str, str] | None = None,
        wall_clock: Callable[[], float] = time.time,
    ):
        self._profile = profile
        self._device = device
        self._wall_clock = wall_clock
        self._nodes = _Nodes(servers, credential)
        named = [_Region(url, name) for name, url in (regions or {}).items()]
        self._regions = named or [_Region(url) for url in servers]
        self._store = _Store(file, profile)
        self._has_checked_all = False  # whether this run has asked about every local position
        self._lock = threading.RLock()  # for the store, the sessions and the timer. Never held during a request
        self._flushing = threading.Lock()
        self._failures = 0  # of flushes
        self._timer: threading.Timer | None = None  # until its flush begins, so that no second one piles up
        self._is_urgent = False  # whether `_send_soon` was called since the latest flush began
        self._flushed_ms = 0  # when the latest flush began
        self._seeked_ms = -DRAG_GAP_MS  # the time of the latest seek
        self._questions: list[_Question] = []  # may await their first answer; oldest first
        self._is_closed = False
        self._send_soon()  # what an earlier run has left

    def session(
        self,
        content: str,
        series: str | None = None,
        next: str | None = None,
        credits_ms: int | None = None,
        broadcast_start_ms: int | None = None,
    ) -> "Session":
        """Creates the session for one load of a title. `next` is the episode that follows it.

        For a live stream or its recording, `broadcast_start_ms` is the date of position 0, in milliseconds since
        1970. It converts positions that were stored as dates. See "Live streams".
        """
        self._nodes.end_failover()
        details = {"series": series, "next": next, "credits_ms": credits_ms}
        return Session(self, content, details, broadcast_start_ms or 0)

    def continue_watching(self) -> list[dict] | None:
        """Returns the titles for the home screen, the latest first, or `None` if no node answers."""
        page = self._read("continue-watching")
        return page["titles"] if page else None

    def series(self, series: str) -> dict | None:
        """Returns `up_next` and the `titles` for a show's page, or `None` if no node answers."""
        return self._read(f"series/{quote(series, safe='')}")

    def series_list(self, series: list[str] | None = None) -> list[dict] | None:
        """Returns the progress in the named series or in all, the latest first, or `None` if no node answers.

        The list includes finished series, but not untouched ones.
        """
        if series is not None and not series:
            return []
        if not self.flush():
            return None
        named = [f"series={quote(each, safe='')}" for each in series or []]
        if len(named) > SERIES_MAX or len("&".join(named)) > QUERY_CHARS_MAX:
            named = []  # the whole list is filtered here
        path = f"/v1/profiles/{quote(self._profile, safe='')}/series"
        overviews: list[dict] = []
        query = named
        while True:
            try:
                reply = self._request(f"{path}?{'&'.join(query)}", "series")
            except (_Unavailable, _Refused):
                return None
            page = [each for each in reply.body["series"] if series is None or each["series"] in series]
            self._learn([each[name] for each in page for name in ("last_completed", "up_next") if each[name]], reply)
            overviews += page
            if not reply.body.get("cursor"):
                return overviews
            query = [*named, f"cursor={quote(reply.body['cursor'], safe='')}"]

    def mark_watched(
        self, content: str, watched: bool = True, series: str | None = None, next: str | None = None
    ) -> None:
        """Sets or removes the check mark of a title. Works offline."""
        self._add_command(content, {"watched": watched, "series": series, "next": next})

    def dismiss(self, content: str, dismissed: bool = True) -> None:
        """Removes a title from continue watching, or undoes that. Works offline."""
        self._add_command(content, {"dismissed": dismissed})

    def send_now(self) -> None:
        """Sends the queue in the background, without further delay. Call it when the network returns."""
        self._nodes.forget_nearest()  # the device may be in another network
        self._send_soon()

    def flush(self) -> bool:
        """Sends the queue, and returns whether the nodes answered."""
        failures_before = self._failures
        with self._flushing:
            if self._failures != failures_before:
                return False  # the flush that this one waited for has just tried all nodes
            with self._lock:
                self._cancel_timer()
                self._is_urgent = False
                self._flushed_ms = monotonic_ms()
                self._questions = [each for each in self._questions if each.is_waiting]
                questions = list(self._questions)
            self._nodes.find_nearest()
            try:
                self._send_queue()  # without it, an answer would be out of date
                for question in questions:
                    self._ask_nodes(question)
            except _Unavailable:
                with self._lock:
                    self._store.save()  # no further sample may follow, for example after a drag
                    self._failures += 1
                    self._schedule(0 if self._is_urgent else self._nodes.next_retry_ms())
                for question in questions:
                    question.may_play.set()
                return False
            return True

    def close(self) -> None:
        """Tries once more to send the queue, and ends the retries. Call it before an exit, or a change of profile."""
        self._is_closed = True
        self.flush()
        with self._lock:
            self._store.save_changes()

    def sign_out(self, discard: bool = False) -> bool:
        """Sends the queue, closes the client, and deletes the profile's data from the device.

        If progress remains unsent, it changes nothing and returns `False`, unless `discard` is set.
        """
        self.flush()
        with self._lock:
            if self._store.has_unsent and not discard:
                return False
            self._is_closed = True
            self._cancel_timer()
            self._store.delete()
            return True

    def _send_soon(self) -> None:
        with self._lock:
            if not self._is_urgent:
                self._is_urgent = True
                self._schedule(0)

    def _read(self, resource: str) -> dict | None:
        """Gets a list of titles, after a node has got the queue. Without that, it would be out of date."""
        if not self.flush():
            return None
        path = f"/v1/profiles/{quote(self._profile, safe='')}"
        try:
            reply = self._request(f"{path}/{resource}", "titles")
        except (_Unavailable, _Refused):
            return None
        self._learn(reply.body["titles"], reply)
        if reply.is_current:
            with suppress(_Unavailable, _Refused):
                self._check_unlisted(path, {title["content"] for title in reply.body["titles"]})
        return reply.body

    def _check_unlisted(self, path: str, listed: set[str]) -> None:
        """Asks about the local positions that a list lacks. The viewer may have finished or erased those titles."""
        with self._lock:
            contents = [each for each in self._store.contents(only_begun=self._has_checked_all) if each not in listed]
        for start in range(0, len(contents), TITLES_MAX):
            body = {"contents": contents[start : start + TITLES_MAX]}
            reply = self._request(f"{path}/resume-points:batchGet", "resume_points", body.copy)
            self._learn(reply.body["resume_points"] + [{"content": each} for each in reply.body["missing"]], reply)
        self._has_checked_all = True

    def _learn(self, titles: list[dict], reply: "_Reply") -> None:
        with self._lock:
            self._store.set_recording(reply.body.get("recording", True))
            for title in titles:
                self._store.learn(title["content"], title, reply.is_current)
            self._store.save_changes()

    def _request(self, path: str, field_name: str, body: Callable | None = None, also_final: tuple = ()) -> "_Reply":
        """Sends a request with the credential. If the account is closed, the device forgets it."""
        try:
            return self._nodes.request(path, field_name, body, also_final)
        except _Refused as refusal:
            if refusal.reply.status == 410:
                with self._lock:
                    self._store.clear()
            raise

    def _add_question(self, question: "_Question") -> None:
        self._questions.append(question)
        if len(self._questions) > QUESTIONS_MAX:
            self._questions.pop(0).close()

    def _ask_nodes(self, question: "_Question") -> None:
        """Requests a session, for its resume point and its token. See "Asking for the resume point"."""
        session = question.session
        title = {"profile": self._profile, "content": session._content, "device": self._device}
        title["series"] = session._details["series"]
        try:
            reply = self._request("/v1/sessions", "token", lambda: title)
        except _Refused:
            question.close()
            return
        with self._lock:
            self._nodes.interval_ms = reply.body["heartbeat_interval_ms"]
            self._store.server_time_ms = reply.body["anchor_ms"]
            self._store.set_recording(reply.body.get("recording", True))
            session._handle_answer(question, reply)
            question.is_answered = True
            question.may_play.set()
            self._store.save()
        if "unreachable" in reply.body:
            _in_background(self._ask_regions, question, title, reply)

    def _ask_regions(self, question: "_Question", title: dict, first: "_Reply") -> None:
        """Repeats a question in the regions that its node cannot reach. See "Other regions"."""
        named = {each["region"] for each in first.body["unreachable"]}
        silent = [each for each in self._regions if (each.name in named if each.name else each.url != first.server)]
        while silent and question.is_open and monotonic_ms() - first.sent_ms < QUESTION_MS:
            attempts = {region: _in_background(region.ask, title, first.bearer) for region in silent}
            # All together, because the erasure of a slow region may beat the position of a fast one.
            replies = [reply for attempt in attempts.values() if (reply := attempt.result())]
            if any(reply.status == 410 for reply in replies):
                return  # the other regions may still have positions of the closed account
            if latest := max(replies, key=lambda reply: reply.body["version"], default=None):
                with self._lock:
                    question.session._handle_answer(question, latest)
            silent = [region for region in silent if not attempts[region].result()]
            time.sleep(BACKOFF_MIN_MS / 1_000)
            if question.session._event == "stopped":
                return  # a later answer could overwrite what the viewer plays next

    def _add_command(self, content: str, command: dict) -> None:
        with self._lock:
            # Under one token, an undo is certainly timestamped after its command.
            for timeline in self._store.timelines:
                if timeline.content == content and timeline.commands and timeline.start_ms is not None:
                    self._enqueue_command(timeline, timeline.commands[-1]["seq"] + 1, command)
                    return
            self._enqueue_command(self._new_timeline(content, str(uuid.uuid4()), monotonic_ms()), 1, command)

    def _enqueue_command(self, timeline: "_Timeline", seq: int, command: dict) -> None:
        self._store.add_command(timeline, command | {"seq": seq, "elapsed_ms": timeline.elapsed_ms})
        self._send_soon()

    def _new_timeline(self, content: str, session: str, start_ms: int, grant: dict | None = None) -> "_Timeline":
        """Starts a timeline. `grant` is the response or result with its token, if it has one."""
        wall_start_ms = self._wall_ms() - (monotonic_ms() - start_ms)
        timeline = _Timeline(content, session, None, wall_start_ms, self._store.server_time_ms, start_ms=start_ms)
        timeline.take_token(grant or {})
        return timeline

    def _wall_ms(self) -> int:
        return round(self._wall_clock() * 1_000)

    def _age_ms(self, start_ms: int | None, wall_start_ms: int) -> int:
        """Returns the time since both clocks were read. One may stop during sleep, and the other be set back."""
        elapsed_ms = 0 if start_ms is None else monotonic_ms() - start_ms
        return max(elapsed_ms, self._wall_ms() - wall_start_ms)

    def _enqueue(self, timeline: "_Timeline", sample: dict, is_activity: bool) -> None:
        """Queues a sample, and plans its request. See "Sending" and "Less traffic"."""
        with self._lock:
            self._store.add(timeline, sample, is_activity)
            now_ms = monotonic_ms()
            if sample["event"] == "playing":
                if self._timer is None:
                    self._schedule(self._flushed_ms + self._nodes.interval_ms - now_ms)
            elif sample["event"] == "seeked" and now_ms - self._seeked_ms < DRAG_GAP_MS:
                if not self._is_urgent:
                    self._schedule(DRAG_GAP_MS)
            else:
                self._store.save_changes()
                self._send_soon()
            if sample["event"] == "seeked":
                self._seeked_ms = now_ms

    def _schedule(self, delay_ms: float) -> None:
        self._cancel_timer()
        if not self._is_closed:
            self._timer = threading.Timer(delay_ms / 1_000, self.flush)
            self._timer.daemon = True
            self._timer.start()

    def _cancel_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = None

    def _send_queue(self) -> None:
        # Samples that have a token go first, so that they never wait for the credential.
        self._send_samples()
        self._send_commands()
        self._request_tokens()

    def _send_samples(self) -> None:
        with self._lock:
            batches = [(each, list(each.samples)) for each in self._store.timelines if each.token and each.samples]
        for timeline, samples in batches:
            self._send(timeline, samples)

    def _send(self, timeline: "_Timeline", samples: list[dict]) -> None:
        """Sends samples of a timeline, and acts on their results. See "Sending"."""
        state = timeline.state

        def heartbeats():
            delivery = {"token": timeline.token, "sent_elapsed_ms": timeline.elapsed_ms}
            items = [sample | delivery for sample in samples]
            if state != timeline.sent_state:  # only changes, because nodes defer no heartbeat that has a state
                items[-1]["state"] = state
            return items[0] if len(items) == 1 else items  # a single object usually gets no body back

        try:
            # Without a credential, 401 and 403 are about the token of a heartbeat.
            reply = self._nodes.request("/v1/heartbeats", "results", heartbeats, (401, 403), needs_credential=False)
        except _Refused as refusal:  # the error of the request is that of each sample
            result = refusal.reply.body | {"problem": refusal.reply.body}  # which may have a token
            reply = _Reply({"results": [result] * len(samples)}, refusal.reply.sent_ms)

        with self._lock:
            done = []
            for sample, result in zip(samples, reply.body["results"]):
                if mistake := result.get("problem") or result.get("ignored"):
                    log.warning("sample rejected or ignored for %s: %s", timeline.content, mistake)
                status = result.get("problem", {}).get("status")
                if status == 401:  # the token has expired. The sample waits for another one
                    timeline.token = None
                else:
                    done.append(sample)
                # The node has renewed the token, or the viewer has erased the playback so far.
                if result.get("token") or status == 410:
                    timeline.successor = self._new_timeline(timeline.content, timeline.session, reply.sent_ms, result)
                if _counts(sample):
                    self._store.settle(timeline, sample, status)
            if samples[-1] in done:
                timeline.sent_state = state
            self._store.remove(timeline, done)
            # Another session has won. Unless our sample counts, the time in its resume point may be ours.
            for sample, result in zip(samples, reply.body["results"]):
                if result.get("resume") and _counts(sample):
                    self._store.learn(timeline.content, result["resume"], is_current=False)

    def _send_commands(self) -> None:
        """Sends the commands that have a token. See "Marks and shows"."""
        with self._lock:
            queued = [(each, command) for each in self._store.timelines if each.token for command in each.commands]
        for start in range(0, len(queued), COMMANDS_MAX):
            self._send_batch(queued[start : start + COMMANDS_MAX])

    def _send_batch(self, batch: list[tuple["_Timeline", dict]]) -> None:
        body = {"profile": self._profile, "commands": [command | {"token": each.token} for each, command in batch]}
        try:
            # A credential without the scope `write` gets 403. Its commands must not hold up the films.
            results = self._request("/v1/sync", "commands", lambda: body, (403,)).body["commands"]
        except _Refused as refusal:
            results = [{"problem": refusal.reply.body}] * len(batch)
        with self._lock:
            for (timeline, command), result in zip(batch, results):
                if problem := result.get("problem"):
                    log.warning("command rejected for %s: %s", timeline.content, problem)
                if command.get("watched"):
                    self._store.settle(timeline, command, problem and problem["status"])
                if problem and problem["status"] == 401:  # the command waits for another token
                    timeline.token = None
                else:
                    self._store.remove_command(timeline, command)
            self._store.save()

    def _request_tokens(self) -> None:
        """Gets tokens for the timelines that have none, and sends what they have. See "Tokens"."""
        with self._lock:
            timelines = [each for each in self._store.timelines if not each.token and (each.samples or each.commands)]
        if not timelines:
            return

        def describe(timeline):
            started_ago_ms = self._age_ms(timeline.start_ms, timeline.wall_start_ms)
            return {
                "content": timeline.content,
                "session": timeline.session,
                "device": self._device,
                "elapsed_ms": max((each["elapsed_ms"] for each in timeline.samples + timeline.commands), default=0),
                "started_ago_ms": started_ago_ms,
                "last_server_time_ms": timeline.server_time_ms,
            }

        def body():
            with self._lock:
                return {"profile": self._profile, "sessions": [describe(each) for each in timelines]}

        try:
            reply = self._request("/v1/sync", "sessions", body)
            grants = reply.body["sessions"]
            self._store.server_time_ms = reply.body["now_ms"]
        except _Refused:
            grants = [{}] * len(timelines)
        with self._lock:
            for timeline, grant in zip(timelines, grants):
                timeline.take_token(grant)
                if not timeline.token:  # no node will ever accept these samples and commands
                    timeline.commands = []
                    self._store.remove(timeline, timeline.samples)
            self._store.save()
        self._send_samples()
        self._send_commands()


class Session:
    """One load of one title. `Playmark.session` creates it."""

    def __init__(self, playmark: Playmark, content: str, details: dict, broadcast_start_ms: int):
        self._playmark = playmark
        self._content = content
        self._details = details
        self._broadcast_start_ms = broadcast_start_ms
        local = playmark._store.position(content)
        # Until a node opens the session, it is an offline one.
        self._timeline = playmark._new_timeline(content, str(uuid.uuid4()), monotonic_ms())
        self._seq = 0
        self._event: Event = "playing"  # of the latest sample
        self._position_ms = self._from_stored(local.position_ms)  # without an answer, the film starts here
        self._elapsed_ms = 0  # when the position last changed
        self._played_ms = 0
        self._deliberate = False
        self._live = False
        self._duration_ms: int | None = None  # as it is reported
        self._greatest_ms = 0  # of the lengths
        self._reached_ms = 0  # the latest position with that length
        self._question: _Question | None = None  # the latest one
        self._version = ""  # of the latest answer
        self._move_ms: int | None = None  # where the player must seek, until the app has been told
        self._is_at_rest = True  # whether the player has paused, or has not played yet
        self._is_rewound = False  # whether the player has seeked to 0, and has not played from there
        self._state: str | None = None  # the app's text
        self._stored_state = local.state  # the title's text in the latest answer
        self._note_awake()

    @property
    def state(self) -> str | None:
        """Up to 1 KiB of text, such as the audio and the subtitles. See "Audio and subtitles".

        After `open`, this is the title's stored text. Set it to store a new one, or to "" to clear it.
        """
        return self._stored_state if self._state is None else self._state

    @state.setter
    def state(self, text: str | None) -> None:
        with self._playmark._lock:
            is_changed = text is not None and text != (self.state or "")
            self._state = text
            if is_changed and self._question and self._is_at_rest:  # no further report may follow
                self._take_sample("paused", self._position_ms)

    def open(self) -> int:
        """Returns the position at which to start. Waits up to 2 s for a node, and also works without one.

        Call it for a download too, without playing, so that the device knows its position.
        """
        start_ms = self._position_ms
        move_ms = self._ask(home_ms=0)
        return start_ms if move_ms is None else move_ms

    def unpause(self) -> int | None:
        """Returns where to seek, if another device has played during a pause. Waits up to 2 s for a node."""
        return self._ask(home_ms=self._position_ms)

    def report(self, event: Event, position_ms: int, duration_ms: int | None = None, live: bool = False) -> int | None:
        """Takes a sample. Call it every second while the title plays, and on each other event.

        Returns where to seek, if the answer to `open` or `unpause` was late, or if another device
        played while this one slept.
        """
        with self._playmark._lock:
            # Apps also rewind to stop a player. So a seek to 0 counts only once the title plays from there.
            if event == "seeked" and position_ms < DRIFT_MAX_MS:
                self._is_rewound = True
                return None
            if self._is_rewound and event in ("paused", "stopped", "failed"):
                position_ms = self._position_ms
            elif self._is_rewound:
                self._is_rewound = False
                self._is_at_rest = False
                event = "seeked" if event == "playing" else event
            self._live = live
            self._duration_ms = None if live else self._full_length(position_ms, duration_ms)
            if event == "seeked" and self._is_nudge(position_ms):
                self._nudge(position_ms)
                return self._take_move()
            if event in ("seeked", "restarted", "ended"):
                self._keep_position()
            if event not in ("seeked", "restarted"):
                self._is_at_rest = event == "paused"
            # The place that the player is about to leave must not be stored.
            self._take_sample(event, position_ms if self._move_ms is None else self._move_ms)
            return self._take_move()

    def mark_watched(self) -> None:
        """Marks the title as watched while it is loaded. Call it if the viewer skips to the next episode."""
        with self._playmark._lock:
            self._keep_position()
            self._note_awake()
            self._seq += 1
            # With the position, the player can run on for a moment without undoing the mark.
            mark = {"watched": True, "position_ms": self._position_ms}
            mark |= {"series": self._details["series"], "next": self._details["next"]}
            self._playmark._enqueue_command(self._current_timeline(), self._seq, mark)

    def _ask(self, home_ms: int) -> int | None:
        with self._playmark._lock:
            self._open_question(home_ms, self._position_ms)
            may_play = self._question.may_play
            may_play.clear()
        may_play.wait(WAIT_MAX_S)
        with self._playmark._lock:
            return self._take_move()

    def _open_question(self, home_ms: int, place_ms: int) -> None:
        if not self._is_asking:
            if self._question:
                self._question.close()
            if self._deliberate or self._played_ms >= GLANCE_MS:
                self._begin_viewing()
            known_ms = self._playmark._store.position(self._content).time_ms
            self._question = _Question(self, self._seq, self._played_ms, known_ms, home_ms, place_ms)
            self._playmark._add_question(self._question)
        self._note_awake()
        self._playmark._send_soon()

    @property
    def _is_asking(self) -> bool:
        return self._question is not None and self._question.is_waiting

    def _begin_viewing(self) -> None:
        """Makes what follows a glance, which cannot replace what another device has played meanwhile."""
        self._played_ms = min(self._played_ms, PLAYED_MIN_MS)
        self._deliberate = False

    @property
    def _is_nudged(self) -> bool:
        return self._event == "seeked" and not self._deliberate

    @property
    def _resting_ms(self) -> int:
        """Where the player was before any nudges."""
        return self._question.place_ms if self._question and self._is_nudged else self._position_ms

    def _is_nudge(self, position_ms: int) -> bool:
        """Whether a seek is a short one, on a screen whose place another device may have overtaken."""
        question = self._question
        is_pending = self._is_asking or self._move_ms is not None
        is_idle = self._playmark._age_ms(self._awake_ms, self._awake_wall_ms) > IDLE_MS
        origin_ms = question.origin_ms if question and is_pending else self._resting_ms
        may_be_overtaken = origin_ms > 0 if is_pending else is_idle or self._is_nudged
        return self._is_at_rest and may_be_overtaken and abs(position_ms - origin_ms) <= NUDGE_MS

    def _nudge(self, position_ms: int) -> None:
        """Dates a seek at the pause, so that it loses to any later progress, and asks for that."""
        if self._move_ms is not None:
            return
        origin_ms = self._resting_ms
        if self._seq == 0:
            self._timeline = self._timeline.successor or self._timeline
        self._deliberate = not self._is_asking
        self._add_sample("seeked", position_ms, is_activity=True)
        self._open_question(origin_ms, origin_ms)

    def _ask_after_sleep(self, position_ms: int, played_ms: int) -> None:
        """Asks again, without waiting, after a gap in the reports that playback does not explain. See "Sleep"."""
        # What played in the background keeps the time from before the gap. It then cannot overwrite what another
        # device has played since.
        if played_ms:
            self._add_sample("playing", position_ms, is_activity=True)
        self._open_question(self._position_ms, self._position_ms)

    def _note_awake(self) -> None:
        self._awake_ms = monotonic_ms()
        self._awake_wall_ms = self._playmark._wall_ms()

    def _current_timeline(self) -> "_Timeline":
        """Returns the timeline for new activity. One whose clock stopped during sleep would backdate it."""
        timeline = self._timeline.successor or self._timeline
        missed_ms = self._playmark._wall_ms() - timeline.wall_start_ms - timeline.elapsed_ms
        if missed_ms > SLEEP_MIN_MS:
            timeline = self._playmark._new_timeline(self._content, timeline.session, monotonic_ms())
            self._timeline.successor = timeline
        return timeline

    def _handle_answer(self, question: "_Question", reply: "_Reply") -> None:
        """Moves the film if the answer is later, and the viewer has not chosen a position since the question."""
        answer = reply.body
        point = answer.get("resume") or {}
        is_own = point.get("session") == self._timeline.session  # our own position would rewind
        # A region that is cut off may know less than this device, or nothing. Its version is then all zeros.
        time_ms = point.get("time_ms", question.known_ms) if answer["version"].strip("0") else 0
        is_outdated = not reply.is_current and time_ms < question.known_ms
        is_later = answer["version"] > self._version and not is_outdated
        is_news = is_later and question.is_open and not is_own
        if is_later:
            self._version = answer["version"]
            self._stored_state = point.get("state")
            if self._state is None and self._stored_state:  # also if the viewer has chosen another position
                self._playmark._store.remember(self._content, state=self._stored_state)
        timeline = self._playmark._new_timeline(self._content, answer["session"], reply.sent_ms, answer)
        # Only this answer's token is certainly timestamped after its position.
        if is_news or not (self._timeline.successor or self._timeline).token:
            self._timeline.successor = timeline
        target_ms = question.home_ms if point.get("position_ms") is None else point["resume_position_ms"]
        target_ms = self._from_stored(target_ms)
        if not is_news:
            return
        question.known_ms = 0
        # If another region's answer is later than the first and has no position, the viewer has erased the title.
        self._playmark._store.learn(self._content, point, reply.is_current or question.is_answered, is_opened=True)
        if target_ms == question.place_ms:
            return

        question.place_ms = target_ms
        self._move_ms = target_ms
        self._is_rewound = False
        self._position_ms = target_ms
        self._begin_viewing()
        question.played_ms = self._played_ms
        self._timeline = timeline
        self._elapsed_ms = timeline.elapsed_ms
        if self._seq > question.seq:  # the device has remembered the wrong place
            self._playmark._store.remember(self._content, target_ms, self.state)
            # Its node knows no better, if another region has answered. After a pause, no sample would tell it.
            if question.is_answered:
                self._take_sample("paused" if self._event == "seeked" else self._event, target_ms)

    def _from_stored(self, position_ms: int) -> int:
        """Converts a stored date to the time since the start of the broadcast. Other positions already are that."""
        return max(0, position_ms - self._broadcast_start_ms) if position_ms > DATE_MIN_MS else position_ms

    def _take_move(self) -> int | None:
        move_ms = self._move_ms
        self._move_ms = None
        return move_ms

    def _keep_position(self) -> None:
        """The viewer wants to stay here, so no answer may move the film."""
        if self._question:
            self._question.close()
        self._move_ms = None

    def _full_length(self, position_ms: int, duration_ms: int | None) -> int | None:
        """Returns the length to report. It does not shrink if a stream breaks off."""
        if duration_ms and duration_ms >= self._greatest_ms:
            self._greatest_ms = duration_ms
            self._reached_ms = position_ms
        # A source that ends before the viewer's place is an advertisement. Nodes tell that by its length.
        if duration_ms and duration_ms < self._reached_ms - DRIFT_MAX_MS:
            return duration_ms
        return self._greatest_ms or None

    def _take_sample(self, event: Event, position_ms: int) -> None:
        step_ms = position_ms - self._position_ms
        is_still = self._event != "playing"
        if is_still and event in ("paused", "stopped", "failed") and abs(step_ms) <= DRIFT_MAX_MS:
            position_ms = self._position_ms
            step_ms = 0
        is_choice = event in ("seeked", "restarted")
        # With the screen off, a title may play for hours without a report.
        gap_ms = self._playmark._age_ms(self._awake_ms, self._awake_wall_ms)
        played_ms = step_ms if 0 < step_ms <= max(STEP_MAX_MS, RATE_MAX * gap_ms) and not is_choice else 0
        self._played_ms += played_ms
        if is_choice:
            self._deliberate = True
        elif step_ms < -DRIFT_MAX_MS:
            self._deliberate = False  # the player has fallen back, for example to 0 after an error

        # Only activity gets a new time. Otherwise a paused television would win over the phone.
        is_activity = is_choice or step_ms != 0 or self._seq == 0
        if is_activity or event == "playing":
            if gap_ms - played_ms > SLEEP_MIN_MS and not is_choice and event != "ended":
                self._ask_after_sleep(position_ms, played_ms)
            self._note_awake()
        if is_activity:
            self._timeline = self._current_timeline()
            self._elapsed_ms = self._timeline.elapsed_ms
        elif event == "playing":
            return  # the player is stalled
        self._add_sample(event, position_ms, is_activity)

    def _add_sample(self, event: Event, position_ms: int, is_activity: bool) -> None:
        self._position_ms = position_ms
        self._event = event
        self._seq += 1

        sample = self._details | {
            "seq": self._seq,
            "elapsed_ms": self._elapsed_ms,
            "event": event,
            "position_ms": position_ms,
            "duration_ms": self._duration_ms,
            "live": self._live or None,
            "played_ms": self._played_ms,
            "deliberate": self._deliberate,
        }
        # Nodes take a short title for an advertisement, unless its credits lie within it.
        if sample["credits_ms"] is None and self._duration_ms and self._greatest_ms < COUNTS_FROM_MS:
            sample["credits_ms"] = round(self._duration_ms * COMPLETED_SHARE)
        self._timeline.state = self._state
        self._playmark._enqueue(self._timeline, sample, is_activity)


@dataclass(eq=False)
class _Question:
    """A request for the resume point. It stays open for late answers, until the viewer chooses a position."""

    session: Session
    seq: int  # of the latest sample before it
    played_ms: int  # of the session, when it asked
    known_ms: int  # the event time of the local position, until an answer has taken over
    home_ms: int  # where an answer without a position puts the film
    place_ms: int  # where the film has started, or where the latest answer has put it
    is_answered: bool = False
    is_closed: bool = False
    may_play: threading.Event = field(default_factory=threading.Event)  # after an answer or a failure

    def __post_init__(self) -> None:
        self.origin_ms = self.place_ms  # where the player was when it asked

    @property
    def is_open(self) -> bool:
        return not self.is_closed and self.session._played_ms - self.played_ms < QUESTION_MS

    @property
    def is_waiting(self) -> bool:
        return self.is_open and not self.is_answered

    def close(self) -> None:
        self.is_closed = True
        self.may_play.set()


def _is_viewing(sample: dict) -> bool:
    return sample["deliberate"] or sample["played_ms"] >= PLAYED_MIN_MS


def _is_glance(sample: dict) -> bool:
    return not sample["deliberate"] and sample["played_ms"] < GLANCE_MS


def _is_end(sample: dict) -> bool:
    """Whether the title has played to its end. Players also say `ended` when their stream breaks off."""
    length_ms = sample["duration_ms"] or 0
    rest_ms = max(ENDED_REST_MS, min(length_ms * (1 - COMPLETED_SHARE), CREDITS_MAX_MS))
    end_ms = min(length_ms - rest_ms, sample["credits_ms"] or length_ms)
    # Some players rewind first.
    return sample["event"] == "ended" and not DRIFT_MAX_MS <= sample["position_ms"] < end_ms


def _counts(sample: dict) -> bool:
    """Whether a sample can replace any resume point at a node."""
    is_far_enough = sample["deliberate"] or sample["position_ms"] >= COUNTS_FROM_MS
    return _is_end(sample) or (_is_viewing(sample) and is_far_enough)


def _is_dated_by_progress(title: dict) -> bool:
    """Whether `time_ms` is that of a position or mark, and not of a dismissal, another episode or a false start."""
    has_progress = title["completed"] or title["position_ms"] >= COUNTS_FROM_MS
    return has_progress and not title["dismissed"] and "follows" not in title


def _continues(sample: dict, previous: dict) -> bool:
    """Whether a sample makes the previous one of its timeline needless."""
    is_playing = previous["event"] == sample["event"] == "playing"
    is_as_certain = _is_glance(previous) or not _is_glance(sample)
    # If the player has fallen back to 0, only the previous sample has the viewer's place, or the end.
    return is_playing and is_as_certain and sample["position_ms"] >= previous["position_ms"]


@dataclass(eq=False)
class _Timeline:
    """A token, the moment from which its `elapsed_ms` counts, and its unsent samples and commands."""

    content: str
    session: str
    token: str | None
    wall_start_ms: int
    server_time_ms: int | None  # the token's anchor, or else the latest time of a node that the device knew
    samples: list[dict] = field(default_factory=list)
    commands: list[dict] = field(default_factory=list)
    state: str | None = None  # the app's text at the latest sample
    sent_state: str | None = None  # the latest one that a node has accepted
    start_ms: int | None = None  # by the monotonic clock, which means nothing to a later run
    successor: "_Timeline | None" = None  # for the samples after the next movement

    @property
    def elapsed_ms(self) -> int | None:
        return None if self.start_ms is None else monotonic_ms() - self.start_ms

    def take_token(self, grant: dict) -> None:
        if grant.get("token"):
            self.token = grant["token"]
            self.server_time_ms = grant["anchor_ms"]

    @property
    def is_worth_keeping(self) -> bool:
        return bool(self.commands) or any(map(_is_viewing, self.samples))

    @property
    def has_news(self) -> bool:
        return self.is_worth_keeping or self.state != self.sent_state


@dataclass
class _Position:
    """Where a title starts if no node answers. See "Offline use"."""

    position_ms: int = 0
    state: str | None = None
    time_ms: int = 0  # the latest event time that a node has confirmed. Unsent progress is later
    is_opened: bool = False  # whether the app has opened or marked the title, and not only listed it


def _read_position(saved: dict | int) -> _Position:
    """Reads a position from the file. The first format has only a number."""
    return _Position(saved, is_opened=True) if isinstance(saved, int) else _Position(**saved)


def _read_timeline(saved: dict) -> _Timeline:
    """Reads a timeline from the file. Earlier formats have further fields."""
    return _Timeline(**{each.name: saved[each.name] for each in fields(_Timeline)})


def _read_file(file: Path) -> dict:
    try:
        return json.loads(file.read_text())
    except (OSError, ValueError):
        return {}


class _Store:
    """What survives the app: the queue, the latest positions, and the latest time of a node."""

    def __init__(self, file: Path, profile: str):
        self._profile = profile
        own_file = file.with_stem(f"{file.stem}-{hashlib.sha256(profile.encode()).hexdigest()[:16]}")
        saved = _read_file(file)
        if own_file.exists() or saved.get("profile", profile) != profile:
            file = own_file
            saved = _read_file(file)
        self._file: Path | None = file  # until the viewer signs out
        self.timelines = [_read_timeline(timeline) for timeline in saved.get("timelines", [])]
        self._positions = {content: _read_position(each) for content, each in saved.get("positions", {}).items()}
        self.server_time_ms: int | None = saved.get("server_time_ms")
        self._is_recording: bool = saved.get("recording", True)
        self._saved_ms = monotonic_ms()
        self._has_changes = False  # whether any changes are not in the file yet
        if "profile" not in saved:
            self.save()  # before another profile takes the file

    @property
    def has_unsent(self) -> bool:
        return any(each.has_news for each in self.timelines)

    def add(self, timeline: _Timeline, sample: dict, is_activity: bool) -> None:
        samples = timeline.samples
        if samples and _continues(sample, samples[-1]):
            samples.pop()  # nodes keep only the latest position, so hours offline need little space
        samples.append(sample)
        if len(samples) > SAMPLES_MAX:
            # An end makes the title watched, and the glances depend on the last sample that is none.
            place = next((each for each in reversed(samples) if not _is_glance(each)), None)
            spare = (each for each in samples[:-1] if each["event"] != "ended" and each is not place)
            samples.remove(next(spare, samples[0]))
        self._insert(timeline)
        if not self._is_recording:
            return

        carries_on = _is_viewing(sample) and 0 < self.position(timeline.content).position_ms <= sample["position_ms"]
        if _is_end(sample):
            self.remember(timeline.content, 0, timeline.state)
        elif is_activity and (_counts(sample) or carries_on):  # the `stopped` after an end is no activity
            self.remember(timeline.content, sample["position_ms"], timeline.state)
        elif timeline.state != timeline.sent_state:
            self.remember(timeline.content, state=timeline.state)
        self._has_changes = True
        if monotonic_ms() - self._saved_ms >= SAVE_INTERVAL_MS:
            self.save()

    def add_command(self, timeline: _Timeline, command: dict) -> None:
        timeline.commands = [*timeline.commands, command][-COMMANDS_MAX:]
        self._insert(timeline)
        if command.get("watched"):
            self.remember(timeline.content, 0)
        self.save()

    def remove_command(self, timeline: _Timeline, command: dict) -> None:
        timeline.commands = [each for each in timeline.commands if each is not command]
        self._remove_empty()

    def remove(self, timeline: _Timeline, samples: list[dict]) -> None:
        timeline.samples = [each for each in timeline.samples if each not in samples]
        self._remove_empty()
        self._has_changes = True
        # If a `playing` sample stays in the file, the next run only repeats it.
        if timeline.start_ms is None or any(each["event"] != "playing" for each in samples):
            self.save()

    def position(self, content: str) -> _Position:
        return self._positions.get(content, _Position())

    def contents(self, only_begun: bool) -> list[str]:
        return [content for content, each in self._positions.items() if each.position_ms or not only_begun]

    def set_recording(self, is_recording: bool) -> None:
        """While the viewer has paused recording, the device keeps no samples either."""
        self._has_changes |= is_recording != self._is_recording
        self._is_recording = is_recording

    def remember(self, content: str, position_ms: int | None = None, state: str | None = None) -> None:
        """Stores this device's progress. As at the nodes, `None` keeps a value, and "" clears the state."""
        known = self.position(content)
        position_ms = known.position_ms if position_ms is None else position_ms
        state = known.state if state is None else state or None
        self._put(content, _Position(position_ms, state, known.time_ms, is_opened=True))

    def learn(self, content: str, title: dict, is_current: bool, is_opened: bool = False) -> None:
        """Stores what a node says of a title, unless the device knows something later."""
        known = self.position(content)
        if self._with_progress(content):
            return  # the node lacks what is still unsent
        if title.get("position_ms") is None and not title.get("completed"):
            if is_current:  # a region that is cut off may just not have heard of it
                self.forget(content)
            return
        time_ms = title["time_ms"] if is_current or _is_dated_by_progress(title) else 0
        learned = _Position(title["resume_position_ms"], title.get("state"), time_ms, is_opened or known.is_opened)
        if time_ms >= known.time_ms and (is_opened or learned != known):
            self._put(content, learned)

    def settle(self, timeline: _Timeline, item: dict, error_status: int | None) -> None:
        """Gives the local position the event time of a sample or mark, or drops it if the viewer has erased that."""
        known = self._positions.get(timeline.content)
        time_ms = (timeline.server_time_ms or 0) + item["elapsed_ms"]
        if not known or time_ms < known.time_ms:
            return
        if error_status is None:
            known.time_ms = time_ms
        elif error_status == 410 and set(self._with_progress(timeline.content)) <= {timeline}:
            self.forget(timeline.content)

    def forget(self, content: str) -> None:
        if self._positions.pop(content, None):
            self._has_changes = True

    def clear(self) -> None:
        """Forgets everything, and records nothing more."""
        self.timelines = []
        self._positions = {}
        self._is_recording = False
        self.save()

    def delete(self) -> None:
        self.clear()
        if self._file:
            self._file.unlink(missing_ok=True)
        self._file = None

    def save_changes(self) -> None:
        if self._has_changes:
            self.save()

    def save(self) -> None:
        self._saved_ms = monotonic_ms()
        self._has_changes = False
        if not self._file:
            return
        in_memory: dict = {"start_ms": None, "successor": None}
        if not self._is_recording:
            in_memory |= {"samples": [], "state": None}
        timelines = [vars(each) | in_memory for each in self.timelines if self._is_recording or each.commands]
        saved = {
            "profile": self._profile,
            "recording": self._is_recording,
            "timelines": timelines,
            "positions": {content: vars(each) for content, each in self._positions.items()},
            "server_time_ms": self.server_time_ms,
        }
        try:
            self._file.parent.mkdir(parents=True, exist_ok=True)
            # By a sync and a rename, so that neither a kill nor a power cut leaves half a file.
            draft = self._file.with_name(f"{self._file.name}.new")
            with draft.open("w") as output:
                json.dump(saved, output)
                output.flush()
                os.fsync(output.fileno())
            draft.replace(self._file)
        except OSError as error:
            log.warning("cannot save the queue; keeping it in memory: %s", error)

    def _put(self, content: str, position: _Position) -> None:
        positions = self._positions
        positions.pop(content, None)  # reinsert, to keep the least recent title first
        positions[content] = position
        self._has_changes = True
        # However long a list is, it evicts no title that the viewer has played or downloaded.
        alike = [each for each in positions if positions[each].is_opened == position.is_opened]
        if not position.is_opened:
            alike.sort(key=lambda each: (positions[each].position_ms > 0, positions[each].time_ms))
        if len(alike) > POSITIONS_MAX:
            del positions[alike[0]]

    def _with_progress(self, content: str) -> list[_Timeline]:
        """Returns the title's timelines that have unsent progress or commands."""
        return [each for each in self.timelines if each.content == content and each.has_news]

    def _insert(self, timeline: _Timeline) -> None:
        if timeline not in self.timelines:
            self.timelines.append(timeline)
        if len(self.timelines) > TIMELINES_MAX:
            # Loads that have failed go first, so that they never push out a film.
            unviewed = (each for each in self.timelines if not each.is_worth_keeping)
            self.timelines.remove(next(unviewed, self.timelines[0]))

    def _remove_empty(self) -> None:
        self.timelines = [each for each in self.timelines if each.samples or each.commands]


class _Unavailable(Exception):
    """No node has answered. A retry may succeed."""


class _Refused(Exception):
    """A node has refused the request. A retry would fail too."""

    def __init__(self, reply: "_Reply"):
        self.reply = reply  # with the node's error


@dataclass
class _Reply:
    body: dict  # empty if it is no JSON object
    sent_ms: int  # by the monotonic clock. A token in the body counts from here
    status: int = 0  # without a response, 0
    bearer: str | None = None  # of the request
    server: str | None = None  # the node that has answered
    retry_after_ms: int = 0
    interval_ms: int | None = None

    @property
    def is_current(self) -> bool:
        """Whether the node knows of no reason why it could lack recent writes."""
        return not (self.body.get("stale") or self.body.get("unreachable"))

    @property
    def is_problem(self) -> bool:
        """Whether it is the error of a node, and not that of a gateway."""
        return str(self.body.get("type")).startswith("/problems/")


@dataclass(eq=False)
class _Region:
    """The address of a region, which is asked less often after each failure."""

    url: str
    name: str | None = None  # a server may be in any region
    failures: int = 0
    due_ms: float = 0  # the region gets no request before this time

    def ask(self, title: dict, bearer: str) -> _Reply | None:
        """Requests a session. Returns `None` after a failure, or if the region must not be asked yet."""
        if monotonic_ms() < self.due_ms:
            return None
        if self.failures:  # a failing region gets one request at a time
            self.due_ms = monotonic_ms() + 1_000 * TIMEOUT_S
        reply = _exchange(f"{self.url}/v1/sessions", bearer, title)
        if "version" in reply.body or (reply.status == 410 and reply.is_problem):
            self.failures = 0
            self.due_ms = 0
            return reply
        self.due_ms = monotonic_ms() + max(reply.retry_after_ms, _backoff_ms(self.failures))
        self.failures += 1
        return None


class _Nodes:
    """Sends each request to the nearest node, and after a failure to the others. See "Retries"."""

    def __init__(self, servers: list[str], credential: Callable[[], str]):
        self._servers = list(servers)  # the first gets the next request
        self._credential = credential
        self._knows_nearest = False
        self._has_failed_over = False
        self._blocked_until_ms = 0  # by `Retry-After`
        self._failures = 0  # since the latest success
        self.interval_ms = 1_000  # between two heartbeats, as the nodes request

    def forget_nearest(self) -> None:
        self._knows_nearest = False

    def end_failover(self) -> None:
        """Gives a node that has failed another chance."""
        if self._has_failed_over:
            self.forget_nearest()

    def find_nearest(self) -> None:
        """Asks all nodes at once, and prefers the first that answers."""
        if self._knows_nearest or len(self._servers) == 1 or monotonic_ms() < self._blocked_until_ms:
            return
        self._knows_nearest = True
        self._has_failed_over = False
        probes = {_in_background(_exchange, f"{server}/healthz"): server for server in self._servers}
        for probe in as_completed(probes):
            if probe.result().status == 200:
                self._servers = sorted(self._servers, key=lambda server: server != probes[probe])
                return

    def next_retry_ms(self) -> float:
        """Returns the delay after a failure."""
        blocked_ms = self._blocked_until_ms - monotonic_ms()
        if blocked_ms > 0:
            return blocked_ms + random.uniform(0, BACKOFF_MIN_MS)
        self._failures += 1
        return _backoff_ms(self._failures - 1)

    def request(
        self, path: str, field_name: str, body: Callable | None = None, also_final=(), needs_credential: bool = True
    ) -> _Reply:
        """Posts `body()`, or gets the path. A node's answer has `field_name`, which a captive portal lacks.

        `also_final` has the statuses besides `FINAL_STATUSES` after which a retry would fail too.
        """
        bearer = self._bearer() if needs_credential else None
        servers = self._servers
        for index, server in enumerate(servers):
            if monotonic_ms() < self._blocked_until_ms:
                break  # the limit is on the viewer, so it holds at all nodes
            # A new body for each attempt, because it contains readings of the clock.
            reply = _exchange(server + path, bearer, body() if body else None)
            self.interval_ms = reply.interval_ms or self.interval_ms
            if reply.status == 429:
                self._blocked_until_ms = monotonic_ms() + max(reply.retry_after_ms, BACKOFF_MIN_MS)
            if reply.status in (200, 201, 204) and field_name in reply.body:
                if index > 0:
                    self._servers = servers[index:] + servers[:index]
                    self._has_failed_over = True
                self._failures = 0
                reply.server = server
                return reply
            log.warning("%s%s: status %s %s", server, path, reply.status, reply.body.get("detail", ""))
            if reply.is_problem and reply.status in FINAL_STATUSES + also_final:
                raise _Refused(reply)
        raise _Unavailable

    def _bearer(self) -> str:
        try:
            return _in_background(self._credential).result(CREDENTIAL_TIMEOUT_S)
        except Exception as error:  # the identity provider may be offline too, or hang
            raise _Unavailable from error


def _backoff_ms(earlier_failures: int) -> float:
    """Returns the delay after a failure. It is random, so that players do not all return at once."""
    return min(BACKOFF_MIN_MS * 2**earlier_failures, BACKOFF_MAX_MS) * random.uniform(0.5, 1)


def _exchange(url: str, bearer: str | None = None, body: dict | list | None = None) -> _Reply:
    """Posts the body, or gets the URL."""
    reply = _Reply({}, monotonic_ms(), bearer=bearer)
    request = Request(url, json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
    if bearer:  # a captive portal may redirect to another host, which must not get it
        request.add_unredirected_header("Authorization", f"Bearer {bearer}")
    with suppress(OSError, HTTPException, ValueError):
        try:
            response = urlopen(request, timeout=TIMEOUT_S)
        except HTTPError as error:
            response = error
        with response:
            reply.status = response.status
            reply.interval_ms = int(response.headers.get("Playmark-Heartbeat-Interval-Ms", 0))
            reply.retry_after_ms = 1_000 * int(response.headers.get("Retry-After", 0))
            # A node's 204 means one result that needs no action. A captive portal's lacks the header.
            if response.status == 204 and "Playmark-Durability" in response.headers:
                reply.body = {"results": [{}]}
            elif isinstance(answer := json.load(response), dict):
                reply.body = answer
    return reply


def _in_background(function: Callable, *arguments) -> Future:
    """Calls a function on a thread that does not keep the program from exiting, as an executor's would."""
    future = Future()

    def run():
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future
