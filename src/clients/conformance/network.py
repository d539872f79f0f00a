"""The network between one client and the nodes: a proxy for each node, which a test can disturb.

A *fault* is a function that gets a request, and returns the response that the client sees. If it
returns `None`, the proxy closes the connection.
"""

import json
import re
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from nodes import exchange

# Far more than a real round trip, so that a busy machine does not hide the difference.
SLOW_S = 1.5
# Headers about one connection, which a proxy does not pass on.
HOP_HEADERS = {"connection", "content-length", "transfer-encoding", "expect", "keep-alive", "upgrade"}


@dataclass
class Request:
    node: str  # the address of the node behind the proxy
    method: str
    path: str
    headers: dict
    body: bytes
    arrived: float

    @property
    def has_heartbeats(self):
        return b'"position_ms"' in self.body

    @property
    def heartbeats(self):
        """The request's heartbeats, whether they are an object, a list or lines."""
        if not self.path.startswith("/v1/heartbeats"):
            return []
        try:
            parsed = json.loads(self.body)
        except ValueError:
            return [json.loads(line) for line in self.body.splitlines() if line.strip()]
        return parsed if isinstance(parsed, list) else [parsed]

    def has_position(self, position_ms):
        return re.search(rb'"position_ms"\s*:\s*%d\b' % position_ms, self.body) is not None


def healthy(request):
    return exchange(request.node, request.method, request.path, request.headers, request.body or None)


def offline(_request):
    return None


def captive_portal(_request):
    return 200, [("Content-Type", "text/html")], b"<html><body>Welcome! Accept our terms to go online.</body></html>"


def empty_success(status):
    """A captive portal or a filter that swallows requests."""
    return lambda _request: (status, [], b"")


def forbidding_gateway(_request):
    return 403, [("Content-Type", "application/json")], b'{"message":"Forbidden"}'


def gateway_without_route(_request):
    return 410, [("Content-Type", "application/problem+json")], b'{"type":"about:blank","status":410}'


def problem(status, kind, *headers):
    """A response that looks like the error of a node."""
    document = {"type": f"/problems/{kind}", "title": kind, "status": status, "detail": "injected by the suite"}
    return status, [("Content-Type", "application/problem+json"), *headers], json.dumps(document).encode()


def failing(_request):
    return problem(500, "internal")


def failing_slowly(request):
    """Two such nodes keep a request waiting for most of a second, so that the client takes a sample meanwhile."""
    time.sleep(0.45)
    return failing(request)


def slow(request):
    """The fault of a node that is far away or busy."""
    time.sleep(SLOW_S)
    return healthy(request)


class Gate:
    """The fault of nodes that are slow. They hold each request of the API until the test opens the gate."""

    def __init__(self):
        self._is_open = threading.Event()

    def __call__(self, request):
        if request.path.startswith("/v1/"):
            self._is_open.wait()
        return healthy(request)

    def open(self):
        self._is_open.set()


def requesting_interval(interval_ms):
    """Nodes that are busy, and ask for fewer heartbeats."""

    def fault(request):
        status, headers, body = healthy(request)
        name = "playmark-heartbeat-interval-ms"
        headers = [(key, str(interval_ms) if key.lower() == name else value) for key, value in headers]
        return status, headers, re.sub(rb'("heartbeat_interval_ms":)\d+', rb"\g<1>%d" % interval_ms, body)

    return fault


class Network:
    def __init__(self, nodes, log):
        self.requests = []
        self.log = log
        self.faults = dict.fromkeys(nodes, healthy)
        self._closed = threading.Event()
        self._proxies = [Proxy(self, node) for node in nodes]
        self.urls = [f"http://127.0.0.1:{proxy.server_address[1]}" for proxy in self._proxies]

    def heartbeats_since(self, began):
        """The requests with heartbeats that have arrived after this time."""
        return [each for each in list(self.requests) if each.has_heartbeats and each.arrived > began]

    def set_all(self, fault):
        self.faults = dict.fromkeys(self.faults, fault)

    def set_current(self, fault):
        """Disturbs only the node that the client has chosen."""
        chosen = [request.node for request in self.requests if request.path.startswith("/v1/")]
        self.faults[chosen[-1] if chosen else next(iter(self.faults))] = fault

    def hanging(self, _request):
        """The fault of a node that accepts connections, and never responds."""
        self._closed.wait()

    def close(self):
        self._closed.set()
        for proxy in self._proxies:
            proxy.shutdown()
            proxy.server_close()


class Proxy(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, network, node):
        super().__init__(("127.0.0.1", 0), Handler)
        self.network = network
        self.node = node
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        try:
            super().handle()
        except OSError:
            pass  # the client has given up, or was killed

    def pass_on(self):
        network = self.server.network
        headers = {name: value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS}
        request = Request(self.server.node, self.command, self.path, headers, self.read_body(), time.monotonic())
        # The fault first: a test may change it as soon as it sees the request.
        fault = network.faults[request.node]
        network.requests.append(request)
        response = fault(request)

        number = list(network.faults).index(request.node) + 1
        result = f"{response[0]} {abridge(response[2])}" if response else "no response"
        network.log(f"node {number}: {self.command} {self.path} {abridge(request.body)} -> {result}")
        if response is None:
            self.close_connection = True
            return
        status, headers, body = response
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in HOP_HEADERS:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = pass_on

    def read_body(self):
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while size := int(self.rfile.readline().split(b";")[0].strip() or b"0", 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body


def abridge(body):
    """Shortens the tokens, which would fill the log."""
    return re.sub(r'("token":\s*"[^"]{6})[^"]*', r"\1…", body.decode(errors="replace").strip())
