"""What tests act with: the client as a television, a phone that the suite plays, and the network.

Each test has its own profile, proxies and client, so all run at the same time. A test never
expects something after a fixed time. It waits for a condition, and fails if the patience runs out.
"""

import json
import os
import queue
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from urllib.parse import quote

import network
from nodes import STALL_S, exchange, note_stall, stalls

GUIDE = "docs/guides/players.md"
# The parts of a client, and their sections in `GUIDE`.
PARTS = {
    "core": ("asking-for-the-resume-point", "samples", "sending", "tokens", "sleep", "retries"),
    "offline": ("offline-use", "forgetting"),
    "regions": ("other-regions",),
    "marks": (
        "continue-watching",
        "episodes-and-short-titles",
        "audio-and-subtitles",
        "downloads",
        "marks-and-dismissals",
    ),
    "live": ("live-streams",),
    "traffic": ("less-traffic",),
    "cells": ("cells",),
}
ADAPTER_GUIDE = "docs/guides/conformance.md#writing-an-adapter"

PATIENCE_S = 30
# A test ends within this time and the patience, whatever the client does.
TEST_S = 80
# Between the starts of two tests. Forty clients that start at once would starve each other.
STAGGER_S = 0.4
TICK_MS = 500
# The longest that a film may wait for a node.
WAIT_S = 2
# A viewing counts after 3 s of playing.
WHILE_S = 5
# A sleeping device sleeps this long before the phone plays. Clients must notice a gap of 10 s.
SLEEP_S = 15

# The slash and the accent must be encoded in a path.
FILM = "films/métropolis"
FILM_MS = 6_000_000

# A client may need seconds of a processor to start. More starts at a time would starve the running tests.
starts = threading.Semaphore(os.cpu_count() or 1)


@dataclass
class Test:
    name: str
    summary: str
    section: str  # of the guide
    play: Callable
    stage: type | None = None  # a subclass of `Stage`, if the test needs one

    @property
    def part(self):
        return next(part for part, sections in PARTS.items() if self.section in sections)


class Failure(Exception):
    """The test has failed. The message is the cause, and `noticed` is what the viewer would see."""

    page = None  # the help page, if it is not the test's section

    def __init__(self, noticed, cause):
        super().__init__(cause)
        self.noticed = noticed


class ClientFailure(Failure):
    """The client has crashed, hangs, or does not speak the suite's protocol."""

    page = ADAPTER_GUIDE


@dataclass
class Outcome:
    test: Test
    failure: Failure | None
    log: list[str]
    was_stalled: bool = False  # whether the machine was so busy that a correct client could have failed


def perform_all(cluster, casts, patience_s):
    """Runs each test with its command. Yields the index of each and its outcome, as they end."""
    # All stages first: some start further nodes, which a machine full of starting clients would starve.
    stages = [(test.stage or Stage)(cluster, command, patience_s) for test, command in casts]
    indexes = {}
    with ThreadPoolExecutor(len(casts)) as pool:
        try:
            for index, (test, _) in enumerate(casts):
                delay_s = index * STAGGER_S
                stages[index].deadline = time.monotonic() + delay_s + TEST_S + patience_s
                indexes[pool.submit(stages[index].perform, test, delay_s)] = index
            for performance in as_completed(indexes):
                yield indexes[performance], performance.result()
        finally:
            for stage in stages:  # after Ctrl-C, the tests end at their next step
                stage.deadline = 0


class Stage:
    def __init__(self, cluster, command, patience_s):
        self.deadline = 0  # by the monotonic clock, once the test is planned
        self._cluster = cluster
        self._patience_s = patience_s
        self._began = time.monotonic()
        self._log = []
        self.network = network.Network(cluster.addresses, self.log)
        self.folder = cluster.new_folder()
        self.tv = Television(self, command)
        self.sign_in(self.folder.name)

    def sign_in(self, profile):
        """Restarts the app with a profile, which the phone uses too. The device keeps its files."""
        self.tv.kill()
        self.profile = profile
        credential = self._cluster.credential(profile, "play read write")
        self.tv.arguments = [",".join(self.server_urls()), profile, credential, str(self.folder)]

    def server_urls(self):
        return self.network.urls

    def begin(self):
        """Runs before the test."""

    def perform(self, test, delay_s):
        try:
            self.pass_time(delay_s)
            self.begin()
            test.play(self, self.tv)
            self.tv.send("online")  # a client that has crashed meanwhile fails too
            return Outcome(test, None, self._log)
        except Failure as failure:
            was_stalled = self.tv.was_starved or any(stall > self._began for stall in stalls)
            return Outcome(test, failure, list(self._log), was_stalled)
        finally:
            self.tv.kill()
            self.network.close()

    def log(self, text):
        self._log.append(f"{time.monotonic() - self._began:5.1f} s  {text}")

    def pass_time(self, seconds):
        """Lets time pass in the viewer's life."""
        end = time.monotonic() + max(0, seconds)
        while (left := end - time.monotonic()) > 0:
            if time.monotonic() > self.deadline:
                raise ClientFailure("The app is very slow.", "the client exceeded the test's time limit")
            time.sleep(min(left, 0.5))
        note_stall(end)

    def waiting_time(self):
        """The longest that the next wait may take, in seconds."""
        return max(0, min(self._patience_s, self.deadline - time.monotonic()))

    def wait_until(self, condition, seconds=None):
        """Returns whether the condition became true in time."""
        end = time.monotonic() + (seconds or self.waiting_time())
        while not condition():
            self.tv.check_alive()
            if time.monotonic() > min(end, self.deadline):
                return False
            time.sleep(0.25)
        return True

    def go_offline(self):
        self.log("the device goes offline")
        self.network.set_all(network.offline)

    def go_online(self):
        self.log("the network is healthy")
        self.network.set_all(network.healthy)
        if self.tv.is_running:
            self.tv.send("online")

    def let_it_try(self):
        """Gives the client the chance to send its `stopped` into a fault. It need not."""
        self.wait_until(lambda: any(b'"stopped"' in each.body for each in self.network.requests), seconds=10)

    def file_versions(self):
        """When each file of the client was last written."""
        versions = {}
        for file in self.folder.rglob("*"):
            with suppress(FileNotFoundError):  # a draft that the client has just renamed
                versions[file] = file.stat().st_mtime_ns
        return versions

    def phone_stops_at(self, position_s, content=FILM, event="stopped", **fields):
        """Another device of the viewer plays the title, and both nodes learn of it."""
        self.phone_plays_offline(position_s, content, event, **fields)()

    def phone_plays_offline(self, position_s, content=FILM, event="stopped", **fields):
        """Like `phone_stops_at`, but the nodes learn of it only when the returned function is called."""
        self.log(f"the phone plays {content} to {position_s} s")
        title = {"profile": self.profile, "content": content, "device": "phone"}
        opened = self._ask("POST", "/v1/sessions", title)
        sample = {"seq": 1, "elapsed_ms": 0, "event": event, "position_ms": position_s * 1_000}
        sample |= {"token": opened["token"], "duration_ms": FILM_MS, "played_ms": 60_000} | fields

        def upload():
            self._ask("POST", "/v1/heartbeats", [sample])
            self.expect_arrival("The phone's position is lost.", position_s * 1_000, content)

        return upload

    def import_rows(self, rows):
        """Gives the profile a history, dated now, and waits until both nodes have it."""
        self.log(f"the service imports {len(rows)} titles")
        common = {"profile": self.profile, "time_ms": round(time.time() * 1_000)}
        self._ask("POST", "/v1/import", "\n".join(json.dumps(common | row) for row in rows))
        self.expect_field("The imported history is lost.", "time_ms", common["time_ms"], rows[-1]["content"])

    def phone_erases(self):
        self.ask("DELETE", f"/titles/{quote(FILM, safe='')}")

    def ask(self, method, resource, body=None, node=None):
        """Sends a request about the profile. `resource` is the rest of its path."""
        if method != "GET":
            self.log(f"the phone sends {method} {resource or 'for the profile'}")
        return self._ask(method, f"/v1/profiles/{self.profile}{resource}", body, node)

    def points(self, content=FILM):
        """The title's resume point at each node."""
        path = f"/v1/profiles/{self.profile}/resume-points/{quote(content, safe='')}"
        return [self._ask("GET", path, node=node) for node in self._cluster.addresses]

    def expect_position(self, noticed, position_ms, up_to_ms=None, content=FILM):
        """Waits until both nodes have this position, or one in this range."""
        allowed = range(position_ms, (up_to_ms or position_ms) + 1)
        if self.wait_until(lambda: all(point["position_ms"] in allowed for point in self.points(content))):
            return
        found = self.points(content)[0]["position_ms"]
        expected = show(position_ms) + (f" to {show(up_to_ms)}" if up_to_ms else "")
        raise Failure(noticed, f"the nodes stored {show(found)} instead of {expected}")

    def expect_arrival(self, noticed, position_ms, content=FILM):
        """Waits until both nodes have a session at this position, whether it wins or not."""

        def has_session(point):
            return any(each["position_ms"] == position_ms for each in [point, *point["alternatives"]])

        if not self.wait_until(lambda: all(map(has_session, self.points(content)))):
            raise Failure(noticed, f"the nodes have no session at {show(position_ms)}")

    def expect_watched(self, noticed, content=FILM):
        if not self.wait_until(lambda: all(point["watched"] for point in self.points(content))):
            found = self.points(content)[0]["position_ms"]
            raise Failure(noticed, f"the title is not watched, and the nodes stored {show(found)}")

    def expect_field(self, noticed, name, value, content=FILM):
        """Waits until the title's resume point has this value at both nodes."""
        if not self.wait_until(lambda: all(point.get(name) == value for point in self.points(content))):
            found = self.points(content)[0].get(name)
            raise Failure(noticed, f"the nodes report `{name}` as {found} instead of {value}")

    def wait_for_queue(self):
        """Waits until the client has sent what it had, so that a test can check that nothing has changed.

        The viewer plays a trailer. When its position has arrived, so have the earlier ones.
        """
        self.tv.load("trailer")
        self.tv.seek(200)
        self.tv.play(WHILE_S)  # playing makes the seek count even without `deliberate`
        self.tv.stop()
        self.expect_position("What the viewer plays next is not remembered.", self.tv.position_ms, content="trailer")

    def _ask(self, method, path, body=None, node=None):
        credential = self._cluster.credential(self.profile, "play read write", profiles=["*"])
        is_lines = isinstance(body, str)
        content_type = "application/x-ndjson" if is_lines else "application/json"
        headers = {"Authorization": f"Bearer {credential}", "Content-Type": content_type}
        data = body if is_lines else body and json.dumps(body)
        while True:
            status, _, answer = exchange(node or self._cluster.addresses[0], method, path, headers, data)
            if status < 300:
                return json.loads(answer) if answer else None
            # A busy node asks for a retry, and so does one whose limit the client has used up.
            if status not in (408, 429, 503):
                raise RuntimeError(f"a node answered the suite's {method} {path} with {status} {answer}")
            self.pass_time(0.25)


class Television:
    """The client in its adapter's process, and the playhead of its imaginary player."""

    def __init__(self, stage, command):
        self._stage = stage
        self._command = command
        self._process = None
        self._answers = None
        self._readers = []
        self._clock_offset_ms = 0
        self._has_waited = False  # whether the client may have started the film without a node's answer
        self.was_starved = False  # whether that has happened although the network was healthy
        self.arguments = []  # of the adapter, before the clock's offset
        self.more_arguments = []  # after it
        self.moves = []  # the positions to which the client has moved the film while it played
        self.position_ms = 0

    @property
    def is_running(self):
        return self._process is not None

    def load(self, content=FILM, duration_ms=FILM_MS, episode=()):
        """Opens a title. The player starts where the client says."""
        answer = self._ask_position("load", content, duration_ms, *episode)
        self.position_ms = self._parse_position("load", answer or "nothing")

    def play(self, seconds):
        """Plays in real time, because nodes compare the client's clock with theirs."""
        self.report("playing", self.position_ms)
        for _ in range(round(seconds * 1_000 / TICK_MS)):
            self._stage.pass_time(TICK_MS / 1_000)
            self.report("playing", self.position_ms + TICK_MS)

    def seek(self, position_s):
        self.report("seeked", position_s * 1_000)

    def pause(self):
        self.report("paused", self.position_ms)

    def unpause(self):
        if answer := self._ask_position("unpause"):
            self.position_ms = self._parse_position("unpause", answer)

    def stop(self):
        self.report("stopped", self.position_ms)

    def report(self, event, position_ms):
        self.position_ms = position_ms
        if answer := self.send(event, position_ms):
            self.position_ms = self._parse_position(event, answer)
            self.moves.append(self.position_ms)

    def set_clock(self, offset_ms):
        self._clock_offset_ms = offset_ms
        if self.is_running:
            self.send("clock", offset_ms)

    @contextmanager
    def asleep(self, clock_stops=False):
        """Suspends the app without warning, as closing a laptop does. The block runs just before it wakes."""
        self._stage.pass_time(TICK_MS / 1_000)
        if clock_stops:
            self.send("clock-stops")
        self._stage.log("the device sleeps")
        os.killpg(self._process.pid, signal.SIGSTOP)
        self._stage.pass_time(SLEEP_S)
        yield
        self._stage.log("the device wakes")
        os.killpg(self._process.pid, signal.SIGCONT)
        if clock_stops:
            self.send("clock-runs")

    def expect_at(self, noticed, position_ms, up_to_ms=None):
        allowed = range(position_ms, (up_to_ms or position_ms) + 1)

        def has_arrived():
            self.report("playing", self.position_ms)
            return self.position_ms in allowed

        # On a busy machine, the node's answer can be late. It then still moves the film.
        if self.position_ms not in allowed and not (self._has_waited and self._stage.wait_until(has_arrived)):
            expected = show(position_ms) + (f" to {show(up_to_ms)}" if up_to_ms else "")
            raise Failure(noticed, f"the player is at {show(self.position_ms)} instead of {expected}")

    def expect_move(self, noticed, position_ms):
        """Plays on until the client has moved the film to this position, unless it has started there."""

        def has_moved():
            if self.position_ms != position_ms and position_ms not in self.moves:
                self.report("playing", self.position_ms + TICK_MS // 2)
            return self.position_ms == position_ms or position_ms in self.moves

        if not self._stage.wait_until(has_moved):
            cause = f"the player is at {show(self.position_ms)} and never moved to {show(position_ms)}"
            raise Failure(noticed, cause)

    def expect_list(self, noticed, contents, command=("list",)):
        found = []

        # A node may lack for a moment what the client has sent to the other.
        def is_listed():
            found[:] = self.send(*command).split()
            return found == contents

        if not self._stage.wait_until(is_listed):
            raise Failure(noticed, f"the client listed {found} instead of {contents}")

    def send(self, *words):
        """Sends a command, and returns the text after the `ok`. Starts the app if it does not run."""
        if not self.is_running:
            self._start_in_turn()
        line = " ".join(map(str, words))
        self._stage.log(f"> {line}")
        waiting_s = self._stage.waiting_time()
        try:
            self._process.stdin.write(f"{line}\n".encode())
            answer = self._answers.get(timeout=waiting_s)
        except BrokenPipeError:
            answer = None
        except queue.Empty:
            cause = f"the client hung: it did not answer `{line}` with `ok` within {waiting_s:.0f} s"
            raise ClientFailure("The app freezes.", cause) from None
        if answer is None:
            raise self._crash(f"at `{line}`")
        return answer

    def check_alive(self):
        if self.is_running and self._process.poll() is not None:
            raise self._crash("between two commands")

    def kill(self):
        """Ends the app without a warning, with all processes that its command has started."""
        if not self.is_running:
            return
        self._stage.log("the app is killed")
        try:
            os.killpg(self._process.pid, signal.SIGKILL)
        except (ProcessLookupError, PermissionError):
            pass  # the process has already exited
        self._process.wait()
        self._process.stdin.close()
        self._process = None

    def _ask_position(self, *words):
        if not self.is_running:
            self._start_in_turn()
        began = time.monotonic()
        answer = self.send(*words)
        seconds = time.monotonic() - began
        self._has_waited = seconds > STALL_S
        is_healthy = all(fault is network.healthy for fault in self._stage.network.faults.values())
        self.was_starved |= is_healthy and seconds >= WAIT_S
        return answer

    def _start_in_turn(self):
        queued = time.monotonic()
        with starts:
            if self._stage.deadline:  # after Ctrl-C, it stays 0
                self._stage.deadline += time.monotonic() - queued
            self._start()
            self.send("clock", self._clock_offset_ms)  # changes nothing, and shows that the app is ready

    def _start(self):
        self._process = subprocess.Popen(
            [*self._command, *self.arguments, str(self._clock_offset_ms), *self.more_arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            start_new_session=True,
        )
        self._answers = queue.Queue()
        self._readers = [
            threading.Thread(target=self._read, args=(self._process.stdout, self._answers), daemon=True),
            # Apart from the answers, so that a log line of another thread cannot split one.
            threading.Thread(target=self._read, args=(self._process.stderr, queue.Queue()), daemon=True),
        ]
        for reader in self._readers:
            reader.start()

    def _read(self, output, answers):
        with output:
            for line in output:
                text = line.decode(errors="replace").strip()
                word, _, answer = text.partition(" ")
                if text and text != "ok":
                    self._stage.log(f"< {text}")
                if word == "ok":
                    answers.put(answer)
        answers.put(None)

    def _crash(self, moment):
        try:
            how = f"exited with status {self._process.wait(timeout=2)}"
        except subprocess.TimeoutExpired:
            how = "closed its input or output"
        for reader in self._readers:  # the client's final output belongs in the log
            reader.join(timeout=1)
        return ClientFailure("The app crashes.", f"the client crashed: it {how} {moment}")

    def _parse_position(self, command, answer):
        if not answer.isdecimal():
            cause = f"the client answered `{command}` with {answer} instead of whole milliseconds"
            raise ClientFailure("The player does not know where to start.", cause)
        return int(answer)


def show(position_ms):
    return "no position" if position_ms is None else f"{position_ms / 1_000:g} s"
