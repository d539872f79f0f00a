"""Checks that the clients, the guide's example and the nodes agree on the constants that they share.

Each client is self-contained, so it has its own copies. This reads the sources as text and needs no compiler.
"""

import math
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

SOURCES = {
    "Python": ["src/clients/python/playmark.py"],
    "Kotlin": ["src/clients/kotlin/Playmark.kt"],
    "Swift": ["src/clients/swift/Playmark.swift"],
    "SDK": ["src/clients/javascript/js/*.js"],
    "example": ["docs/examples/player.mjs"],
    "node": ["src/core/playback/policy.rs", "src/core/playback/read/resume.rs", "src/http/api/*.rs"],
}

# One row per constant, with its name in each of `SOURCES`. `=` repeats the first name, and `-` means that the source
# has no such constant. The SDK's queue is built differently, so it has its own limits on sessions and samples.
NAMES = """
TIMEOUT_S            TIMEOUT_MS            timeout          REQUEST_TIMEOUT_MS    TIMEOUT_MS  -
CREDENTIAL_TIMEOUT_S CREDENTIAL_TIMEOUT_MS credential       CREDENTIAL_TIMEOUT_MS -           -
WAIT_MAX_S           WAIT_MAX_MS           wait             WAIT_MS               WAIT_MS     -
QUESTION_MS          =                     questionMs       =                     =           -
QUESTIONS_MAX        =                     questions        -                     -           -
SLEEP_MIN_MS         =                     sleepMs          =                     SLEEP_MS    -
BACKOFF_MIN_MS       =                     backoff.0        BACKOFF_MS            =           -
BACKOFF_MAX_MS       =                     backoff.1        =                     =           -
DRAG_GAP_MS          =                     dragGap          =                     -           -
SAVE_INTERVAL_MS     =                     saveInterval     =                     -           -
STEP_MAX_MS          =                     stepMs           -                     =           -
RATE_MAX             =                     rate             -                     =           -
DRIFT_MAX_MS         =                     driftMs          PAUSE_DRIFT_MS        DRIFT_MS    UNMOVED_TOLERANCE_MS
PLAYED_MIN_MS        =                     playedMs         ENGAGED_MS            PLAYED_MS   PLAYED_MS_MIN
COUNTS_FROM_MS       =                     countsFromMs     =                     -           =
GLANCE_MS            =                     glanceMs         =                     =           GLANCE_MS_MAX
COMPLETED_SHARE      =                     completedPercent =                     -           COMPLETED_PERCENT
CREDITS_MAX_MS       =                     creditsMs        =                     -           CREDITS_MS_MAX
ENDED_REST_MS        =                     endedRestMs      =                     -           ENDED_REST_MS_MAX
IDLE_MS              =                     idleMs           ENGAGED_MS            =           -
NUDGE_MS             =                     nudgeMs          =                     =           -
DATE_MIN_MS          =                     dateMs           LENGTH_MAX_S          -           -
TITLES_MAX           =                     titles           =                     -           BATCH_TITLES_MAX
SERIES_MAX           =                     series           =                     -           NAMED_MAX
QUERY_CHARS_MAX      =                     queryCharacters  =                     -           -
TIMELINES_MAX        =                     timelines        -                     -           SYNC_SESSIONS_MAX
SAMPLES_MAX          =                     samples          -                     -           -
COMMANDS_MAX         =                     commands         BATCH_MAX             -           SYNC_COMMANDS_MAX
POSITIONS_MAX        =                     positions        =                     -           -
-                    -                     -                MARK_GRACE_MS         -           GRACE_PERIOD_MS
-                    -                     -                REWOUND_MS            -           REWOUND_MS
-                    -                     -                LAST_SCENE_MIN_MS     -           UNCERTAIN_END_REST_MS_MIN
"""


def read_value(text: str, name: str) -> float:
    """Returns a constant's value, with times in milliseconds and shares in percent. `name.1` is a range's end."""
    name, _, bound = name.partition(".")
    definitions = re.findall(rf"(?:^|const |const val |static let ){name}(: \w+)? = ([^;#/\n]+)", text, re.MULTILINE)
    if len(definitions) != 1:
        sys.exit(f"found {len(definitions)} definitions of {name}: update NAMES in tests/clients/constants.py")
    kind, expression = definitions[0]
    expression = expression.split("...")[int(bound or 0)]
    value = math.prod(float(number) for number in re.findall(r"\d[\d_.]*", expression))
    if name.endswith("_S") or kind == ": TimeInterval" or ".seconds(" in expression:
        return value * 1_000
    return round(value * 100, 6) if name.endswith("_SHARE") else value


def main() -> None:
    texts = {
        source: "".join(file.read_text(encoding="utf-8") for pattern in patterns for file in ROOT.glob(pattern))
        for source, patterns in SOURCES.items()
    }
    rows = [line.split() for line in NAMES.strip().splitlines()]
    in_python = re.findall(r"^([A-Z_]+) = \d", texts["Python"], re.MULTILINE)
    failures = [f"add {name} to NAMES" for name in in_python if all(row[0] != name for row in rows)]
    for row in rows:
        names = {source: row[0] if name == "=" else name for source, name in zip(SOURCES, row, strict=True)}
        values = {f"{source} {name}": read_value(texts[source], name) for source, name in names.items() if name != "-"}
        if len(set(values.values())) > 1:
            failures.append("these differ: " + ", ".join(f"{name} = {value:.0f}" for name, value in values.items()))
    if failures:
        sys.exit("\n".join(failures))
    print(f"the clients and the nodes agree on {len(rows)} constants")


if __name__ == "__main__":
    main()
