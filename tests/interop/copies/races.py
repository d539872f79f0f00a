"""Plays orders of responses to playmark_changes.py that real nodes produce too rarely for a test."""
import sys
import threading
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[3] / "docs/examples"))
import playmark_changes
from playmark_changes import Refused, Service

playmark_changes.PAUSE_S = 0
RETIRED = {"type": "/problems/cell-retired", "status": 410, "cells": ["ab"]}
EXPIRED = {"type": "/problems/cursor-expired", "status": 410}


def point(position_ms):
    return {"profile": "ada", "content": "film", "position_ms": position_ms}


def late_page_of_a_merged_cell_is_dropped():
    is_late_page_on_its_way = threading.Event()
    new_page_is_stored = threading.Event()

    class Merging(Service):
        def get(self, path, query):
            if query["cell"] == "ab":
                return ([] if query["cursor"] else [point(2)]), "ab-1"
            if query["cell"] == "b" and not is_late_page_on_its_way.is_set():
                is_late_page_on_its_way.set()
                new_page_is_stored.wait()
                return [point(1)], "b-2"
            is_late_page_on_its_way.wait()
            raise Refused(RETIRED)

    positions = []
    for page in Merging("").follow({"a": "a-1", "b": "b-1"}):
        positions += [point["position_ms"] for point in page.points]
        if positions:
            new_page_is_stored.set()
            if list(page.cursors) == ["ab"]:
                break
    assert positions == [2], positions


def switch_between_a_page_and_its_export_changes_nothing():
    class Switching(Service):
        is_retired = False

        def get(self, path, query):
            if path.endswith("/export"):  # The new cell, which lacks the erasure.
                if query.get("cursor") == "demo-2":
                    raise Refused(EXPIRED)
                return [{"resume_point": point(1)}, {"end": True}], None
            if self.is_retired:
                raise Refused(RETIRED)
            self.is_retired = True
            return [{"profile": "ada", "whole_profile": True}], "demo-2"

    page = next(Switching("").follow({"": "demo-1"}))
    assert (page.starts_again, page.points, page.cursors) == (False, [], {"ab": ""}), page


late_page_of_a_merged_cell_is_dropped()
switch_between_a_page_and_its_export_changes_nothing()
print("neither race brings old data back")
