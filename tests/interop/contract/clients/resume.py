"""Resumes a film with the Python client of openapi-generator."""

import sys

from playmark import ApiClient, Configuration, Event, Heartbeat, OpenSession, PlaybackApi, Problem, ResumePointsApi
from playmark.exceptions import UnprocessableEntityException

client = ApiClient(Configuration(host=sys.argv[1]))
playback = PlaybackApi(client)
film = OpenSession(profile="python", content="metropolis", device="TV")

tv = playback.open_session(film)
assert tv.resume is None
sample = Heartbeat(token=tv.token, seq=1, elapsed_ms=5, position_ms=961_000, played_ms=60_000, event=Event.PLAYING)
invalid = Heartbeat(token="unknown", position_ms=0)
stored, refused = playback.send_heartbeats([sample, invalid]).results
assert stored.result == "stored", stored
assert refused.problem and refused.problem.type == "/problems/invalid-token", refused

phone = playback.open_session(film)
assert phone.resume and phone.resume.resume_position_ms == 961_000, phone
point = ResumePointsApi(client).get_resume_point("python", "metropolis")
assert (point.position_ms, point.device) == (961_000, "TV"), point

try:
    ResumePointsApi(client).get_resume_point("python", "metropolis", after="0" * 32 + ":99999999999999999999")
    raise AssertionError("the write does not exist")
except UnprocessableEntityException as error:
    assert isinstance(error.data, Problem) and error.data.var_field == "after", error
