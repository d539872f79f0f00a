"""Erases history older than a given number of days for each listed profile.

Playmark has no built-in TTL, so run this regularly if you must limit retention. Without --erase, it only counts.
It is safe to rerun if interrupted. Read the warnings in docs/guides/deletion.md first.
"""
import argparse
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from email.utils import parsedate_to_datetime
from http.client import HTTPException
from itertools import islice
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

# A device may be offline for three months, and its progress must still count. This also catches 3 for three years.
KEEP_DAYS_MIN = 92
# The cutoff depends on this machine's clock, and a node erases the whole profile if the cutoff is in its future.
CLOCKS_APART_MAX = timedelta(hours=1)
REQUESTS_IN_FLIGHT_MAX = 16
# Delays between retries, in seconds. Together they outlast a node's restart.
RETRY_PAUSES_S = (1, 2, 4, 8, 16)
# One invalid id must not keep the others from being erased, but a wrong key would fail millions of times.
FAILURES_MAX = 100
PROGRESS_INTERVAL_S = 60


class Failed(Exception):
    """A request failed permanently."""


class Service:
    """A client for any node or load balancer, with an optional key file."""

    def __init__(self, url, key_file):
        self.url = url.rstrip("/")
        self.headers = {"Authorization": f"Bearer {key_file.read_text().strip()}"} if key_file else {}

    def erase(self, profile, cutoff_ms):
        self.request("DELETE", history_path(profile, to_ms=cutoff_ms))

    def count_old_titles(self, profile, cutoff_ms):
        """Counts the titles whose latest activity is at or before the cutoff."""
        count = 0
        query = {"limit": 100}
        while body := self.request("GET", history_path(profile, **query)):
            page = json.loads(body)
            count += sum(title["time_ms"] <= cutoff_ms for title in page["titles"])
            if not page.get("cursor"):
                break
            query["cursor"] = page["cursor"]
        return count

    def request(self, method, path):
        """Returns the response body, or None if the profile is closed."""
        for pause_s in (*RETRY_PAUSES_S, 0):
            try:
                with self.send(method, path) as response:
                    body = response.read()
            except (OSError, HTTPException) as error:
                reason = error
            else:
                if response.status < 300:
                    check_clock(response.headers["Date"])
                    return body
                if response.status == 410:
                    return None
                reason = f"{response.status} {body.decode(errors='replace')}"
                if response.status != 429 and response.status < 500:
                    break
            time.sleep(pause_s)
        raise Failed(reason)

    def send(self, method, path):
        """Returns the response, whatever its status."""
        try:
            return urlopen(Request(self.url + path, headers=self.headers, method=method), timeout=60)
        except HTTPError as response:
            return response


def history_path(profile, **query):
    # Erasing an unknown profile succeeds, so a list with padded or quoted ids would silently erase nothing.
    if profile != profile.strip(' \t"'):
        raise Failed("the id is padded or quoted")
    return f"/v1/profiles/{quote(profile, safe='')}/history?{urlencode(query)}"


def check_clock(date):
    now = datetime.now(timezone.utc)
    if not date or abs(parsedate_to_datetime(date) - now) > CLOCKS_APART_MAX:
        sys.exit(f"stopped: it is {now:%c} UTC here, but {date} on the server. Fix whichever clock is wrong")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="address of a node or a load balancer")
    parser.add_argument("profiles", type=Path, help="file with one profile id per line")
    parser.add_argument("--keep-days", type=int, required=True, help=f"days to keep, at least {KEEP_DAYS_MIN}")
    parser.add_argument("--key-file", type=Path, help="key with the read and write scopes for all profiles")
    parser.add_argument("--rate", type=int, default=50, help="maximum profiles per second (default: %(default)s)")
    parser.add_argument("--erase", action="store_true", help="erase permanently instead of counting")
    arguments = parser.parse_args()
    if arguments.keep_days < KEEP_DAYS_MIN:
        parser.error(f"--keep-days must be at least {KEEP_DAYS_MIN}")
    if arguments.rate < 1:
        parser.error("--rate must be at least 1")
    return arguments


def visit_all(profiles, rate, visit):
    """Calls `visit` for up to `rate` profiles per second. Yields each profile with the future of its result."""
    with ThreadPoolExecutor(REQUESTS_IN_FLIGHT_MAX) as pool:
        next_batch_at = 0
        try:
            while batch := list(islice(profiles, rate)):
                time.sleep(max(0, next_batch_at - time.monotonic()))
                next_batch_at = time.monotonic() + 1
                yield from [(profile, pool.submit(visit, profile)) for profile in batch]
        finally:
            pool.shutdown(cancel_futures=True)


def main():
    arguments = parse_arguments()
    service = Service(arguments.url, arguments.key_file)
    # Whole days in UTC are cheapest to purge, and a second run on the same day changes nothing.
    today = datetime.now(timezone.utc).replace(hour=0, minute=0, second=0, microsecond=0)
    first_kept = today - timedelta(days=arguments.keep_days)
    cutoff_ms = int(first_kept.timestamp()) * 1_000 - 1
    try:
        # Compares the clocks before anything is erased.
        service.request("GET", "/readyz")
    except Failed as error:
        sys.exit(f"{arguments.url} is not ready: {error}")

    print(f"{'erasing' if arguments.erase else 'dry run: counting'} history before {first_kept:%Y-%m-%d} UTC", flush=True)
    action = service.erase if arguments.erase else service.count_old_titles
    profiles = filter(None, (line.rstrip("\n") for line in arguments.profiles.open(encoding="utf-8-sig")))
    done = failures = old_titles = 0
    reported_at = time.monotonic()
    for profile, result in visit_all(profiles, arguments.rate, lambda profile: action(profile, cutoff_ms)):
        try:
            old_titles += result.result() or 0
            done += 1
        except Failed as error:
            print(f"failed: {profile}: {error}", file=sys.stderr)
            failures += 1
        if failures == FAILURES_MAX:
            sys.exit(f"stopped after {failures} failures; {done} profiles succeeded")
        if time.monotonic() - reported_at > PROGRESS_INTERVAL_S:
            print(f"{done} profiles so far", flush=True)
            reported_at = time.monotonic()

    if failures:
        sys.exit(f"{failures} of {done + failures} profiles failed; their old history remains")
    if not done:
        sys.exit("the list contains no profile ids")
    if arguments.erase:
        print(f"erased the old history of {done} profiles")
    else:
        print(f"would erase {old_titles} titles in {done} profiles, plus old activity in other titles. Add --erase to proceed")


if __name__ == "__main__":
    main()
