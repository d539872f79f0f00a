"""Connects src/clients/python/playmark.py to the kit."""

import sys
import time
from pathlib import Path

from playmark import Playmark

servers, profile, credential, folder, clock_offset_ms = sys.argv[1:]
playmark = Playmark(servers.split(","), profile, "TV", lambda: credential, Path(folder, "playmark.json"),
                    wall_clock=lambda: time.time() + int(clock_offset_ms) / 1_000)
for line in sys.stdin:
    answer = None
    match line.split():
        case ["load", content, duration_ms, *episode]:
            session = playmark.session(content, *episode)
            answer = session.open()
        case ["unpause"]: answer = session.unpause()
        case ["list"]: answer = " ".join(title["content"] for title in playmark.continue_watching() or [])
        case ["online"]: playmark.send_now()
        case ["clock", clock_offset_ms]: pass  # the pattern has set the variable
        case [event, position_ms]: session.report(event, int(position_ms), int(duration_ms) or None)
    print("ok", "" if answer is None else answer, flush=True)
