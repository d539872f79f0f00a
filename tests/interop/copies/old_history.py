"""Erases old history with docs/examples/erase_old_history.py and the commands of docs/guides/deletion.md."""
import subprocess
import sys
import time
from urllib.parse import quote

from servers import DOCS, Node, blocks, create_key, folder, paste

JOB = DOCS / "examples/erase_old_history.py"
DAY_MS = 86_400_000
# More than a page of the history.
OLD_TITLES = 120
LISTED = ["ada", "bo/ü ?#", "closed"]

key = create_key("service", "read", "write")
read_key = create_key("reader", "read")


def start_node():
    node = Node(key_file=key)
    ages_days = {f"old-{number}": 731 for number in range(OLD_TITLES)} | {"recent": 729}
    rows = ["profile,content,position_ms,time"]
    for profile in [*LISTED, "unlisted"]:
        for content, days in ages_days.items():
            rows.append(f"{profile},{content},600000,{int(time.time() * 1_000) - days * DAY_MS}")
    (folder / "history.csv").write_text("\n".join(rows) + "\n", encoding="utf-8")
    paste(f"playmark import history.csv --admin {node.admin_address} --key-file service.key", {})
    return node


def titles(node, profile):
    """The two latest titles."""
    page = node.get(f"/v1/profiles/{quote(profile, safe='')}/history?limit=2")
    return [title["content"] for title in page["titles"]]


def expect_failure(node, profiles, *flags, key_file=key, keep_days=730):
    command = [sys.executable, JOB, node.url, "/dev/stdin", "--erase", f"--keep-days={keep_days}", f"--key-file={key_file}"]
    job = subprocess.run([*command, *flags], input="\n".join(profiles), capture_output=True, encoding="utf-8")
    assert job.returncode != 0 and "Traceback" not in job.stderr, job
    return job.stderr


node = start_node()
node.request("DELETE", "/v1/profiles/closed/account")
# As a spreadsheet saves it.
(folder / "profiles.txt").write_bytes("\r\n".join([*LISTED, "", "unknown", ""]).encode("utf-8-sig"))
dry_run, erasure = [block for block in blocks("guides/deletion.md") if JOB.name in block]
replacements = {"http://127.0.0.1:7080": node.url, "docs/examples": str(JOB.parent)}

output = paste(dry_run, replacements)
assert f"would erase {2 * OLD_TITLES} titles in 4 profiles" in output, output
assert "at least 92" in expect_failure(node, ["ada"], keep_days=91)
assert "no profile ids" in expect_failure(node, [])
errors = expect_failure(node, ["ada"] * 1_000, "--rate=500", key_file=read_key)
assert "failed: ada: 403" in errors and "stopped after 100 failures" in errors, errors
assert "2 of 2 profiles failed" in expect_failure(node, [" ada", '"ada"'])
assert len(titles(node, "ada")) == 2
print("a dry run, too few days, a wrong key and padded ids erase nothing")

for _ in range(2):
    output = paste(erasure, replacements)
    assert "erased the old history of 4 profiles" in output, output
    assert [titles(node, profile) for profile in LISTED[:2]] == [["recent"]] * 2
assert len(titles(node, "unlisted")) == 2
print("the listed profiles keep only their recent history")

started_at = time.monotonic()
errors = expect_failure(node, ["x" * 1_000, "unknown", "unlisted"], "--rate=1")
assert "1 of 3 profiles failed" in errors, errors
assert titles(node, "unlisted") == ["recent"]
assert time.monotonic() - started_at >= 2, "three profiles at one per second"
print("an invalid id fails the job, but not the other profiles")

# A job whose clock is two years ahead would erase everything.
ahead = f"""
import datetime, runpy
class Ahead(datetime.datetime):
    @classmethod
    def now(cls, tz): return super().now(tz) + datetime.timedelta(days=730)
datetime.datetime = Ahead
runpy.run_path({str(JOB)!r}, run_name="__main__")
"""
flags = [node.url, folder / "profiles.txt", "--erase", "--keep-days=730", f"--key-file={key}"]
job = subprocess.run([sys.executable, "-c", ahead, *flags], capture_output=True, text=True)
assert job.returncode == 1 and "Fix whichever clock is wrong" in job.stderr, job
assert titles(node, "ada") == ["recent"]
print("a wrong clock erases nothing")
