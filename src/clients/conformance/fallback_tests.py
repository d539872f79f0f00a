"""The tests about fallback reads. The television is in `us`, and can also reach `eu` and `ap`."""

import math
import threading
import time
from urllib.parse import quote

import network
from regions import FALLBACK_READ_S, REACTION_S, PartitionedStage, HealingStage, HealthyStage, ServersStage
from stage import FILM, Failure, Test

TESTS = {}

OTHER_FILM = "nosferatu"
EPISODE = ("dark", "dark/s2e1")  # the series of a title, and its next episode
# The film or a report that is this late has waited for the fallback read.
DELAY_S = 2
# Longer than the backoff after a region's first three failures.
PAUSE_S = 10
# After a shorter pause, a client need not ask whether another device has played.
LONG_PAUSE_S = 3.5
# Titles that the viewer tries in a row.
TITLES = 4
LOST = "What the viewer watched in the other region is lost."


def test(stage=PartitionedStage):
    def register(play):
        name = play.__name__.replace("_", "-")
        TESTS[name] = Test(name, play.__doc__, "other-regions", play, stage)

    return register


@test()
def fallback_hangs(stage, tv):
    """A region hangs. The client must report a seek immediately and back off from that region for later titles."""
    stage.phone_stops_in("eu", 2_400, OTHER_FILM)
    stage.set_fault("eu", stage.network.hanging)
    asked = stage.open_title()
    expect_prompt_report(stage, tv)
    stage.pass_time(asked.arrived + FALLBACK_READ_S + 1 - time.monotonic())
    try_titles(stage, tv)
    count = len(stage.requests_to("eu"))
    if count > TITLES:
        noticed = "Nothing at first, but players like this keep a region from recovering."
        raise Failure(noticed, f"it received {count} requests")

    # The client's requests so far have yet to time out.
    stage.pass_time(FALLBACK_READ_S)
    tv.stop()
    stage.set_fault("eu", network.healthy)
    stage.pass_time(PAUSE_S)
    stage.open_title(OTHER_FILM)
    stage.expect_fallback_to(LOST, 2_400)


@test()
def fallback_fails_at_first(stage, tv):
    """The other region answers the first request with 500, and then recovers."""
    stage.phone_stops_in("us", 200)
    stage.phone_stops_in("eu", 400)
    stage.set_fault("eu", network.failing)
    stage.open_title()
    stage.set_fault("eu", network.healthy)
    stage.expect_fallback_to(LOST, 400)


@test()
def fallback_after_closing(stage, tv):
    """The other region fails until the viewer has closed the film and chosen another scene on the phone."""
    stage.phone_stops_in("us", 200)
    stage.phone_stops_in("eu", 400)
    stage.set_fault("eu", network.failing)
    stage.open_title()
    tv.play(4)
    tv.stop()
    expect_report(stage, tv.position_ms)
    stage.pass_time(REACTION_S)
    stage.phone_stops_in("us", 100)
    stage.set_fault("eu", network.healthy)
    if stage.wait_until(lambda: stage.point_in("us")["position_ms"] == 400_000, seconds=PAUSE_S):
        raise Failure("The film is back at a scene the viewer already left.", "the client kept asking the other region")


@test()
def fallback_keeps_failing(stage, tv):
    """The other region returns 500 during 20 s of playback. The suite counts the requests."""
    stage.set_fault("eu", network.failing)
    asked = stage.open_title()
    tv.play(20)
    count = len(stage.requests_to("eu"))
    seconds = time.monotonic() - asked.arrived
    # The delays are at least 0.5 s, 1 s, 2 s and so on.
    if count > 2 + math.log2(2 * seconds + 1):
        noticed = "Nothing at first, but players like this keep a region from recovering."
        raise Failure(noticed, f"it received {count} requests in {seconds:.0f} s")


@test()
def fallback_too_many_requests(stage, tv):
    """A region returns 429 with `Retry-After: 600`, which must apply to that region only."""
    stage.set_fault("eu", lambda _request: network.problem(429, "rate-limited", ("Retry-After", "600")))
    asked = stage.open_title()
    expect_prompt_report(stage, tv)
    stage.pass_time(asked.arrived + PAUSE_S + 1 - time.monotonic())
    stage.phone_stops_in("ap", 2_400, OTHER_FILM)
    tv.load(OTHER_FILM)
    stage.expect_fallback_to(LOST, 2_400)
    if len(stage.requests_to("eu")) > 1:
        raise Failure("Nothing at first, but players like this overload a region.", "the client ignored `Retry-After`")


@test(HealingStage)
def fallback_then_the_heal(stage, tv):
    """Playback jumps to a future-dated position. The viewer seeks back and stops, then the partition heals."""
    tv.send("online")  # starts the app, which must not use up those seconds
    # A session that follows an erasure is timestamped after it, and so 9 s ahead.
    stage.ask_in("eu", "DELETE", f"/titles/{quote(FILM, safe='')}")
    stage.phone_stops_in("eu", 2_400)
    stage.open_title()
    stage.expect_fallback_to(LOST, 2_400)
    tv.seek(700)
    tv.stop()
    stage.heal()
    stage.expect_position("After the partition heals, the film returns to a position the viewer left.", 700_000)


@test()
def fallback_latest_position(stage, tv):
    """The viewer played one film in every region, most recently `eu`, and last rewound another in `us`."""
    stage.phone_stops_in("us", 600)
    stage.phone_stops_in("ap", 3_000)
    stage.phone_stops_in("eu", 2_400)
    stage.slow_down("ap")
    stage.open_title()
    stage.expect_fallback_to(LOST, 2_400)
    tv.stop()

    stage.phone_stops_in("eu", 2_400, OTHER_FILM)
    stage.phone_stops_in("us", 600, OTHER_FILM)
    stage.open_title(OTHER_FILM)
    stage.expect_no_fallback("The film jumps to a position the viewer already left.", 600)


@test()
def fallback_film_does_not_wait(stage, tv):
    """One region hangs while another holds the position. Playback must start at once and jump after 4 s."""
    stage.phone_stops_in("us", 600)
    stage.phone_stops_in("ap", 2_400)
    stage.set_fault("eu", stage.network.hanging)
    asked = stage.open_title()
    waited_s = time.monotonic() - asked.arrived
    if waited_s > DELAY_S:
        raise Failure("The film starts late.", f"playback waited {waited_s:.1f} s for an unresponsive region")
    stage.expect_fallback_to(LOST, 2_400)


@test()
def fallback_after_a_seek(stage, tv):
    """The viewer seeks before the other region has answered."""
    stage.phone_stops_in("us", 600)
    stage.phone_stops_in("eu", 2_400)
    has_sought = threading.Event()

    def wait_for_seek(request):
        has_sought.wait(FALLBACK_READ_S - 1)
        return network.healthy(request)

    stage.set_fault("eu", wait_for_seek)
    stage.open_title()
    tv.seek(700)
    has_sought.set()
    stage.expect_no_fallback("The film jumps away from the scene the viewer chose.", 700)


@test()
def fallback_after_a_pause(stage, tv):
    """The viewer pauses the TV, continues on the phone in `eu`, then presses play on the TV."""
    stage.open_title()
    tv.seek(1_200)
    tv.play(1)
    tv.pause()
    expect_report(stage, tv.position_ms)
    stage.pass_time(LONG_PAUSE_S)
    stage.phone_stops_in("eu", 2_400)
    tv.unpause()
    stage.expect_fallback_to(LOST, 2_400)


@test()
def fallback_named_regions(stage, tv):
    """The app has no address for `ap`, but has one for a region that the node does not list."""
    stage.configure({"eu": stage.urls["eu"], "sa": stage.urls["ap"]})
    stage.phone_stops_in("eu", 2_400)
    stage.open_title()
    stage.expect_fallback_to(LOST, 2_400)
    expect_no_request(stage, "ap")


@test(ServersStage)
def fallback_to_other_servers(stage, tv):
    """The app has a list of servers, but does not know their regions."""
    stage.phone_stops_in("us", 200)
    stage.phone_stops_in("eu", 400)
    tv.load()
    stage.expect_fallback_to(LOST, 400)


@test(HealthyStage)
def no_fallback_without_a_partition(stage, tv):
    """All links work. The viewer opens a film, pauses, and continues."""
    tv.load()
    tv.seek(700)
    tv.play(1)
    tv.pause()
    stage.pass_time(LONG_PAUSE_S)
    tv.unpause()
    tv.play(1)
    expect_no_request(stage, "us")


@test()
def fallback_later_mark(stage, tv):
    """The viewer stopped a film in `us`, then marked it as watched in `eu`."""
    stage.phone_stops_in("us", 600)
    stage.ask_in("eu", "PUT", f"/watched/{quote(FILM, safe='')}", {"watched": True})
    stage.open_title()
    stage.expect_fallback_to("A finished film resumes partway through.", 0)


@test()
def fallback_failed_start(stage, tv):
    """After the last viewing, a player wrongly started from the beginning: once in `us`, once in `eu`."""
    stage.phone_stops_in("eu", 2_400)
    stage.phone_stops_in("us", 40)
    stage.open_title()
    stage.expect_fallback_to("A failed start replaced the viewer's place.", 2_400)
    tv.stop()

    stage.phone_stops_in("us", 600, OTHER_FILM)
    stage.phone_stops_in("eu", 40, OTHER_FILM)
    stage.open_title(OTHER_FILM)
    stage.expect_no_fallback("A failed start replaced the viewer's place.", 600)


@test()
def fallback_erased_title(stage, tv):
    """The viewer erases one title in `us` and another in `eu`. The other regions still hold both positions."""
    erase_in_each_region(stage, tv, lambda content: f"/titles/{quote(content, safe='')}")


@test()
def fallback_erased_series(stage, tv):
    """The viewer erases a series in a region that has never seen the episode."""
    erase_in_each_region(stage, tv, lambda _content: f"/series/{EPISODE[0]}")


@test()
def fallback_erased_history(stage, tv):
    """The viewer erases the history up to now. Other regions still have the position."""
    erase_in_each_region(stage, tv, lambda _content: f"/history?to_ms={round(time.time() * 1_000)}")


@test()
def fallback_erased_profile(stage, tv):
    """The viewer erases the whole profile. Other regions still have the position."""
    erase_in_each_region(stage, tv, lambda _content: "")


@test()
def fallback_closed_account(stage, tv):
    """`eu` holds a newer position, but `ap` returns 410 because the account was closed there."""
    stage.phone_stops_in("us", 600)
    stage.phone_stops_in("eu", 2_400)
    stage.ask_in("ap", "DELETE", "/account")
    stage.slow_down("ap")
    stage.open_title()
    stage.expect_no_fallback("The film jumps to a position from a closed account.", 600)
    # The running session is for its own node to end.
    tv.seek(700)
    expect_report(stage, 700_000)


def erase_in_each_region(stage, tv, resource_of):
    """Erases what covers one title in `us`, and then what covers another in `eu`."""
    noticed = "The title resumes at a position that the viewer has erased."
    series, _ = EPISODE
    stage.phone_stops_in("eu", 2_400, "dark/s1e1", series)
    stage.ask_in("us", "DELETE", resource_of("dark/s1e1"))
    stage.open_title("dark/s1e1", EPISODE)
    stage.expect_no_fallback(noticed, 0)
    tv.stop()

    stage.phone_stops_in("us", 600, "dark/s1e2", series)
    stage.phone_stops_in("ap", 2_400, "dark/s1e2", series)
    stage.ask_in("eu", "DELETE", resource_of("dark/s1e2"))
    stage.slow_down("eu")
    stage.open_title("dark/s1e2", EPISODE)
    stage.expect_fallback_to(noticed, 0)
    if 2_400_000 in tv.moves:
        raise Failure(noticed, "the client moved the playhead before all regions had answered")


def try_titles(stage, tv):
    """The viewer opens several titles, and leaves each immediately."""
    for number in range(TITLES):
        tv.stop()
        tv.load(f"trailer-{number}")
        stage.pass_time(0.25)


def expect_prompt_report(stage, tv):
    """The viewer seeks, and the home node hears of it without delay."""
    tv.seek(700)
    if not stage.wait_until(lambda: any(each.has_position(700_000) for each in stage.requests_to("us")), DELAY_S):
        raise Failure("The phone does not get the new position.", "another region delayed the report")


def expect_report(stage, position_ms):
    if not stage.wait_until(lambda: stage.point_in("us")["position_ms"] == position_ms):
        raise Failure("What the viewer watches is not remembered.", "the home node never received the position")


def expect_no_request(stage, region):
    if stage.requests_to(region):
        noticed = "Nothing at first, but every player like this sends requests around the world."
        raise Failure(noticed, "the client asked a region that its node did not list")
