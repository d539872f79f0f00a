"""Real nodes in partitioned regions, and a stage on which the client can still reach all of them."""

import selectors
import socket
import threading
import time
from contextlib import suppress
from urllib.parse import quote

import network
from nodes import Cluster
from stage import FILM, FILM_MS, Failure, Stage, show

# The client's own region is the first.
REGIONS = ("us", "eu", "ap")
# The guide's time limit for a request.
FALLBACK_READ_S = 4
# Time for a client to act on an answer, including its next command from the suite.
REACTION_S = 2
SLOW_S = 1
# Between two commands while a test waits for a move.
STEP_MS = 250
DATAGRAM_BYTES_MAX = 65_535


class WanEmulator:
    """Passes the datagrams of peers to one node, and its replies back, unless the link is partitioned."""

    def __init__(self, is_partitioned):
        self.node = None  # the address to which it forwards, once the node listens
        self._is_partitioned = is_partitioned
        self._is_closed = False
        self._selector = selectors.DefaultSelector()
        self._front = self._listen(peer=None)
        self._backs = {}  # a socket for each peer, so that the node can tell them apart
        self.address = f"127.0.0.1:{self._front.getsockname()[1]}"
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self):
        self._is_closed = True
        self._thread.join()
        for each in [self._front, *self._backs.values(), self._selector]:
            each.close()

    def _listen(self, peer):
        listener = socket.socket(type=socket.SOCK_DGRAM)
        listener.bind(("127.0.0.1", 0))
        self._selector.register(listener, selectors.EVENT_READ, peer)
        return listener

    def _run(self):
        while not self._is_closed:
            for key, _ in self._selector.select(timeout=0.25):
                with suppress(OSError):  # as any network, it may lose a datagram
                    self._forward(key.fileobj, key.data)

    def _forward(self, receiver, peer):
        datagram, sender = receiver.recvfrom(DATAGRAM_BYTES_MAX)
        if self._is_partitioned.is_set() or not self.node:
            return
        if peer:
            self._front.sendto(datagram, peer)
            return
        if sender not in self._backs:
            self._backs[sender] = self._listen(sender)
        self._backs[sender].sendto(datagram, self.node)


class PartitionedCluster(Cluster):
    """A node in each region. They form a cluster, and then lose all links until `heal`."""

    def __init__(self, binary, regions):
        super().__init__(binary)
        self.regions = regions
        self._is_partitioned = threading.Event()

    def heal(self):
        self._is_partitioned.clear()

    def _start_nodes(self):
        join = []
        for region in self.regions:
            emulator = WanEmulator(self._is_partitioned)
            self.resources.callback(emulator.close)
            self._start(region, join, advertise=emulator.address)
            host, port = (self.folder / region / "replication.addr").read_text().split(":")
            emulator.node = (host, int(port))
            join = join or [emulator.address]
        self._is_partitioned.set()


class RegionStage(Stage):
    """The client's only server is the first node. It gets the other addresses as `regions`."""

    def __init__(self, cluster, regions, *arguments):
        super().__init__(cluster, *arguments)
        self.nodes = dict(zip(regions, cluster.addresses))
        self.urls = dict(zip(regions, self.network.urls))
        self.configure(self.urls)

    def configure(self, urls):
        """Sets the client's `regions`, before its app starts."""
        self.tv.more_arguments = [",".join(f"{region}={url}" for region, url in urls.items())]

    def server_urls(self):
        return self.network.urls[:1]

    def requests_to(self, region):
        """The client's requests to a region, without its measurements of the round trip."""
        requests = list(self.network.requests)
        return [each for each in requests if each.node == self.nodes[region] and each.path.startswith("/v1/")]

    def set_fault(self, region, fault):
        self.network.faults[self.nodes[region]] = fault

    def phone_stops_in(self, region, position_s, content=FILM, series=None):
        """Another device of the viewer plays the title in this region."""
        self.log(f"the phone plays {content} to {position_s} s in {region}")
        title = {"profile": self.profile, "content": content, "device": "phone", "series": series}
        opened = self._ask("POST", "/v1/sessions", title, self.nodes[region])
        sample = {"seq": 1, "elapsed_ms": 0, "event": "stopped", "position_ms": position_s * 1_000}
        sample |= {"token": opened["token"], "duration_ms": FILM_MS, "played_ms": 60_000}
        self._ask("POST", "/v1/heartbeats", [sample], self.nodes[region])

    def ask_in(self, region, method, resource, body=None):
        return self.ask(method, resource, body, self.nodes[region])

    def point_in(self, region, content=FILM):
        return self.ask_in(region, "GET", f"/resume-points/{quote(content, safe='')}")


class HealthyStage(RegionStage):
    """The two nodes of the other tests, whose link works."""

    def __init__(self, cluster, *arguments):
        super().__init__(cluster, cluster.regions, *arguments)


class PartitionedStage(RegionStage):
    """Three regions that cannot reach each other. All such tests share them, so none may heal the partition."""

    def __init__(self, cluster, *arguments):
        partitioned = self._partitioned_cluster(cluster)
        super().__init__(partitioned, partitioned.regions, *arguments)

    @staticmethod
    def _partitioned_cluster(cluster):
        cluster.partitioned = cluster.partitioned or cluster.resources.enter_context(PartitionedCluster(cluster.binary, REGIONS))
        return cluster.partitioned

    def begin(self):
        """Waits until the client's node has noticed the partition."""
        silent = set(self._cluster.regions[1:])
        while {each["region"] for each in self.point_in("us").get("unreachable", [])} != silent:
            if time.monotonic() > self.deadline - 1:
                raise RuntimeError("the node did not list the unreachable regions")
            time.sleep(0.25)

    def slow_down(self, region):
        """Lets a region answer so late that the client could act on the answer of another first."""

        def fault(request):
            time.sleep(SLOW_S)
            return network.healthy(request)

        self.set_fault(region, fault)

    def open_title(self, content=FILM, episode=()):
        """Opens a title, and returns the client's request to `eu` for it."""
        known = len(self.requests_to("eu"))
        self.tv.load(content, episode=episode)
        if not self.wait_until(lambda: len(self.requests_to("eu")) > known, seconds=FALLBACK_READ_S + REACTION_S):
            raise Failure("The film starts at an old position.", "the client did not ask the unreachable region")
        return self.requests_to("eu")[known]

    def expect_fallback_to(self, noticed, position_s):
        """Plays until the film has moved to this position."""
        position_ms = position_s * 1_000
        tv = self.tv

        def has_moved():
            if tv.position_ms != position_ms:
                self._play_step()
            return tv.position_ms == position_ms

        if not self.wait_until(has_moved, seconds=FALLBACK_READ_S + 2 * REACTION_S):
            raise Failure(noticed, f"the player is at {show(tv.position_ms)} and never moved to {show(position_ms)}")

    def expect_no_fallback(self, noticed, position_s):
        """Plays for a while. The film must go on from this position."""
        for _ in range((SLOW_S + REACTION_S) * 1_000 // STEP_MS):
            self.pass_time(STEP_MS / 1_000)
            self._play_step()
        self.tv.expect_at(noticed, position_s * 1_000, (position_s + SLOW_S + REACTION_S) * 1_000)

    def _play_step(self):
        self.tv.report("playing", self.tv.position_ms + STEP_MS)


class ServersStage(PartitionedStage):
    """The client gets all addresses as `servers`, and no `regions`. It finds the first the nearest."""

    def __init__(self, cluster, *arguments):
        super().__init__(cluster, *arguments)
        self.tv.more_arguments = []
        for region in REGIONS[1:]:
            self.set_fault(region, lambda each: (network.offline if each.path == "/healthz" else network.healthy)(each))

    def server_urls(self):
        return self.network.urls


class HealingStage(PartitionedStage):
    """Two regions of this test alone, so that it can heal the partition."""

    @staticmethod
    def _partitioned_cluster(cluster):
        return cluster.resources.enter_context(PartitionedCluster(cluster.binary, REGIONS[:2]))

    def heal(self):
        self.log("the link between the regions heals")
        self._cluster.heal()
