"""Tests the kit: each story must fail for a client with its planted bug, and name what the viewer notices.

A bug replaces one piece of text in src/clients/python/playmark.py. Clients that crash, hang or answer
nonsense must fail with a message that says so.
"""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "src/clients/conformance"))

from nodes import Cluster
from stage import GUIDE, perform_all
from stories import STORIES

CLIENT = (ROOT / "src/clients/python/playmark.py").read_text(encoding="utf-8")

# Most of these stories fail by waiting, so the patience is short. On a busy machine, a story may then fail
# at an earlier step, or a client may be too slow to send too much. Such a story is played again.
PATIENCES_S = (10, 20, 40, 80, 160)


@dataclass
class Bug:
    story: str
    mistake: str
    old: str
    new: str
    message: str  # a part of what the kit must print


# fmt: off
BUGS = [
    Bug("token-expires", "drops a sample whose token has expired",
        "timeline.token = None\n                    continue", "timeline.token = None", "on the flight is lost"),
    Bug("resume", "sends no credential",
        "        if needs_credential:", "        if False:", "does not start where she stopped"),
    Bug("watch-again", "starts at `position_ms`",
        'point.get("resume_position_ms", 0)', 'point.get("position_ms", 0)', "its last second"),
    Bug("rewind", "sends `deliberate` only with the seek",
        '"deliberate": self._deliberate', '"deliberate": is_choice', "after going back"),
    Bug("start-over", "sends no `deliberate` after a restart",
        'event in ("seeked", "restarted")', 'event == "seeked"', "after starting over"),
    Bug("opened-by-mistake", "sends the position as `played_ms`",
        '"played_ms": self._played_ms', '"played_ms": position_ms', "wrong scene"),
    Bug("stop-in-the-credits", "sends no `duration_ms`",
        '"duration_ms": duration_ms', '"duration_ms": None', "no check mark"),
    Bug("unknown-length", "sends the position for an unknown length",
        '"duration_ms": duration_ms', '"duration_ms": duration_ms or position_ms', "has a check mark"),
    Bug("paused-television-closes", "gives each sample a new time",
        "        if is_activity:", "        if True:", "jumps back"),
    Bug("play-after-the-phone", "asks no node after a pause",
        'reply = self._playmark._read(path, "resume_position_ms")', "reply = None", "repeats what she has seen"),
    Bug("hardly-begun", "asks after a pause only if it has stored a position",
        'if not reply or reply.body["position_ms"] is None:', "if self._played_ms < 3_000:",
        "repeats what she has seen"),
    Bug("pause-alone", "seeks to the resume point of any other session",
        " or point == self._known_point", "", "jumps when she presses play"),
    Bug("busy-nodes", "ignores the interval",
        "self._flushed_ms + self._nodes.interval_ms - now_ms", "0", "overload the nodes"),
    Bug("steady-interval", "waits a second longer than the interval",
        "self._nodes.interval_ms - now_ms", "self._nodes.interval_ms + 1_000 - now_ms", "further behind"),
    Bug("one-heartbeat-a-request", "sends all samples",
        "if samples and _continues(sample, samples[-1]):", "if False:", "of which the node keeps one"),
    Bug("one-heartbeat-a-request", "sends a list of one",
        "items[0] if len(items) == 1 else items", "items", "each response has a body"),
    Bug("one-heartbeat-a-request", "takes no 204 for an acknowledgement",
        "status in (200, 201, 204)", "status in (200, 201)", "repeats a heartbeat"),
    Bug("watch-at-busy-nodes", "sends only the latest step as `played_ms`",
        "self._played_ms += step_ms", "self._played_ms = step_ms", "learn nothing while the film plays"),
    Bug("events-are-kept", "lets `playing` replace any sample",
        'previous["event"] == sample["event"] == "playing"', 'sample["event"] == "playing"', "a check mark is lost"),
    Bug("two-titles-offline", "lets `playing` replace that of another session",
        "        samples = timeline.samples\n",
        "        samples = timeline.samples\n"
        '        self.timelines = [each for each in self.timelines if each.samples[-1]["event"] != "playing"]\n',
        "of the first title is lost"),
    Bug("player-falls-back", "lets a lower position replace a sample",
        ' and sample["position_ms"] >= previous["position_ms"]', "", "offline is lost"),
    Bug("drag-the-slider", "sends each seek",
        "now_ms - self._seeked_ms < DRAG_GAP_MS", "False", "requests for 60 seeks"),
    Bug("drag-the-slider", "waits 2 s after a drag",
        "DRAG_GAP_MS = 400", "DRAG_GAP_MS = 2_000", "learns late of the seek"),
    Bug("few-writes", "saves each sample",
        "SAVE_INTERVAL_MS = 5_000", "SAVE_INTERVAL_MS = 0", "wears out"),
    Bug("pause-at-busy-nodes", "lets a pause wait for the interval",
        'if sample["event"] == "playing":', 'if sample["event"] != "seeked":', "does not know of the pause"),
    Bug("home-screen", "looks for the titles in `items`",
        '?group=series", "titles")', '?group=series", "items")', "does not offer what she has begun"),
    Bug("next-episode", "sends no `next`",
        '"next": next', '"next": None', "does not offer the next episode"),
    Bug("node-hangs", "has no timeout",
        "timeout=TIMEOUT_S", "timeout=None", "the other node is healthy"),
    Bug("gateway-forbids", "drops samples after any 4xx",
        "is_from_node and (status in (410, 413, 422) or", "(400 <= status < 500 or", "the other node is healthy"),
    Bug("login-page", "takes any 200 for an acknowledgement",
        "answer = json.load(response)",
        'answer = json.load(response) if "json" in response.headers["Content-Type"] else {"results": [{}] * 16}',
        "in the hotel is lost"),
    Bug("empty-login-page", "takes any 204 for an acknowledgement",
        ' and "Playmark-Durability" in response.headers', "", "in the hotel is lost"),
    Bug("too-many-requests", "ignores `Retry-After`",
        "if response.status == 429:", "if False:", "more requests during the 5 s"),
    Bug("late-request", "sends no `elapsed_ms`",
        'delivery = {"token"', 'delivery = {"elapsed_ms": None, "token"', "a scene that she has left"),
    Bug("single-heartbeat-refused", "looks for a 401 only in `results`",
        "status in (401, 403) and not needs_credential", "False", "never learns of the seek"),
    Bug("erased-while-playing", "keeps its token after 410",
        'if "token" in result or status == 410:', 'if "token" in result:', "after erasing"),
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
        "if samples and _continues(sample, samples[-1]):", "if samples:", "no check mark"),
    Bug("stop-at-zero-offline", "lets any sample replace a `playing` one",
        "_continues(sample, samples[-1])", 'samples[-1]["event"] == "playing"', "offline is lost"),
    Bug("reopen-after-zero-offline", "remembers the position of a `stopped` at 0",
        ' and sample["position_ms"] >= POSITION_MIN_MS', "", "where she closed it"),
    Bug("watch-again-offline", "remembers the position of the `stopped` after an end",
        "elif is_activity and ", "elif ", "its last second"),
    Bug("clock-a-year-behind", "compares the device's date with the true one",
        "self._wall_ms() - timeline.wall_start_ms", "round(time.time() * 1_000) - timeline.wall_start_ms",
        "where her phone stopped"),
    Bug("clock-is-set", "measures `elapsed_ms` with the wall clock",
        "self._elapsed_ms = self._timeline.elapsed_ms",
        "self._elapsed_ms = max(0, self._playmark._wall_ms() - self._timeline.wall_start_ms)", "after the change"),

    Bug("resume", "crashes at its first response",
        "opened = reply.body", "opened = reply.body[0]", "has crashed: it exited with status 1 at `load"),
    Bug("resume", "crashes in the background",
        "            done = []", "            __import__('os')._exit(3)", "has crashed: it exited with status 3"),
    Bug("resume", "hangs",
        "        self._seq += 1", "        threading.Event().wait()", "hangs: it has not answered `playing"),
    Bug("resume", "answers in seconds",
        "positions.get(self._content, 0)", "positions.get(self._content, 0) / 1_000", "instead of whole milliseconds"),
]
# fmt: on


def main():
    check_coverage()
    bugs = BUGS
    with Cluster(os.environ["PLAYMARK_BIN"]) as cluster:
        for patience_s in PATIENCES_S:
            bugs = find_missed(cluster, bugs, patience_s)
            if not bugs:
                print(f"\nthe kit has found all {len(BUGS)} planted bugs")
                return
    sys.exit(f"the kit has missed {len(bugs)} planted bugs")


def check_coverage():
    """Each story has a bug, a section of the guide, and a row in the page of the kit."""
    guide = (ROOT / GUIDE).read_text(encoding="utf-8").splitlines()
    sections = {line[3:].lower().replace(" ", "-") for line in guide if line.startswith("## ")}
    page = (ROOT / "docs/guides/conformance.md").read_text(encoding="utf-8")
    _, adapter = (HERE / "adapters/adapter.py").read_text(encoding="utf-8").split("\n\n", 1)
    assert adapter in page, "conformance.md shows another adapter than adapters/adapter.py"
    for story in STORIES.values():
        assert any(bug.story == story.name for bug in BUGS), f"{story.name} has no planted bug"
        assert story.section in sections, f"{GUIDE} has no section {story.section}"
        assert f"`{story.name}`" in page, f"conformance.md does not list {story.name}"


def find_missed(cluster, bugs, patience_s):
    casts = [(STORIES[bug.story], plant(bug, cluster.new_folder())) for bug in bugs]
    missed = []
    for index, outcome in perform_all(cluster, casts, patience_s):
        bug = bugs[index]
        message = f"{outcome.failure.noticed} ({outcome.failure})" if outcome.failure else "the story passes"
        is_found = bug.message in message
        print(f"{'found ' if is_found else 'MISSED'}  {bug.story}: the client {bug.mistake}")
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
