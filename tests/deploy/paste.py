"""paste.py PAGE: runs blocks of a page unchanged, as a reader pastes them. Its input is the output of `page-blocks`.

A block runs once, and must succeed. If it ends with comments, these are parts of its output, with
`…` for any text. Such a block is repeated until it prints them, as the page tells its reader.
"""

import re
import subprocess
import sys
import time

# Only a failing test waits this long.
TIMEOUT_S = 300


def paste(block):
    expected = re.findall(r"^# (.*)$", block, re.MULTILINE)
    patterns = [".*".join(map(re.escape, line.split("…"))) for line in expected]
    began = time.monotonic()
    while True:
        result = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", block],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
        )
        took = time.monotonic() - began
        if result.returncode == 0 and all(re.search(pattern, result.stdout) for pattern in patterns):
            print(f"{took:5.1f} s  {block.splitlines()[0][:90]}", flush=True)
            return
        if not expected or took > TIMEOUT_S:
            sys.exit(f"these commands of {page}:\n{block}\nended with {result.returncode} and:\n{result.stdout}")
        time.sleep(0.5)


[page] = sys.argv[1:]
blocks = sys.stdin.read()
if not blocks:
    sys.exit(f"no commands of {page}")
for block in blocks.split("\0"):
    paste(block)
