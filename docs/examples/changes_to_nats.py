"""Sends each changed resume point to a NATS JetStream key-value bucket, for other services.

    pip install nats-py
    python3 changes_to_nats.py http://127.0.0.1:7080 nats://127.0.0.1:4222 --key-file copy.key

Requires playmark_changes.py in the same directory.
The key needs the `events` and `read` scopes for all profiles. Omit it if authentication is off.
Cursors are saved after their changes, so you can restart against any node after an error.
Titles are stored under PROFILE.TITLE, in base64. A PROFILE entry supersedes that profile's earlier entries.
"""
import argparse
import asyncio
import json
from base64 import urlsafe_b64encode
from pathlib import Path

import nats
from nats.js.errors import KeyNotFoundError

from playmark_changes import Service


async def main(service, server):
    jetstream = (await nats.connect(server)).jetstream()
    bucket = await jetstream.create_key_value(bucket="resume-points")

    async def put(change):
        ids = [change[name] for name in ("profile", "content") if name in change]
        key = ".".join(urlsafe_b64encode(part.encode()).decode() for part in ids)
        await bucket.put(key, json.dumps(change).encode())

    try:
        cursors = json.loads((await bucket.get("cursors")).value)
    except KeyNotFoundError:
        cursors = {}
    pages = service.follow(cursors)
    while True:
        page = await asyncio.to_thread(next, pages)
        if page.starts_again:
            print("cursor expired: resending all titles. Any that the service lost remain in the bucket", flush=True)
        for profile in page.profiles:
            await put({"profile": profile, "whole_profile": True})
        for point in page.points:
            await put(point)
        await bucket.put("cursors", json.dumps(page.cursors).encode())


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
parser.add_argument("node")
parser.add_argument("server")
parser.add_argument("--key-file", type=Path)
arguments = parser.parse_args()
asyncio.run(main(Service(arguments.node, arguments.key_file), arguments.server))
