"""Loads a node in a cgroup with titles of the largest size. See the script `run`."""

import base64
import http.client
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

BINARY, CGROUP, LARGE_TITLES = sys.argv[1], sys.argv[2], int(sys.argv[3])
# Titles with three sessions, each with the longest state.
MEDIUM_TITLES = 60_000
# Titles with eight of them, whose recovery after a crash must stay below this size.
CROWDED_TITLES = 30_000
RECOVERY_MB_MAX = 150
# The longest ids.
LARGE_PROFILE = "p" * 128
BODY_BYTES_MAX = 64 * 1024

# With a viewer's write limit, the large profile would take days to fill.
os.environ["PLAYMARK_LIMITS__SUBJECT_REQUESTS_PER_S"] = "0"


class Node:
    """A node in the cgroup. A thread samples its memory without files, which the kernel cannot reclaim."""

    def __init__(self, home):
        self.home = home
        self.peak_kb = 0
        self.start()
        threading.Thread(target=self.sample, daemon=True).start()

    def start(self):
        # The node reads its limit when it starts, so `with-node` is in the cgroup, too.
        enter = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', CGROUP]
        command = [*enter, "with-node", "--data-dir", self.home / "data"]
        with open(self.home / "log", "a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        line = self.process.stdout.readline() or sys.exit((self.home / "log").read_text())
        address, self.admin, self.pid = line.split()
        self.port = int(address.split(":")[1])

    def stop(self):
        """Closes the input of `with-node`, which then kills the node and prints the end of its log."""
        self.process.stdin.close()
        self.process.wait()

    def check(self):
        assert self.process.poll() is None, "the node has ended"

    def sample(self):
        while True:
            try:
                status = pathlib.Path(f"/proc/{self.pid}/status").read_text()
                self.peak_kb = max(self.peak_kb, int(status.split("RssAnon:")[1].split()[0]))
            except (OSError, IndexError):
                pass  # It is being restarted.
            time.sleep(0.02)

    def request(self, method, path, body=None):
        """Repeats a request while the node is overloaded, as clients do. Returns the body."""
        for _ in range(200):
            connection = http.client.HTTPConnection("127.0.0.1", self.port)
            try:
                connection.request(method, path, body)
                response = connection.getresponse()
                text = response.read()
                if response.status not in (429, 503):
                    assert response.status < 300, text
                    return text
            except ConnectionError:
                self.check()
            finally:
                connection.close()
            time.sleep(0.2)
        raise AssertionError(f"{method} {path} is never answered")

    def report(self, heartbeats):
        """Sends heartbeats in as few requests as possible."""
        batch, size = [], 0
        for heartbeat in [*map(json.dumps, heartbeats), None]:
            if heartbeat is None or size + len(heartbeat) > BODY_BYTES_MAX - 1024 or len(batch) == 512:
                results = self.request("POST", "/v1/heartbeats", "[" + ",".join(batch) + "]")
                assert b'"problem"' not in results, results[:500]
                batch, size = [], 0
            if heartbeat:
                batch.append(heartbeat)
                size += len(heartbeat) + 1

    def command(self, *arguments):
        subprocess.run([BINARY, *arguments, "--admin", self.admin], check=True, stdout=subprocess.DEVNULL)


def text(length):
    """Random, so that compression hides nothing."""
    return base64.urlsafe_b64encode(os.urandom(length)).decode()[:length]


def medium(number, session, position_ms):
    return {"profile": f"viewer {number}", "content": "film", "session": str(session), "position_ms": position_ms}


def large(number):
    return {"profile": LARGE_PROFILE, "content": f"{number:0256}"}


def fill_large(number):
    """Heartbeats that leave 256 ends, 8 clips, and 8 sessions with the longest state."""
    ended = {**large(number), "position_ms": 5_400_000, "duration_ms": 5_400_000, "event": "ended"}
    heartbeats = [{**ended, "session": f"end {end}"} for end in range(256)]
    longest = {**large(number), "device": "\U0001f4fa" * 64, "series": text(128), "next": text(256)}
    for session in range(8):
        heartbeats.append({**longest, "session": f"clip {session}", "position_ms": 99_000, "duration_ms": 300_000})
    for session in range(8):
        heartbeats.append({**longest, "session": str(session), "position_ms": 99_000, "state": text(1024)})
    return heartbeats


def in_parallel(work, items, threads=4):
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(work, items))


def chunks(count, size):
    return [range(first, min(first + size, count)) for first in range(0, count, size)]


def recover_crowded(node):
    """The journal has 30,000 small changes, but replaying them rewrites 250 MB of titles."""

    def crowded(number, session, position_ms):
        return {**medium(number, session, position_ms), "content": "crowded film"}

    def store(numbers):
        node.report({**crowded(n, session, 99_000), "state": text(1024)} for n in numbers for session in range(8))

    def pause(numbers):
        node.report({**crowded(n, 0, 120_000), "event": "paused"} for n in numbers)

    for work in [store, pause]:
        in_parallel(work, chunks(CROWDED_TITLES, 500))
        node.stop()
        node.start()
    # The sampling thread learns of the process only after its recovery.
    peak_mb = int(pathlib.Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024
    print(f"{peak_mb:4} MB during the recovery")
    assert peak_mb < RECOVERY_MB_MAX
    for number in [0, CROWDED_TITLES - 1]:
        point = json.loads(node.request("GET", f"/v1/profiles/viewer%20{number}/resume-points/crowded%20film"))
        assert point["position_ms"] == 120_000, point


def store_medium(node):
    def store(numbers):
        node.report({**medium(n, session, 99_000), "state": text(1024)} for n in numbers for session in range(3))

    in_parallel(store, chunks(MEDIUM_TITLES, 500))


def play_medium(node):
    in_parallel(lambda numbers: node.report(medium(n, 0, 120_000) for n in numbers), chunks(MEDIUM_TITLES, 500))


def store_large(node):
    in_parallel(lambda number: node.report(fill_large(number)), range(LARGE_TITLES))


def play_large(node):
    def play(numbers):
        node.report({**large(n), "session": "0", "position_ms": 120_000} for n in numbers)

    in_parallel(play, chunks(LARGE_TITLES, 100), threads=16)


def restart(node):
    node.stop()
    node.start()
    point = json.loads(node.request("GET", f"/v1/profiles/{LARGE_PROFILE}/resume-points/{0:0256}"))
    assert point["position_ms"] == 120_000, point


def abandon(node, request, count):
    """Sends a request on many connections. Reads nothing for five seconds, then closes them."""
    connections = []
    for _ in range(count):
        connection = socket.socket()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.connect(("127.0.0.1", node.port))
        connections.append(connection)
        try:
            connection.sendall(request.encode())
        except ConnectionError:
            node.check()
    time.sleep(5)
    for connection in connections:
        connection.close()


def list_large(node):
    for name in ["history", "plays", "continue-watching"]:
        abandon(node, f"GET /v1/profiles/{LARGE_PROFILE}/{name}?limit=100 HTTP/1.1\r\nhost: localhost\r\n\r\n", 100)
    node.request("GET", f"/v1/profiles/{LARGE_PROFILE}/export")


def send_slowly(node):
    head = f"POST /v1/heartbeats HTTP/1.1\r\nhost: localhost\r\ncontent-length: {BODY_BYTES_MAX}\r\n\r\n"
    abandon(node, head + " " * (BODY_BYTES_MAX - 1), 900)


def purge(node):
    node.command("purge")


def close_large(node):
    node.request("DELETE", f"/v1/profiles/{LARGE_PROFILE}/account")
    node.stop()
    node.start()
    # It waits until the profile is deleted.
    node.command("purge")


STEPS = [
    (f"store and pause {CROWDED_TITLES} titles with eight states, and kill the node", recover_crowded),
    (f"store {MEDIUM_TITLES} titles with three states", store_medium),
    ("send a heartbeat for each", play_medium),
    (f"store {LARGE_TITLES} of the largest titles in one profile", store_large),
    ("send a heartbeat for each", play_large),
    ("kill and start the node", restart),
    ("send a heartbeat for each of the first titles", play_medium),
    ("list that profile on 100 connections, and export it", list_large),
    ("send 900 large bodies slowly", send_slowly),
    ("purge", purge),
    ("close that profile, kill and start the node, and purge", close_large),
]

with tempfile.TemporaryDirectory() as directory:
    node = Node(pathlib.Path(directory))
    try:
        for name, step in STEPS:
            began = time.monotonic()
            node.peak_kb = 0
            try:
                step(node)
            finally:
                print(f"{node.peak_kb // 1024:4} MB {time.monotonic() - began:5.0f} s  {name}")
            node.check()
    except BaseException:
        node.stop()
        print((node.home / "log").read_text()[-2000:])
        raise
    finally:
        node.stop()
