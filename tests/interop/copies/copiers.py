"""Random viewers, the examples that copy all changes, and the comparison of their copies with a node."""
import asyncio
import json
import random
import socket
import sys
import time
from base64 import urlsafe_b64decode
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote

import nats
import psycopg

from servers import DOCS, TIMEOUT_S, Process, folder, free_port, start_postgresql

PROFILES = [f"viewer {number}" for number in range(12)]
# A closed profile stays closed, so the others never are.
CLOSABLE = PROFILES[-3:]
CONTENTS = [f"film/{number}" for number in range(20)]
FIELDS = ["position_ms", "resume_position_ms", "watched", "dismissed"]

seed = int(sys.argv[1]) if len(sys.argv) > 1 else random.randrange(10**6)
print(f"seed {seed}; to repeat: tests/interop/copies/run {Path(sys.argv[0]).stem} {seed}")
rng = random.Random(seed)
nats_port = free_port()
nats_url = f"nats://127.0.0.1:{nats_port}"


def request(node, method, path, body=None):
    """Returns the response, which is empty for a closed profile."""
    try:
        return node.request(method, path, body)
    except HTTPError as error:
        if error.code != 410:
            raise
        return b""


def act(node, profiles=PROFILES):
    """One action of a viewer."""
    profile = rng.choice(profiles)
    content = rng.choice(CONTENTS)
    path = f"/v1/profiles/{quote(profile, safe='')}"
    title = quote(content, safe="")
    kind = rng.random()
    if kind < 0.75:
        # PostgreSQL's JSON cannot have the zero in this state.
        heartbeat = {"profile": profile, "content": content, "event": "stopped", "state": "\0"}
        position_ms = rng.randrange(100_000, 5_000_000)
        request(node, "POST", "/v1/heartbeats", heartbeat | {"position_ms": position_ms, "played_ms": 600_000})
    elif kind < 0.83:
        request(node, "PUT", f"{path}/watched/{title}", {"watched": rng.random() < 0.7})
    elif kind < 0.86:
        request(node, "PUT", f"{path}/dismissed/{title}", {"dismissed": True})
    elif kind < 0.94:
        request(node, "DELETE", f"{path}/titles/{title}")
    elif kind < 0.95:
        request(node, "DELETE", path)
    elif kind < 0.955 and profile in CLOSABLE:
        request(node, "DELETE", f"{path}/account")


def summarise(points):
    """The compared fields of the titles that have a position or a mark."""
    rows = {(point["profile"], point["content"]): [point[name] for name in FIELDS] for point in points}
    return {ids: row for ids, row in rows.items() if any(row)}


def exported(node, profiles=PROFILES):
    lines = []
    for profile in profiles:
        lines += map(json.loads, request(node, "GET", f"/v1/profiles/{quote(profile, safe='')}/export").splitlines())
    return summarise(line["resume_point"] for line in lines if "resume_point" in line)


def in_postgresql():
    with psycopg.connect() as database:
        rows = database.execute(f"select profile, content, {', '.join(FIELDS)} from resume_points")
        return {(profile, content): row for profile, content, *row in rows}


def in_nats():
    async def read():
        connection = await nats.connect(nats_url)
        bucket = await connection.jetstream().key_value("resume-points")
        entries = [await bucket.get(key) for key in await bucket.keys()]
        await connection.close()
        return entries

    points = {}
    deleted_at = {}
    for entry in asyncio.run(read()):
        ids = [urlsafe_b64decode(part).decode() for part in entry.key.split(".")] if entry.key != "cursors" else []
        if len(ids) == 1:
            deleted_at[ids[0]] = entry.revision
        elif ids:
            points[tuple(ids)] = entry.revision, json.loads(entry.value)
    # After a line for a whole profile, its earlier values no longer count.
    return summarise(point for ids, (revision, point) in points.items() if revision > deleted_at.get(ids[0], 0))


def answers(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def start_copiers(url, key_file):
    """Starts PostgreSQL, NATS and both examples, which read from this address."""
    start_postgresql()
    broker = Process("nats-server", "--addr", "127.0.0.1", "--port", nats_port, "--jetstream", "--store_dir", folder / "nats")
    broker.wait_for(lambda: answers(nats_port))
    return [
        Process(sys.executable, DOCS / "examples" / example, url, store, "--key-file", key_file)
        for example, store in [("changes_to_postgres.py", "postgresql://"), ("changes_to_nats.py", nats_url)]
    ]


def restart_ended(copiers):
    """An error of its store ends an example, such as a timeout on a busy machine."""
    for copier in copiers:
        if copier.has_ended():
            copier.start()


def differences(node, profiles=PROFILES):
    """Lists the titles that differ, or why the copies cannot be read. Empty if all are equal."""
    try:
        here = exported(node, profiles)
        copies = {"PostgreSQL": in_postgresql(), "NATS": in_nats()}
    except (OSError, psycopg.Error, nats.errors.Error) as error:
        return [repr(error)]
    return [
        f"{name}: {ids} is {copy.get(ids)}, not {here.get(ids)}"
        for name, copy in copies.items()
        for ids in here.keys() | copy.keys()
        if ids[0] in profiles and here.get(ids) != copy.get(ids)
    ]


def wait_until_equal(node, copiers, profiles=PROFILES):
    deadline = time.monotonic() + TIMEOUT_S
    while found := differences(node, profiles):
        if time.monotonic() > deadline:
            logs = [copier.log.read_text()[-1_000:] for copier in copiers]
            sys.exit("\n".join(["the copies differ:", *found[:10], "their logs end with:", *logs]))
        restart_ended(copiers)
        time.sleep(0.2)
