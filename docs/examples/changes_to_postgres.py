"""Mirrors a Playmark service's resume points into the PostgreSQL table `resume_points`.

    pip install 'psycopg[binary]'
    python3 changes_to_postgres.py http://127.0.0.1:7080 postgresql://localhost/video --key-file copy.key

Requires playmark_changes.py in the same directory.
The key needs the `events` and `read` scopes for all profiles. Omit it if authentication is off.
Each page of changes commits with its cursor, so you can restart against any node after an error.
"""
import argparse
import json
from pathlib import Path

import psycopg

from playmark_changes import Service

SCHEMA = """
create table if not exists resume_points (
    profile text collate "C", content text collate "C", position_ms bigint, resume_position_ms bigint,
    duration_ms bigint, watched bool, dismissed bool, series text, next text, played_at timestamptz,
    -- The cell that last reported this row. Empty for a single cluster.
    cell text,
    primary key (profile, content));
create table if not exists playmark_cursors (cursors jsonb);
insert into playmark_cursors select '{}' where not exists (select from playmark_cursors);
-- A crash may lose the last pages along with their cursor, so they are read again.
set synchronous_commit = off"""

FIELDS = ["profile", "content", "position_ms", "resume_position_ms", "duration_ms", "watched", "dismissed",
           "series", "next"]

# One statement per page, because a round trip per row would limit throughput.
UPSERT = f"""
insert into resume_points
select {", ".join(FIELDS)}, to_timestamp(time_ms / 1000.0), %s::text from json_to_recordset(%s::json) as page (
    profile text, content text, position_ms bigint, resume_position_ms bigint, duration_ms bigint,
    watched bool, dismissed bool, series text, next text, time_ms bigint)
on conflict (profile, content) do update set
{", ".join(f"{name} = excluded.{name}" for name in [*FIELDS[2:], "played_at", "cell"])}"""

DELETE = "delete from resume_points where (profile, content) in (select * from unnest(%s::text[], %s::text[]))"


def write_page(page):
    gone = []
    rows = []
    # A profile that was closed and reopened can list a title twice, but a statement can update a row only once.
    for ids, point in {(point["profile"], point["content"]): point for point in page.points}.items():
        if point["position_ms"] is None and not point["watched"] and not point["dismissed"]:
            gone.append(ids)
            continue
        row = {name: point[name] for name in FIELDS if name in point}
        if "stamp" in point:  # A title that was only marked has no time.
            row["time_ms"] = point["stamp"]["time_ms"]
        rows.append(row)
    with database.transaction():
        if page.starts_again:
            database.execute("delete from resume_points where cell = %s", [page.cell])
        if page.profiles:
            database.execute("delete from resume_points where profile = any(%s)", [list(page.profiles)])
        if gone:
            database.execute(DELETE, [list(ids) for ids in zip(*gone)])
        database.execute(UPSERT, [page.cell, json.dumps(rows)])
        database.execute("update playmark_cursors set cursors = %s", [json.dumps(page.cursors)])


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
parser.add_argument("node")
parser.add_argument("database")
parser.add_argument("--key-file", type=Path)
arguments = parser.parse_args()

with psycopg.connect(arguments.database, autocommit=True) as database:
    database.execute(SCHEMA)
    [cursors] = database.execute("select cursors from playmark_cursors").fetchone()
    for page in Service(arguments.node, arguments.key_file).follow(cursors):
        write_page(page)
