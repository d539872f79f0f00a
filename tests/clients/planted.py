"""Each conformance test must fail for a client with its planted bug, and name what the viewer notices.

A bug replaces one piece of text in src/clients/python/playmark.py. Clients that crash, hang or answer
nonsense must fail with a message that says so.
"""

import os
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "src/clients/conformance"))

from nodes import Cluster
from stage import GUIDE, perform_all
from tests import TESTS

CLIENT = (ROOT / "src/clients/python/playmark.py").read_text(encoding="utf-8")

# Most of these tests fail by waiting, so the patience is short. On a busy machine, a test may then fail
# at an earlier step, or a client may be too slow to send too much. Such a test runs again.
PATIENCES_S = (10, 20, 40, 80, 160)


@dataclass
class Bug:
    test: str
    mistake: str
    old: str
    new: str
    message: str  # a part of what the suite must print


NO_GLANCES = ('items = [sample | delivery', 'items = [sample | {"deliberate": sample["deliberate"] or None} | delivery')
IS_NEWS = "is_news = is_later"
LATEST = 'key=lambda reply: reply.body["version"]'
POINT = '(reply.body["resume"] or {})'

# fmt: off
BUGS = [
    Bug("token-expires", "drops a sample whose token has expired",
        "else:\n                    done.append(sample)", "done.append(sample)", "on the flight is lost"),
    Bug("answer-after-a-minute", "never stops asking",
        "QUESTION_MS = 60_000", "QUESTION_MS = 10**9", "jumps away"),
    Bug("unpaused-during-an-outage", "takes a seek before the pause for a choice after it",
        "if self._deliberate or self._played_ms >= GLANCE_MS:", "if False:", "replaced the viewer's place"),
    Bug("phone-uploads-later", "sends `deliberate` only if it is true",
        *NO_GLANCES, "replaced the viewer's place"),
    Bug("nudge-after-the-phone", "takes each seek for the viewer's choice",
        "NUDGE_MS = 60_000", "NUDGE_MS = 0", "discards what the viewer has seen"),
    Bug("nudges-before-the-phone-uploads", "takes a second short seek for the viewer's choice",
        "is_idle or self._is_nudged", "is_idle", "Two presses"),
    Bug("nudge-alone", "only asks after a short seek",
        'self._add_sample("seeked", position_ms, is_activity=True)', "pass", "rewind is lost"),
    Bug("watched-during-an-outage", "drops the samples that it takes while it asks",
        "self._playmark._enqueue(self._timeline", "self._is_asking or self._playmark._enqueue(self._timeline",
        "during the outage is lost"),
    Bug("carries-on-after-the-intro", "remembers no position below 90 s",
        " or carries_on)", ")", "where the viewer closed it"),
    Bug("stream-ends-early", "takes each `ended` for the end",
        ' and not DRIFT_MAX_MS <= sample["position_ms"] < end_ms', "", "has not seen its end"),
    Bug("short-lesson", "sends no marker for a short title",
        "and self._greatest_ms < COUNTS_FROM_MS:", "and False:", "has no check mark"),
    Bug("subtitles-without-playing", "sends a new state only with the next report",
        "if is_changed and", "if False and", "choice of subtitles is lost"),
    Bug("profile-erased-elsewhere", "keeps the titles that a list lacks",
        "if reply.is_current:", "if False:", "has erased"),
    Bug("finished-and-unlisted", "asks about unlisted titles only once",
        "if reply.is_current:", "if not self._has_checked_all:", "although the viewer finished it"),
    Bug("account-closed", "keeps its data after a 410",
        "if refusal.reply.status == 410:", "if False:", "a closed account"),
    Bug("gateway-says-gone", "takes a gateway's 410 for a closed account",
        'str(self.body.get("type")).startswith("/problems/")', '"type" in self.body', "watched offline is lost"),
    Bug("recording-paused", "ignores `recording`",
        "self._is_recording = is_recording", "pass", "has paused her history"),
    Bug("two-profiles", "uses any profile's file",
        ' or saved.get("profile", profile) != profile', "", "the first one's position"),
    Bug("sign-out", "signs out with unsent progress",
        "if self._store.has_unsent and not discard:", "if False:", "discarded without a question"),
    Bug("sign-out-and-discard", "keeps its file after signing out",
        "self._store.delete()", "pass", "who has signed out"),
    Bug("sleeps-while-playing", "does not ask after sleep",
        "gap_ms - played_ms > SLEEP_MIN_MS", "False", "wakes and repeats"),
    Bug("clock-stops-during-sleep", "detects sleep with the monotonic clock alone",
        "gap_ms = self._playmark._age_ms(self._awake_ms, self._awake_wall_ms)",
        "gap_ms = monotonic_ms() - self._awake_ms",
        "wakes and repeats"),
    Bug("closed-on-waking", "asks after sleep only if playback continues",
        'if is_activity or event == "playing":', 'if event == "playing":', "where the TV fell asleep"),
    Bug("wakes-offline", "waits for the answer after sleep",
        "self._open_question(self._position_ms, self._position_ms)", "self._ask(self._position_ms)", "freezes on waking"),
    Bug("seek-on-waking", "keeps a timeline that missed the sleep",
        "if missed_ms > SLEEP_MIN_MS:", "if False:", "picked after waking is lost"),
    Bug("offline-before-sleep", "leaves sleep out of `started_ago_ms`",
        "self._age_ms(timeline.start_ms, timeline.wall_start_ms)", "timeline.elapsed_ms", "where the TV fell asleep"),
    Bug("killed-after-waking", "saves no samples while no node answers",
        'in_memory: dict = {"start_ms": None,', 'in_memory: dict = {"samples": [], "start_ms": None,', "slept is lost"),
    Bug("background-playback", "takes each step over a minute for a jump",
        "RATE_MAX = 4", "RATE_MAX = 0", "with the screen off is lost"),
    Bug("sleep-after-background-playback", "gives what played before the sleep a new time",
        "        if played_ms:\n", "        if played_ms:\n            self._elapsed_ms = self._timeline.elapsed_ms\n",
        "where the TV fell asleep"),
    Bug("killed-after-background-playback", "does not queue a pause",
        "self._playmark._enqueue(self._timeline", 'event == "paused" or self._playmark._enqueue(self._timeline',
        "with the screen off is lost"),
    Bug("killed-after-slow-background-playback", "drops the report that follows a gap",
        "                self._ask_after_sleep(position_ms, played_ms)", "                return",
        "with the screen off is lost"),
    Bug("network-returns", "waits for its retry when the network is back",
        "another network\n        self._send_soon()", "another network", "up to a minute late"),
    Bug("resume", "sends no credential",
        "self._bearer() if needs_credential else None", "None", "does not start where the viewer stopped"),
    Bug("watch-again", "starts at `position_ms`",
        'else point["resume_position_ms"]', 'else point["position_ms"]', "its last second"),
    Bug("rewind", "never sends `deliberate`",
        '"deliberate": self._deliberate', '"deliberate": False', "after going back"),
    Bug("start-over", "reports a restart as `playing`",
        "self._live = live", 'self._live, event = live, event.replace("restarted", "playing")', "after starting over"),
    Bug("stop-by-rewinding", "takes each seek to 0 for the viewer's choice",
        'if event == "seeked" and position_ms < DRIFT_MAX_MS:', "if False:", "wipes the resume point"),
    Bug("rewind-and-play", "forgets a seek to 0",
        'event = "seeked" if event == "playing" else event', "pass", "after rewinding"),
    Bug("seek-and-leave", "ignores all seeks until the title plays",
        'if event == "seeked" and position_ms < DRIFT_MAX_MS:', 'if event == "seeked":', "the chosen scene"),
    Bug("choose-the-audio", "keeps the state only in memory",
        '{"start_ms": None,', '{"start_ms": None, "state": None,', "choice of audio is lost"),
    Bug("choose-the-audio", "does not read the title's state",
        'self._stored_state = point.get("state")', "pass", "audio that the viewer chose"),
    Bug("download-from-the-home-screen", "forgets the positions in a list",
        'self._store.learn(title["content"], title, reply.is_current)', "pass", "starts from the beginning"),
    Bug("download-from-the-home-screen", "forgets the state in a list",
        'title.get("state"), time_ms', "None, time_ms", "starts with the default audio"),
    Bug("download-finished-elsewhere", "ignores finished titles in a list",
        "if time_ms >= known.time_ms and", "if learned.position_ms and", "although the viewer finished it"),
    Bug("download-after-an-outdated-list", "prefers the answer that arrived last",
        "if time_ms >= known.time_ms and", "if True and", "knows is stale"),
    Bug("download-after-an-outdated-list", "dates offline progress by its last contact with a node",
        'self.server_time_ms = grant["anchor_ms"]', "pass", "knows is stale"),
    Bug("download-after-an-outdated-list", "takes the time of a dismissal for that of the position",
        ' and not title["dismissed"]', "", "knows is stale"),
    Bug("download-opened-in-an-outdated-region", "trusts any node more than its local position",
        " and not is_outdated", "", "knows is stale"),
    Bug("download-opened-in-an-unaware-region", "takes a title that a region has never heard of for erased",
        ' if answer["version"].strip("0") else 0', "", "knows is stale"),
    Bug("download-overtaken-elsewhere", "ignores the resume point in the result of a heartbeat",
        'if result.get("resume") and', "if False and", "knows is stale"),
    Bug("download-closed-after-a-pause", "remembers the position of a `stopped` that repeats an old pause",
        "elif is_activity and ", "elif ", "knows is stale"),
    Bug("download-and-long-shows", "evicts by age alone",
        "positions[each].position_ms > 0, ", "", "Watched episodes have evicted"),
    Bug("download-and-long-shows", "treats a download like any listed title",
        "question.is_answered, is_opened=True)", "question.is_answered)", "only browsed have evicted"),
    Bug("download-erased", "keeps a title for which a node has no position",
        "            if is_current:  #", "            if False:  #", "has erased"),
    Bug("erased-while-offline", "keeps a position that the nodes reject as erased",
        "elif error_status == 410 and", "elif False and", "has erased"),
    Bug("download-keeps-its-audio", "remembers the position without the state",
        "self._stored_state = local.state", "self._stored_state = None", "starts with the default audio"),
    Bug("download-keeps-the-audio-of-a-late-answer", "remembers an answer's state only with its position",
        "if self._state is None and self._stored_state:", "if False:", "download starts with the default audio"),
    Bug("opened-by-mistake", "sends the position as `played_ms`",
        '"played_ms": self._played_ms', '"played_ms": position_ms', "wrong scene"),
    Bug("stop-in-the-credits", "sends no `duration_ms`",
        '"duration_ms": self._duration_ms', '"duration_ms": None', "no check mark"),
    Bug("unknown-length", "sends the position for an unknown length",
        "self._greatest_ms or None", "self._greatest_ms or position_ms", "has a check mark"),
    Bug("paused-television-closes", "gives each sample a new time",
        "        if is_activity:", "        if True:", "jumps back"),
    Bug("play-after-the-phone", "asks no node after a pause",
        "if not self._is_asking:", "if not self._question:",
        "repeats what the viewer has seen"),
    Bug("hardly-begun", "asks after a pause only if it has stored a position",
        IS_NEWS, f"{IS_NEWS} and (self._seq == 0 or self._played_ms >= 3_000)",
        "repeats what the viewer has seen"),
    Bug("pause-alone", "seeks to the resume point of any other session",
        IS_NEWS, "is_news = True", "jumps when the viewer presses play"),
    Bug("busy-nodes", "ignores the interval",
        "self._flushed_ms + self._nodes.interval_ms - now_ms", "0", "overload the nodes"),
    Bug("steady-interval", "waits a second longer than the interval",
        "self._nodes.interval_ms - now_ms", "self._nodes.interval_ms + 1_000 - now_ms", "further behind"),
    Bug("one-heartbeat-a-request", "sends all samples",
        "_continues(sample, samples[-1])", "False", "of which the node keeps one"),
    Bug("one-heartbeat-a-request", "sends a list of one",
        "items[0] if len(items) == 1 else items", "items", "each response has a body"),
    Bug("one-heartbeat-a-request", "takes no 204 for an acknowledgement",
        "status in (200, 201, 204)", "status in (200, 201)", "resent a heartbeat"),
    Bug("watch-at-busy-nodes", "sends only the latest step as `played_ms`",
        "self._played_ms += played_ms", "self._played_ms = played_ms", "see no progress during playback"),
    Bug("events-are-kept", "lets `playing` replace any sample",
        'previous["event"] == sample["event"] == "playing"', 'sample["event"] == "playing"', "a check mark is lost"),
    Bug("two-titles-offline", "lets `playing` replace that of another session",
        "        samples = timeline.samples\n",
        "        samples = timeline.samples\n"
        '        self.timelines = [each for each in self.timelines if each.samples[-1]["event"] != "playing"]\n',
        "in the first title is lost"),
    Bug("player-falls-back", "lets a lower position replace a sample",
        ' and sample["position_ms"] >= previous["position_ms"]', "", "offline is lost"),
    Bug("drag-the-slider", "sends each seek",
        "now_ms - self._seeked_ms < DRAG_GAP_MS", "False", "requests for 60 seeks"),
    Bug("drag-the-slider", "waits 2 s after a drag",
        "DRAG_GAP_MS = 400", "DRAG_GAP_MS = 2_000", "seek reaches the phone late"),
    Bug("few-writes", "saves each sample",
        "SAVE_INTERVAL_MS = 5_000", "SAVE_INTERVAL_MS = 0", "wears out"),
    Bug("pause-at-busy-nodes", "lets a pause wait for the interval",
        'if sample["event"] == "playing":', 'if sample["event"] != "seeked":', "does not see the pause"),
    Bug("home-screen", "looks for the titles in `items`",
        'page["titles"] if page', 'page.get("items") if page', "does not offer what the viewer started"),
    Bug("next-episode", "sends no `next`",
        '"next": next, "credits_ms"', '"credits_ms"', "does not offer the next episode"),
    Bug("node-hangs", "has no timeout",
        "timeout=TIMEOUT_S", "timeout=None", "the other node is healthy"),
    Bug("gateway-forbids", "drops samples after any 4xx",
        "reply.is_problem and reply.status in FINAL_STATUSES + also_final", "400 <= reply.status < 500",
        "the other node is healthy"),
    Bug("captive-portal", "takes any 200 for an acknowledgement",
        "json.load(response)",
        'json.load(response) if "json" in response.headers["Content-Type"] else {"results": [{}] * 16}',
        "in the hotel is lost"),
    Bug("empty-captive-portal", "takes any 204 for an acknowledgement",
        ' and "Playmark-Durability" in response.headers', "", "in the hotel is lost"),
    Bug("too-many-requests", "ignores `Retry-After`",
        "if reply.status == 429:", "if False:", "more requests during the 5 s"),
    Bug("late-request", "sends neither `elapsed_ms` nor `seq`",
        'delivery = {"token"', 'delivery = {"elapsed_ms": None, "seq": None, "token"', "a scene the viewer already left"),
    Bug("single-heartbeat-refused", "looks for a 401 only in `results`",
        "heartbeats, (401, 403),", "heartbeats,", "never sees the seek"),
    Bug("erased-while-playing", "keeps its token after 410",
        " or status == 410:", ":", "after erasing"),
    Bug("offline-then-the-phone", "reads the clock for `elapsed_ms` when it sends",
        'delivery = {"token"', 'delivery = {"elapsed_ms": timeline.elapsed_ms, "token"', "jumps back"),
    Bug("begun-offline", "queues only samples that have a token",
        "self._store.add(", "timeline.token and self._store.add(", "offline is lost"),
    Bug("begun-offline-then-the-phone", "sends no `started_ago_ms`",
        '"started_ago_ms": started_ago_ms', '"started_ago_ms": None', "never reaches the nodes"),
    Bug("killed-then-online", "keeps its queue only in memory",
        'saved.get("timelines", [])', "[]", "starts before the part"),
    Bug("killed-then-offline", "knows no position without a node",
        'saved.get("positions", {})', "{}", "where the app was killed"),
    Bug("end-and-rewind-offline", "keeps only the latest sample",
        "_continues(sample, samples[-1])", "True", "no check mark"),
    Bug("stop-at-zero-offline", "lets any sample replace a `playing` one",
        "_continues(sample, samples[-1])", 'samples[-1]["event"] == "playing"', "offline is lost"),
    Bug("reopen-after-zero-offline", "remembers the position of a `stopped` at 0",
        " and is_far_enough)", ")", "where the viewer closed it"),
    Bug("watch-again-offline", "remembers the position of the `stopped` after an end",
        "elif is_activity and ", "elif ", "its last second"),
    Bug("clock-a-year-behind", "compares the device's date with the true one",
        "self._wall_ms() - wall_start_ms", "round(time.time() * 1_000) - wall_start_ms",
        "where the phone stopped"),
    Bug("clock-is-set", "measures `elapsed_ms` with the wall clock",
        "self._timeline.elapsed_ms\n        elif",
        "max(0, self._playmark._wall_ms() - self._timeline.wall_start_ms)\n        elif", "after the change"),
    Bug("long-outage", "retries every 20 ms",
        "else self._nodes.next_retry_ms()", "else 20", "keep the nodes from coming back"),
    Bug("credential-hangs", "waits for the credential for ever",
        ".result(CREDENTIAL_TIMEOUT_S)", ".result()", "keeps playing from the beginning"),
    Bug("rare-reports", "takes each step over 5 s for a jump",
        "max(STEP_MAX_MS, RATE_MAX * gap_ms)", "5_000", "Nothing that the viewer watches"),
    Bug("nodes-hang-at-the-start", "waits until all nodes have failed",
        "may_play.wait(WAIT_MAX_S)", "may_play.wait(2 * TIMEOUT_S)", "a frozen screen"),
    Bug("nodes-hang-after-a-pause", "limits only the wait at the start",
        "may_play.wait(WAIT_MAX_S)", "may_play.wait(2 * TIMEOUT_S if self._seq else WAIT_MAX_S)", "a frozen screen"),
    Bug("slow-start", "ignores a late answer",
        "may_play.wait(WAIT_MAX_S)", "may_play.wait(WAIT_MAX_S) or self._keep_position()", "from the beginning"),
    Bug("slow-after-a-pause", "ignores a late answer after a pause",
        "may_play.wait(WAIT_MAX_S)", "may_play.wait(WAIT_MAX_S) or (self._seq and self._keep_position())",
        "repeats what the viewer has seen"),
    Bug("seek-before-the-answer", "moves the film after the viewer's seek",
        'in ("seeked", "restarted", "ended")', '== "ended"', "jumps away"),
    Bug("outage-at-the-start", "sends `deliberate` only if it is true",
        *NO_GLANCES, "place is lost in the outage"),
    Bug("first-play-after-the-phone", "asks again only after a pause",
        IS_NEWS, f"{IS_NEWS} and (self._seq > 0 or not self._version)", "repeats what the viewer has seen"),
    Bug("live-stream", "reports a live stream as a film",
        "            self._live = live\n", "            live = False\n", "still in progress"),
    Bug("recording-of-a-broadcast", "seeks to a stored date",
        "if position_ms > DATE_MIN_MS", "if False", "where the viewer left the broadcast"),
    Bug("stream-breaks-off", "reports the length of a stream that has broken off",
        "and duration_ms < self._reached_ms - DRIFT_MAX_MS:", ":", "saw less than half"),
    Bug("skip-to-the-next-episode", "sends no mark when the viewer skips",
        'mark = {"watched": True,', 'return\n            mark = {"watched": True,', "has no check mark"),
    Bug("mark-offline", "keeps its commands only in memory",
        '"successor": None}', '"successor": None, "commands": []}', "The mark is lost"),
    Bug("dismiss-and-undo", "cannot undo a dismissal",
        '{"dismissed": dismissed}', '{"dismissed": True}', "does not return to the row"),
    Bug("page-of-a-show", "sends no `series` with a mark",
        '{"watched": watched, "series": series,', '{"watched": watched,', "lacks the next episode"),
    Bug("list-of-shows", "reads only the first page",
        'if not reply.body.get("cursor"):', "if True:", "finished long ago"),
    Bug("token-is-renewed", "ignores a renewed token",
        'if result.get("token") or status == 410:', "if status == 410:", "wrong event times"),
    Bug("token-beside-an-error", "ignores a renewed token beside a 401",
        'if result.get("token") or', 'if (result.get("token") and status != 401) or', "wrong event times"),
    Bug("killed-after-a-seek", "writes its file only every few seconds, also after a seek",
        "self._store.save_changes()\n                self._send_soon()", "self._send_soon()", "seek is lost"),
    Bug("reopen-offline", "does not remember the position of a node",
        "learn(self._content, point,", "learn('', point,", "knows is stale"),
    Bug("start-over-offline", "remembers no position after a restart",
        'is_far_enough = sample["deliberate"] or ', "is_far_enough = ", "viewer started over"),
    Bug("one-card-a-show", "does not group the row by series",
        '"continue-watching"', '"continue-watching?group=none"', "just the latest episode"),
    Bug("closed-during-an-outage", "sends `deliberate` only if it is true",
        *NO_GLANCES, "replaced the viewer's place"),
    Bug("credential-refused", "drops its samples if a node refuses the credential",
        "FINAL_STATUSES = (410,", "FINAL_STATUSES = (401, 403, 410,", "meanwhile is lost"),
    Bug("marks-are-forbidden", "repeats a command after 403",
        ", (403,))", ")", "keeps all films from resuming"),
    Bug("nearest-node", "keeps the order of its list",
        "if probe.result().status == 200:", "if False:", "kept using the distant node"),
    Bug("falls-back-after-a-seek", "keeps `deliberate` for the whole session",
        "elif step_ms < -DRIFT_MAX_MS:", "elif False:", "replaced the viewer's place"),
    Bug("reopen-after-a-fall-offline", "remembers a position that does not count",
        "COUNTS_FROM_MS = 90_000", "COUNTS_FROM_MS = 1_000", "replaced the viewer's place"),
    Bug("reopen-during-an-outage", "remembers only the positions of nodes",
        "elif is_activity and (_counts(sample) or carries_on):", "elif False:", "where the viewer closed it"),
    Bug("killed-during-an-outage", "sends `deliberate` only if it is true",
        *NO_GLANCES, "replaced the viewer's place"),
    Bug("erased-during-a-pause", "starts over if an answer has no position",
        "home_ms=self._position_ms", "home_ms=0", "jumps when the viewer presses play"),
    Bug("opened-twice-during-an-outage", "asks before it sends the samples of the earlier load",
        "self._send_queue()  # without it", "questions or self._send_queue()  # without it",
        "its own older position"),

    Bug("fallback-hangs", "asks a region that hangs for each title",
        "if monotonic_ms() < self.due_ms:", "if False:", "keep a region from recovering"),
    Bug("fallback-fails-at-first", "asks each region once",
        "if not attempts[region].result()]", "if False]", "watched in the other region"),
    Bug("fallback-after-closing", "asks on after the player has closed",
        '._event == "stopped":', '._event == "never":', "a scene the viewer already left"),
    Bug("fallback-keeps-failing", "asks a failing region every second",
        "_backoff_ms(self.failures))", "0)", "keep a region from recovering"),
    Bug("fallback-too-many-requests", "ignores a region's `Retry-After`",
        "max(reply.retry_after_ms, _backoff_ms(", "max(0, _backoff_ms(", "ignored `Retry-After`"),
    Bug("fallback-then-the-heal", "keeps the token of its own node",
        "        # Only this answer's token",
        "        timeline = self._timeline.successor or self._timeline if question.is_answered else timeline\n"
        "        # Only this answer's token",
        "After the partition heals"),
    Bug("fallback-latest-position", "prefers the furthest position",
        LATEST, f'key=lambda reply: {POINT}.get("position_ms", 0)', "watched in the other region"),
    Bug("fallback-film-does-not-wait", "holds the film while it asks other regions",
        "        may_play.wait(WAIT_MAX_S)", "        time.sleep(TIMEOUT_S)", "starts late"),
    Bug("fallback-after-a-seek", "lets another region overrule the viewer's seek",
        " and question.is_open and not is_own", " and not is_own", "jumps away"),
    Bug("fallback-after-a-pause", "asks other regions only when a title opens",
        'if "unreachable" in reply.body:', 'if "unreachable" in reply.body and question.seq == 0:',
        "watched in the other region"),
    Bug("fallback-named-regions", "asks all regions of the app",
        "each.name in named if each.name", "True if each.name", "did not list"),
    Bug("fallback-to-other-servers", "asks no other server without `regions`",
        "named or [_Region(url) for url in servers]", "named", "watched in the other region"),
    Bug("no-fallback-without-a-partition", "always asks the other regions",
        'if "unreachable" in reply.body:', 'if reply.body.setdefault("unreachable", [{"region": "us"}]):',
        "did not list"),
    Bug("fallback-later-mark", "never moves the film to 0",
        "if not is_news:", "if not target_ms or not is_news:", "resumes partway through"),
    Bug("fallback-failed-start", "prefers the latest activity",
        "        answer = reply.body\n",
        f'        answer = reply.body | {{"version": str({POINT}.get("time_ms", 0))}}\n', "A failed start"),
    Bug("fallback-erased-title", "acts on each region's answer as it arrives",
        "_in_background(region.ask, title, first.bearer) for region in silent}",
        "_in_background(region.ask, title, first.bearer) for region in silent}\n"
        "            for done in as_completed(attempts.values()):\n"
        "                done.result() and question.session._handle_answer(question, done.result())",
        "has erased"),
    Bug("fallback-erased-series", "names no series in its request",
        '        title["series"] = session._details["series"]\n', "", "has erased"),
    Bug("fallback-erased-history", "skips an answer without a position",
        "if (reply := attempt.result())]", f'if (reply := attempt.result()) and {POINT}.get("position_ms")]',
        "has erased"),
    Bug("fallback-erased-profile", "prefers any position to none",
        "> self._version", "> self._version * bool(question.place_ms)", "has erased"),
    Bug("fallback-closed-account", "goes on after a 410",
        "if any(reply.status == 410 for reply in replies):",
        "if not (replies := [reply for reply in replies if reply.status != 410]):", "a closed account"),

    Bug("resume", "crashes at its first response",
        "move_ms = self._ask(home_ms=0)", "move_ms = self._ask(home_ms=0)[0]",
        "crashed: it exited with status 1 at `load"),
    Bug("resume", "crashes in the background",
        "            done = []", "            __import__('os')._exit(3)", "crashed: it exited with status 3"),
    Bug("resume", "hangs",
        "self._live = live", "threading.Event().wait()", "hung: it did not answer `playing"),
    Bug("resume", "answers in seconds",
        "is None else move_ms", "is None else move_ms / 1_000", "instead of whole milliseconds"),
]
# fmt: on


def main():
    check_coverage()
    check_serial()
    bugs = [bug for bug in BUGS if bug.test in sys.argv[1:]] or BUGS
    with Cluster(os.environ["PLAYMARK_BIN"]) as cluster:
        for patience_s in PATIENCES_S:
            bugs = find_missed(cluster, bugs, patience_s)
            if not bugs:
                print("\nthe suite has found all planted bugs")
                return
    sys.exit(f"the suite has missed {len(bugs)} planted bugs")


def check_coverage():
    """Each test has a planted bug and a section in the guide."""
    guide = (ROOT / GUIDE).read_text(encoding="utf-8").splitlines()
    sections = {line.lstrip("# ").lower().replace(" ", "-") for line in guide if line.startswith("##")}
    for test in TESTS.values():
        assert any(bug.test == test.name for bug in BUGS), f"{test.name} has no planted bug"
        assert test.section in sections, f"{GUIDE} has no section {test.section}"


def check_serial():
    """With `--serial`, the suite works with a device that runs only one app. A lock stands in for that device."""
    with tempfile.NamedTemporaryFile() as lock:
        adapter = ["env", f"PYTHONPATH={ROOT / 'src/clients/python'}", sys.executable, HERE / "adapters/adapter.py"]
        options = ["--serial", "--replays", "5", "--test", "stop-in-the-credits", "--test", "watch-again"]
        suite = [sys.executable, ROOT / "src/clients/conformance/run", *options]
        subprocess.run([*suite, "flock", "--nonblock", "--no-fork", lock.name, *adapter], check=True)


def find_missed(cluster, bugs, patience_s):
    casts = [(TESTS[bug.test], plant(bug, cluster.new_folder())) for bug in bugs]
    missed = []
    for index, outcome in perform_all(cluster, casts, patience_s):
        bug = bugs[index]
        message = f"{outcome.failure.noticed} ({outcome.failure})" if outcome.failure else "the test passes"
        is_found = bug.message in message
        print(f"{'found ' if is_found else 'MISSED'}  {bug.test}: the client {bug.mistake}")
        print(f"        {message}", flush=True)
        if not is_found:
            missed.append(bug)
    return sorted(missed, key=BUGS.index)


def plant(bug, folder):
    """Writes the client with the bug into the folder. Returns the command that starts it."""
    assert CLIENT.count(bug.old) == 1, f"the client must contain this exactly once: {bug.old}"
    (folder / "playmark.py").write_text(CLIENT.replace(bug.old, bug.new), encoding="utf-8")
    return ["env", f"PYTHONPATH={folder}", sys.executable, str(HERE / "adapters/adapter.py")]


if __name__ == "__main__":
    main()
