"""paste.py PAGE [FIRST [LAST]]: runs the `sh` blocks of a page unchanged, as a reader pastes them.

FIRST and LAST are parts of headings: it begins at FIRST, and ends before LAST.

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


def position(text, heading):
    return re.search(f"^## .*{re.escape(heading)}", text, re.MULTILINE).start()


page, *headings = sys.argv[1:]
text = open(page, encoding="utf-8").read()
bounds = [position(text, heading) for heading in headings]
start, end = bounds + [0, len(text)][len(bounds) :]
blocks = re.findall(r"^```sh\n(.*?)^```", text[start:end], re.MULTILINE | re.DOTALL)
if not blocks:
    sys.exit(f"{page} has no commands there")
for block in blocks:
    paste(block)
