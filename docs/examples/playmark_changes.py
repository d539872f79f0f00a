"""Follows a Playmark service's change feed. changes_to_postgres.py and changes_to_nats.py import this file.

A large service consists of cells, each with its own feed and cursor. A node's error responses list
the cells, so a consumer needs only one address. A single cluster is treated as a cell with an empty name.
"""
import json
import sys
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

PAUSE_S = 1
# Enough for one thread per cell, so a failed cell cannot block the others. Threads start on demand.
THREADS_MAX = 8_192


@dataclass
class Page:
    """Changes from one cell. Apply the fields in this order."""

    cell: str
    # The cursor has expired: delete what you have from this cell. The next pages list all its titles again.
    starts_again: bool = False
    # Delete all titles in these profiles. `points` lists the ones that remain.
    profiles: set = field(default_factory=set)
    # Store these resume points.
    points: list = field(default_factory=list)
    # Save these cursors (one per cell) and pass them to `follow` after a restart.
    cursors: dict = field(default_factory=dict)


class Refused(Exception):
    """The node returned a non-retryable error."""

    def __init__(self, problem):
        super().__init__(problem)
        self.problem = problem
        self.type = problem["type"].rpartition("/")[2]


class Service:
    """A client for any node or load balancer, with an optional key file."""

    def __init__(self, url, key_file=None):
        self.url = url
        self.headers = {"Authorization": f"Bearer {key_file.read_text().strip()}"} if key_file else {}

    def follow(self, cursors):
        """Yields pages forever, prefetching each cell's next page while you store the current one."""
        cursors = dict(cursors) or {"": ""}
        pool = ThreadPoolExecutor(THREADS_MAX)
        readings = {}

        def start(cell, pause_s=0):
            readings[cell] = pool.submit(self.read_page, cell, cursors[cell], pause_s)

        for cell in cursors:
            start(cell)
        while True:
            wait(readings.values(), return_when=FIRST_COMPLETED)
            # Oldest first, so that a busy cell cannot starve the others.
            cell = next(cell for cell, reading in readings.items() if reading.done())
            try:
                profiles, points, cursor = readings.pop(cell).result()
            except (OSError, HTTPException) as error:  # The other cells continue.
                print(f"retrying {cell or self.url}: {error}", file=sys.stderr)
                start(cell, PAUSE_S)
                continue
            except Refused as error:
                if "cells" in error.problem:  # Other cells took over its data and erasures, so keep the copy.
                    del cursors[cell]
                    for new in set(error.problem["cells"]) - set(cursors):
                        cursors[new] = ""
                        start(new, PAUSE_S)
                    yield Page(cell, cursors=dict(cursors))
                elif error.type == "cursor-expired":
                    cursors[cell] = ""
                    start(cell)
                    yield Page(cell, starts_again=True, cursors=dict(cursors))
                else:
                    raise
                continue
            if not cursors[cell]:
                # This cell may replace others, whose late pages must not overwrite its newer ones.
                for other in list(readings):
                    start(other)
            cursors[cell] = cursor
            start(cell, 0 if profiles or points else PAUSE_S)
            yield Page(cell, profiles=profiles, points=points, cursors=dict(cursors))

    def read_page(self, cell, cursor, pause_s):
        """Returns the profiles to empty, the resume points to store, and the next cursor."""
        time.sleep(pause_s)
        query = {"cell": cell, "cursor": cursor} if cell else {"cursor": cursor}
        changes, cursor = self.get("/v1/changes", query)
        profiles = {change["profile"] for change in changes if "content" not in change}
        points = [change for change in changes if change["profile"] not in profiles]
        for profile in profiles:  # Any part of it may have been erased. Read what is left.
            points += self.read_profile(profile, cursor)
        return profiles, points, cursor

    def read_profile(self, profile, cursor):
        try:
            # Without the cursor, a node that does not know of the erasure yet would return the erased titles.
            lines, _ = self.get(f"/v1/profiles/{quote(profile, safe='')}/export", {"cursor": cursor})
        except Refused as error:
            if error.type == "cursor-expired":
                raise OSError("the profile has just moved to another cell") from error
            if error.problem["status"] == 410:  # The account is closed.
                return []
            raise
        if "end" not in lines[-1]:
            raise OSError("the export is incomplete")
        return [line["resume_point"] for line in lines if "resume_point" in line]

    def get(self, path, query):
        """Returns the lines of a response, and its cursor."""
        try:
            with urlopen(Request(f"{self.url}{path}?{urlencode(query)}", headers=self.headers), timeout=60) as response:
                lines = json.loads(b"[" + b",".join(response.read().splitlines()) + b"]")
                return lines, response.headers["Playmark-Cursor"]
        except HTTPError as error:
            if error.code == 429 or error.code >= 500:
                raise
            raise Refused(json.load(error)) from None
