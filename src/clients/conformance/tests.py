"""The tests. In each, the client is the viewer's television, and the suite plays the phone.

A test's docstring is its summary, and its decorator names the section of the guide that helps, and so its
part. Each expectation begins with what the viewer would notice if it failed. planted.py has a bug for each test.
"""

import math
import re
import statistics
import threading
import time
from dataclasses import replace
from itertools import pairwise

import download_tests
import fallback_tests
import network
import place_tests
import privacy_tests
from nodes import TOKEN_LIFETIME_S
from stage import FILM, FILM_MS, TICK_MS, WAIT_S, WHILE_S, Failure, Test

TESTS = {}

# The event time of a sample can be late by the time that the request for its token took. So "later" is this much later.
LATER_S = 10
# An app that is killed may lose this much of what it played last.
KILL_LOSS_MS = 7_000
YEAR_MS = 365 * 86_400_000
# A slider that is dragged seeks this often, and this many times.
DRAG_STEP_S = 0.05
DRAG_SEEKS = 60
# After playing this long, a film must not be moved.
LATE_MAX_S = 60
# The app's timers stop for this long. At double speed, the film then moves by over a minute.
BACKGROUND_S = 33
# With a second for a busy machine. That is still less than the 4 s of a request.
WAIT_MAX_S = WAIT_S + 1
# What a viewer notices of a client that sends too much.
OVERLOAD = "Nothing at first, but players like this overload the nodes at the evening peak."


def test(section):
    def register(play):
        name = play.__name__.replace("_", "-")
        TESTS[name] = Test(name, play.__doc__, section, play)

    return register


def continue_film(stage, tv):
    """The beginning of many tests: the viewer stopped at 1,000 s on the phone, and goes on at the television."""
    stage.phone_stops_at(1_000)
    tv.load()
    tv.expect_at("The film does not start where the viewer stopped on the phone.", 1_000_000)
    tv.play(WHILE_S)


def choose_a_scene(stage, tv):
    """Like `continue_film`, with a seek. Only its event time can then keep a sample from replacing any place."""
    continue_film(stage, tv)
    tv.seek(1_100)
    tv.play(1)


# The longest tests are the first to start.
@test("tokens")
def token_expires(stage, tv):
    """The film stays paused until the session's token has expired, and then continues offline."""
    tv.load()
    expiry = time.monotonic() + TOKEN_LIFETIME_S
    tv.seek(400)
    tv.pause()
    stage.expect_position("The pause is not remembered.", 400_000)
    stage.go_offline()
    stage.pass_time(expiry - time.monotonic())
    tv.unpause()
    tv.play(WHILE_S)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched on the flight is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def answer_after_a_minute(stage, tv):
    """Offline, the viewer watches from the start for a minute at double speed. Then the network returns."""
    stage.phone_stops_at(1_000)
    stage.go_offline()
    tv.load()
    # A client may count the minute from its first sample, and take one only every second.
    playing_s = LATE_MAX_S + WHILE_S
    end = time.monotonic() + playing_s
    while (left_s := end - time.monotonic()) > 0:
        tv.report("playing", round(2 * (playing_s - left_s) * 1_000))
        stage.pass_time(TICK_MS / 1_000)
    stage.go_online()
    tv.play(3)
    if tv.moves:
        raise Failure("The film jumps away from what the viewer has been watching.", "the client moved the playhead")
    tv.stop()
    stage.expect_arrival("What the viewer watched offline never reaches the nodes.", tv.position_ms)


@test("asking-for-the-resume-point")
def unpaused_during_an_outage(stage, tv):
    """The viewer seeks, pauses and continues on the phone. The TV then plays briefly during an outage."""
    tv.load()
    tv.seek(1_200)
    tv.pause()
    stage.expect_position("The pause is not remembered.", 1_200_000)
    stage.phone_stops_at(2_400)
    stage.network.set_all(network.failing)
    stage.pass_time(4)
    tv.unpause()
    tv.play(WHILE_S)
    tv.stop()
    stage.go_online()
    stage.wait_for_queue()
    stage.expect_position("A few seconds at an old position replaced the viewer's place.", 2_400_000)


def wake_after_the_phone(stage, tv, clock_stops):
    continue_film(stage, tv)
    with tv.asleep(clock_stops):
        stage.phone_stops_at(2_400)
    tv.expect_move("The TV wakes and repeats what the viewer saw on the phone.", 2_400_000)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after waking is lost.", tv.position_ms)


@test("sleep")
def sleeps_while_playing(stage, tv):
    """The TV sleeps without pausing, the viewer continues on the phone, and the TV wakes up playing."""
    wake_after_the_phone(stage, tv, clock_stops=False)


@test("sleep")
def clock_stops_during_sleep(stage, tv):
    """The TV sleeps without pausing, and its monotonic clock stops. The viewer continues on the phone meanwhile."""
    wake_after_the_phone(stage, tv, clock_stops=True)


@test("sleep")
def closed_on_waking(stage, tv):
    """The TV sleeps while the viewer continues on the phone. On waking, it pauses a few frames later and closes."""
    choose_a_scene(stage, tv)
    with tv.asleep():
        stage.phone_stops_at(2_400)
    tv.report("paused", tv.position_ms + TICK_MS)
    tv.stop()
    stage.wait_for_queue()
    stage.expect_position("The film jumps back to where the TV fell asleep.", 2_400_000)


@test("sleep")
def wakes_offline(stage, tv):
    """The TV wakes while no node responds, and keeps playing. No other device has played."""
    continue_film(stage, tv)
    with tv.asleep(clock_stops=True):
        stage.network.set_all(stage.network.hanging)
    began = time.monotonic()
    tv.report("playing", tv.position_ms + TICK_MS)
    if (seconds := time.monotonic() - began) >= WAIT_S:
        tv.was_starved = True  # a busy machine looks the same, so allow a retry
        raise Failure("The app freezes on waking.", f"a report waited {seconds:.1f} s for the nodes")
    stage.go_offline()
    tv.play(WHILE_S)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched after waking is lost.", tv.position_ms)


@test("sleep")
def seek_on_waking(stage, tv):
    """The TV's clock stops during sleep, while the phone plays. The TV wakes offline, and the viewer picks a scene."""
    continue_film(stage, tv)
    with tv.asleep(clock_stops=True):
        stage.phone_stops_at(2_400)
        stage.go_offline()
    tv.seek(3_000)
    tv.play(2)
    tv.stop()
    stage.go_online()
    stage.expect_position("The scene that the viewer picked after waking is lost.", tv.position_ms)


@test("sleep")
def offline_before_sleep(stage, tv):
    """The viewer watches offline. The TV's clock stops during sleep, while the phone plays. The TV wakes online."""
    stage.go_offline()
    tv.load()
    tv.seek(1_200)
    tv.pause()
    with tv.asleep(clock_stops=True):
        stage.phone_stops_at(2_400)
        stage.pass_time(LATER_S)
    stage.pass_time(2)  # as on a real device, a request from before the sleep finds no network
    stage.go_online()
    stage.expect_arrival("What the viewer watched offline is lost.", 1_200_000)
    stage.expect_position("The film jumps back to where the TV fell asleep.", 2_400_000)


@test("offline-use")
def killed_after_waking(stage, tv):
    """The viewer watches offline, and the TV sleeps. It wakes, plays for a moment, and the app is killed."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(2 * WHILE_S)
    with tv.asleep():
        pass
    tv.play(1)
    tv.pause()
    stage.pass_time(2)
    tv.kill()
    stage.go_online()
    tv.send("online")
    stage.expect_position("What the viewer watched before and after the TV slept is lost.", tv.position_ms)


@test("sleep")
def background_playback(stage, tv):
    """The film plays on at double speed while the app's timers are stopped. Early on, the phone plays it briefly."""
    choose_a_scene(stage, tv)
    stage.pass_time(LATER_S)
    stage.phone_stops_at(3_000)
    stage.pass_time(BACKGROUND_S - LATER_S)
    reached_ms = tv.position_ms + 2 * BACKGROUND_S * 1_000
    tv.report("playing", reached_ms)
    tv.play(2)
    tv.stop()
    stage.expect_position("What the viewer heard with the screen off is lost.", reached_ms + 2_000)


@test("sleep")
def sleep_after_background_playback(stage, tv):
    """The film plays on while the app's timers are stopped. Then the TV sleeps while the phone plays."""
    choose_a_scene(stage, tv)
    stage.pass_time(BACKGROUND_S)
    with tv.asleep():
        stage.phone_stops_at(2_400)
    tv.report("paused", tv.position_ms + BACKGROUND_S * 1_000)
    tv.stop()
    stage.wait_for_queue()
    stage.expect_position("The film jumps back to where the TV fell asleep.", 2_400_000)


def kill_after_background_playback(stage, tv, rate):
    continue_film(stage, tv)
    stage.go_offline()
    stage.pass_time(BACKGROUND_S)
    reached_ms = tv.position_ms + round(rate * BACKGROUND_S * 1_000)
    tv.report("paused", reached_ms)
    stage.pass_time(2)
    tv.kill()
    stage.go_online()
    stage.wait_for_queue()
    stage.expect_position("What the viewer heard with the screen off is lost.", reached_ms)


@test("offline-use")
def killed_after_background_playback(stage, tv):
    """Offline, the film plays on at double speed while the app's timers are stopped. The app pauses and is killed."""
    kill_after_background_playback(stage, tv, rate=2)


@test("offline-use")
def killed_after_slow_background_playback(stage, tv):
    """Like `killed-after-background-playback`, but at half speed, so that the rest of the gap looks like sleep."""
    kill_after_background_playback(stage, tv, rate=0.5)


@test("retries")
def network_returns(stage, tv):
    """The viewer seeks offline. Once the client has backed off, the OS reports that the network is back."""
    tv.load()
    stage.go_offline()
    began = time.monotonic()
    tv.seek(2_000)
    # After five failures at each node, the next delay is at least 8 s.
    stage.wait_until(lambda: len(stage.network.heartbeats_since(began)) >= 5 * len(stage.network.urls), seconds=20)
    stage.pass_time(0.5)
    began = time.monotonic()
    stage.go_online()
    if not stage.wait_until(lambda: stage.network.heartbeats_since(began), seconds=6):
        raise Failure("The phone gets the position up to a minute late.", "the client waited for its scheduled retry")


@test("retries")
def long_outage(stage, tv):
    """All nodes fail for 20 s while the film plays. The suite counts the requests."""
    continue_film(stage, tv)
    stage.network.set_all(network.failing_slowly)
    began = time.monotonic()
    tv.play(20)
    count = sum(each.arrived > began for each in stage.network.requests)
    seconds = time.monotonic() - began
    # The delays are at least 0.5 s, 1 s, 2 s and so on. Two more rounds may have been planned before.
    rounds = 1 + math.log2(2 * seconds + 1) + 2
    if count > rounds * len(stage.network.urls):
        noticed = "A million such players keep the nodes from coming back."
        raise Failure(noticed, f"the client sent {count} requests in {seconds:.0f} s")
    stage.go_online()
    tv.stop()
    stage.expect_position("What the viewer watched during the outage is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def credential_hangs(stage, tv):
    """The viewer opens the film, and the app's first credential callback never returns."""
    stage.phone_stops_at(1_000)
    tv.send("credential-hangs")
    tv.load()
    tv.play(10)
    tv.expect_move("The film keeps playing from the beginning.", 1_000_000)


@test("samples")
def rare_reports(stage, tv):
    """The app passes the position to the client only every 10 s."""
    stage.phone_stops_at(1_000)
    tv.load()
    tv.expect_at("The film does not start where the viewer stopped on the phone.", 1_000_000)
    tv.report("playing", 1_000_000)
    for position_ms in (1_010_000, 1_020_000):
        stage.pass_time(10)
        tv.report("playing", position_ms)
    tv.stop()
    stage.expect_position("Nothing that the viewer watches is remembered.", 1_020_000)


@test("asking-for-the-resume-point")
def resume(stage, tv):
    """The viewer stops on the phone, continues on the TV and stops again."""
    continue_film(stage, tv)
    tv.stop()
    stage.expect_position("The phone does not resume where the TV stopped.", tv.position_ms)


@test("asking-for-the-resume-point")
def watch_again(stage, tv):
    """The viewer reopens a film after finishing it."""
    stage.phone_stops_at(FILM_MS // 1_000, event="ended")
    tv.load()
    tv.expect_at("The film starts at its last second.", 0)


def expect_short_wait(stage, start):
    """Calls `start` while all nodes hang. A busy machine can delay the client, so it has three attempts."""
    stage.network.set_all(stage.network.hanging)
    for _ in range(3):
        began = time.monotonic()
        start()
        seconds = time.monotonic() - began
        if seconds <= WAIT_MAX_S:
            return
        if seconds > 2 * WAIT_MAX_S:
            break
    raise Failure("The viewer stares at a frozen screen.", f"playback waited {seconds:.1f} s for the nodes")


@test("asking-for-the-resume-point")
def nodes_hang_at_the_start(stage, tv):
    """The viewer opens the film while all nodes accept connections but never respond."""
    tv.send("online")  # the start of the app does not count
    expect_short_wait(stage, tv.load)


@test("asking-for-the-resume-point")
def nodes_hang_after_a_pause(stage, tv):
    """The viewer unpauses while all nodes accept connections but never respond."""
    continue_film(stage, tv)
    tv.pause()
    stage.pass_time(WHILE_S)
    expect_short_wait(stage, tv.unpause)


@test("asking-for-the-resume-point")
def slow_start(stage, tv):
    """The nodes do not answer until the film has played for a second."""
    stage.phone_stops_at(1_000)
    gate = network.Gate()
    stage.network.set_all(gate)
    tv.load()
    tv.play(1)
    gate.open()
    tv.expect_move("The film keeps playing from the beginning.", 1_000_000)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after the jump is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def seek_before_the_answer(stage, tv):
    """The nodes do not answer until the film has started and the viewer has chosen a scene."""
    stage.phone_stops_at(1_000)
    gate = network.Gate()
    stage.network.set_all(gate)
    tv.load()
    tv.play(0.5)
    tv.seek(3_000)
    gate.open()
    tv.play(WHILE_S)
    tv.stop()
    if tv.moves:
        raise Failure("The film jumps away from the scene the viewer chose.", "the client moved the playhead")
    stage.expect_position("The scene the viewer chose is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def slow_after_a_pause(stage, tv):
    """The viewer pauses and continues on the phone. The nodes do not answer until the TV is playing again."""
    continue_film(stage, tv)
    tv.pause()
    stage.expect_position("The pause is not remembered.", tv.position_ms)
    stage.phone_stops_at(2_400)
    stage.pass_time(WHILE_S)
    gate = network.Gate()
    stage.network.set_all(gate)
    tv.unpause()
    tv.play(1)
    gate.open()
    tv.expect_move("The TV repeats what the viewer has seen on the phone.", 2_400_000)


def leave_an_old_position(stage, tv):
    """The viewer stops at 200 s on the television, and then at 2,400 s on the phone."""
    tv.load()
    tv.seek(200)
    tv.stop()
    stage.expect_position("The seek is not remembered.", 200_000)
    # The response to a later arrival would tell the television where the phone has stopped.
    stage.expect_field("The stop is not remembered.", "event", "stopped")
    stage.phone_stops_at(2_400)


def start_during_an_outage(stage, tv):
    leave_an_old_position(stage, tv)
    stage.network.set_all(network.failing)
    tv.load()
    tv.play(WHILE_S)


@test("asking-for-the-resume-point")
def outage_at_the_start(stage, tv):
    """The viewer moves from the TV to the phone and back. All nodes fail for the first 5 s of playback."""
    start_during_an_outage(stage, tv)
    # Nodes that have just come back are slow. The network was never gone, so the system says nothing.
    stage.network.set_all(network.slow)
    tv.expect_move("The viewer's place is lost in the outage.", 2_400_000)
    stage.network.set_all(network.healthy)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after the jump is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def closed_during_an_outage(stage, tv):
    """All nodes fail, so the film starts at an old position. The viewer closes it after a few seconds."""
    start_during_an_outage(stage, tv)
    tv.stop()
    stage.go_online()
    stage.wait_for_queue()
    stage.expect_position("A few seconds at an old position replaced the viewer's place.", 2_400_000)


@test("asking-for-the-resume-point")
def opened_twice_during_an_outage(stage, tv):
    """During an outage, the viewer watches, closes and reopens the film. Then the nodes recover."""
    tv.load()
    tv.seek(200)
    tv.stop()
    stage.expect_position("The seek is not remembered.", 200_000)
    stage.network.set_all(network.failing)
    tv.load()
    tv.play(WHILE_S)
    tv.stop()
    tv.load()
    start_ms = tv.position_ms
    stage.go_online()
    tv.play(WHILE_S)
    # A client without local positions has started at 0, and rightly moves there.
    if start_ms > 200_000 and 200_000 in tv.moves:
        raise Failure("The film jumps back to its own older position.", "the client moved the playhead to 200 s")


@test("asking-for-the-resume-point")
def erased_during_a_pause(stage, tv):
    """The viewer pauses the TV, erases the film from the history and presses play."""
    continue_film(stage, tv)
    tv.pause()
    paused_ms = tv.position_ms
    stage.expect_position("The pause is not remembered.", paused_ms)
    stage.phone_erases()
    stage.pass_time(WHILE_S)
    tv.unpause()
    tv.expect_at("The film jumps when the viewer presses play.", paused_ms)


@test("offline-use")
def killed_during_an_outage(stage, tv):
    """All nodes fail, so the film starts at an old position. The app is killed after a few seconds."""
    start_during_an_outage(stage, tv)
    tv.pause()
    stage.pass_time(2)
    tv.kill()
    stage.go_online()
    stage.wait_for_queue()
    stage.expect_position("A few seconds at an old position replaced the viewer's place.", 2_400_000)


@test("offline-use")
def reopen_during_an_outage(stage, tv):
    """The viewer closes the film and the nodes store its position. The app restarts and opens it in an outage."""
    continue_film(stage, tv)
    tv.stop()
    stopped_ms = tv.position_ms
    stage.expect_position("The phone does not resume where the TV stopped.", stopped_ms)
    stage.pass_time(2)
    tv.kill()
    stage.network.set_all(network.failing)
    tv.load()
    tv.expect_at("The film does not start where the viewer closed it.", stopped_ms)


def fall_back_after_a_seek(tv):
    """Returns the position before the fall."""
    tv.load()
    tv.seek(1_860)
    tv.play(WHILE_S)
    reached_ms = tv.position_ms
    tv.position_ms = 0
    tv.play(WHILE_S)
    tv.stop()
    return reached_ms


@test("samples")
def falls_back_after_a_seek(stage, tv):
    """The viewer seeks and watches. After an error, the player restarts from 0 and is closed."""
    reached_ms = fall_back_after_a_seek(tv)
    stage.wait_for_queue()
    noticed = "The first seconds of the film replaced the viewer's place."
    stage.expect_position(noticed, 1_860_000, up_to_ms=reached_ms)


@test("offline-use")
def reopen_after_a_fall_offline(stage, tv):
    """Offline, the player resets to 0 after a seek. The viewer reopens the film, still offline."""
    stage.go_offline()
    reached_ms = fall_back_after_a_seek(tv)
    tv.load()
    tv.expect_at("The first seconds of the film replaced the viewer's place.", 1_860_000, reached_ms)


@test("samples")
def rewind(stage, tv):
    """The viewer seeks back to the first minute and keeps watching."""
    continue_film(stage, tv)
    tv.seek(30)
    tv.play(2)
    tv.stop()
    stage.expect_position("What the viewer watched after going back is not remembered.", tv.position_ms)


@test("samples")
def start_over(stage, tv):
    """The viewer chooses "play from the beginning" and stops after a few seconds."""
    stage.phone_stops_at(1_000)
    tv.load()
    tv.report("restarted", 0)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after starting over is not remembered.", tv.position_ms)


@test("samples")
def stop_by_rewinding(stage, tv):
    """The viewer closes the player. The app pauses it and seeks to 0."""
    continue_film(stage, tv)
    tv.pause()
    left_ms = tv.position_ms
    tv.seek(0)
    tv.stop()
    stage.wait_for_queue()
    stage.expect_position("Closing the player wipes the resume point.", left_ms)


@test("samples")
def rewind_and_play(stage, tv):
    """The viewer pauses, drags the slider to 0, and plays from there."""
    continue_film(stage, tv)
    tv.pause()
    tv.seek(0)
    tv.unpause()
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after rewinding is not remembered.", tv.position_ms)


@test("samples")
def seek_and_leave(stage, tv):
    """The viewer pauses, drags the slider to 0 and then to minute 40, and leaves."""
    continue_film(stage, tv)
    tv.pause()
    tv.seek(0)
    stage.pass_time(1)
    tv.seek(2_400)
    tv.stop()
    stage.expect_position("The film does not resume at the chosen scene.", 2_400_000)


@test("samples")
def opened_by_mistake(stage, tv):
    """The player ignores the resume point and shows a later scene. The viewer closes it after a second."""
    stage.phone_stops_at(1_000)
    tv.load()
    tv.position_ms = 3_000_000
    tv.play(1)
    tv.stop()
    stage.wait_for_queue()
    stage.expect_position("One second of the wrong scene replaced the viewer's place.", 1_000_000)


@test("samples")
def stop_in_the_credits(stage, tv):
    """The viewer stops 98 % of the way through the film."""
    tv.load()
    tv.seek(5_880)
    tv.play(2)
    tv.stop()
    stage.expect_watched("The film has no check mark and stays in continue watching.")


@test("samples")
def unknown_length(stage, tv):
    """The player does not know the title's duration."""
    tv.load(duration_ms=0)
    tv.seek(700)
    tv.play(2)
    tv.stop()
    stage.expect_position("The title starts from the beginning.", tv.position_ms)
    if stage.points()[0]["watched"]:
        raise Failure("The title has a check mark, although the viewer is partway through.", "the title is watched")


@test("samples")
def paused_television_closes(stage, tv):
    """The viewer pauses the TV and continues on the phone. Later, the TV is turned off."""
    choose_a_scene(stage, tv)
    tv.pause()
    stage.expect_position("The pause is not remembered.", tv.position_ms)
    stage.phone_stops_at(2_400)
    stage.pass_time(LATER_S)
    # Players still show a frame or two after they have reported the pause.
    tv.report("stopped", tv.position_ms + 40)
    stage.wait_for_queue()
    stage.expect_position("The film jumps back to where the TV was paused.", 2_400_000)


@test("asking-for-the-resume-point")
def play_after_the_phone(stage, tv):
    """The viewer pauses the TV, continues on the phone, then presses play on the TV."""
    continue_film(stage, tv)
    tv.pause()
    stage.expect_position("The pause is not remembered.", tv.position_ms)
    stage.phone_stops_at(2_400)
    stage.pass_time(WHILE_S)
    tv.unpause()
    tv.expect_at("The TV repeats what the viewer has seen on the phone.", 2_400_000)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer then watched on the TV is lost.", tv.position_ms)


@test("asking-for-the-resume-point")
def hardly_begun(stage, tv):
    """The viewer pauses the TV after a second, watches on the phone, then presses play on the TV."""
    tv.load()
    tv.play(1)
    tv.pause()
    stage.pass_time(LATER_S)
    stage.phone_stops_at(2_400)
    tv.unpause()
    tv.expect_at("The TV repeats what the viewer has seen on the phone.", 2_400_000)


@test("asking-for-the-resume-point")
def first_play_after_the_phone(stage, tv):
    """The TV loads the film and waits. The viewer watches on the phone before pressing play on the TV."""
    stage.phone_stops_at(1_000)
    tv.load()
    stage.pass_time(WHILE_S)
    stage.phone_stops_at(2_400)
    tv.unpause()
    tv.expect_at("The TV repeats what the viewer has seen on the phone.", 2_400_000)


@test("asking-for-the-resume-point")
def pause_alone(stage, tv):
    """The viewer watches a film again, pauses in its first minute, and continues. No other device has played."""
    stage.phone_stops_at(FILM_MS // 1_000, event="ended")
    tv.load()
    tv.play(WHILE_S)
    tv.pause()
    paused_ms = tv.position_ms
    stage.pass_time(WHILE_S)
    tv.unpause()
    tv.expect_at("The film jumps when the viewer presses play.", paused_ms)


@test("sending")
def busy_nodes(stage, tv):
    """The nodes ask for a heartbeat every 5 s."""
    interval_s = 5
    stage.network.set_all(network.requesting_interval(interval_s * 1_000))
    continue_film(stage, tv)
    stage.expect_position("Other devices see no progress during playback.", 1_000_001, up_to_ms=tv.position_ms)
    # Only from here on must the client know the interval.
    began = time.monotonic()
    tv.play(12)
    count = len(stage.network.heartbeats_since(began))
    seconds = time.monotonic() - began
    # One request may have been on its way, and one may have been planned before.
    if count > seconds / interval_s + 3:
        raise Failure(OVERLOAD, f"the client sent {count} heartbeat requests in {seconds:.0f} s")


@test("sending")
def steady_interval(stage, tv):
    """The nodes ask for a heartbeat every 2 s, and the client must keep to that interval."""
    interval_s = 2
    stage.network.set_all(network.requesting_interval(interval_s * 1_000))
    continue_film(stage, tv)
    began = time.monotonic()
    tv.play(7 * interval_s)
    times = [began, *(each.arrived for each in stage.network.heartbeats_since(began)), time.monotonic()]
    # The median, because a busy machine delays some requests.
    gap_s = statistics.median(later - earlier for earlier, later in pairwise(times))
    if not 0.75 < gap_s / interval_s < 1.3:
        noticed = OVERLOAD if gap_s < interval_s else "The phone is further behind the TV than it should be."
        raise Failure(noticed, f"the client reported every {gap_s:.1f} s instead of every {interval_s} s")


@test("less-traffic")
def one_heartbeat_a_request(stage, tv):
    """The nodes ask for a heartbeat every 3 s. Each request must carry only the latest sample, as an object."""
    stage.network.set_all(network.requesting_interval(3_000))
    began = time.monotonic()
    continue_film(stage, tv)
    tv.play(WHILE_S)
    stage.expect_position("Other devices see no progress during playback.", 1_000_001, up_to_ms=tv.position_ms)
    requests = stage.network.heartbeats_since(began)
    if (most := max(len(each.heartbeats) for each in requests)) > 1:
        raise Failure(OVERLOAD, f"a request carried {most} heartbeats, of which the node keeps one")
    if any(each.body.lstrip().startswith(b"[") for each in requests):
        raise Failure(OVERLOAD, "the client sent a single heartbeat as an array, so each response has a body")
    if len({each.heartbeats[0].get("seq") for each in requests}) < len(requests):
        raise Failure(OVERLOAD, "the client resent a heartbeat already acknowledged with 204")


@test("sending")
def watch_at_busy_nodes(stage, tv):
    """The nodes ask for a heartbeat every 10 s during uninterrupted playback."""
    stage.network.set_all(network.requesting_interval(10_000))
    continue_film(stage, tv)
    tv.play(2 * WHILE_S)
    stage.expect_position("Other devices see no progress during playback.", 1_003_000, up_to_ms=tv.position_ms)


@test("sending")
def events_are_kept(stage, tv):
    """Offline, the viewer watches, pauses, watches, seeks, watches and stops. Only `playing` replaces `playing`."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(3)
    tv.pause()
    tv.play(3)
    tv.seek(2_000)
    tv.play(3)
    tv.stop()
    stage.let_it_try()
    began = time.monotonic()
    stage.go_online()
    stage.expect_position("What the viewer watched offline is lost.", tv.position_ms)

    def sent_events():
        heartbeats = [each for request in stage.network.heartbeats_since(began) for each in request.heartbeats]
        by_seq = {each["seq"]: each.get("event", "playing") for each in heartbeats}
        return [by_seq[seq] for seq in sorted(by_seq)]

    expected = ["playing", "paused", "playing", "seeked", "playing", "stopped"]
    if not stage.wait_until(lambda: sent_events() == expected, seconds=WHILE_S):
        events = sent_events()
        noticed = OVERLOAD if len(events) > len(expected) else "After some outages, a position or a check mark is lost."
        raise Failure(noticed, f"the client sent {events} instead of {expected}")


@test("sending")
def two_titles_offline(stage, tv):
    """Offline, the viewer switches titles. The player never reports that the first one stopped."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(10)
    last_ms = tv.position_ms
    tv.load("nosferatu")
    tv.play(3)
    stage.go_online()
    stage.expect_position("The position in the first title is lost.", last_ms - KILL_LOSS_MS, up_to_ms=last_ms)


@test("sending")
def player_falls_back(stage, tv):
    """Offline, the player resets to 0 without a seek and keeps playing. The viewer closes it."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(10)
    last_ms = tv.position_ms
    tv.position_ms = 0
    tv.play(3)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched offline is lost.", last_ms - KILL_LOSS_MS, up_to_ms=last_ms)


def drag(stage, tv, start_s):
    """Drags the slider. Returns when each seek began."""
    times = []
    for step in range(DRAG_SEEKS):
        stage.pass_time(DRAG_STEP_S)
        times.append(time.monotonic())
        tv.seek(start_s + 5 * step)
    return times


@test("less-traffic")
def drag_the_slider(stage, tv):
    """The viewer drags the slider for 3 s at 20 seeks per second. The final position must arrive within 1 s."""
    tv.load()
    # A busy machine can delay one request, so the client has three attempts to be in time.
    for start_s in (1_000, 2_000, 3_000):
        began = time.monotonic()
        times = drag(stage, tv, start_s)
        stage.expect_position("The phone does not know where the viewer dragged the slider.", tv.position_ms)
        requests = stage.network.heartbeats_since(began)
        # If the machine has held up the suite, the client has seen one drag end and another begin.
        drags = 1 + sum(later - earlier > 5 * DRAG_STEP_S for earlier, later in pairwise(times))
        if len(requests) > 3 + 2 * drags:
            raise Failure(OVERLOAD, f"the client sent {len(requests)} requests for {DRAG_SEEKS} seeks")
        delay_s = next(each.arrived for each in requests if each.has_position(tv.position_ms)) - times[-1]
        if delay_s <= 1:
            return
    raise Failure("The seek reaches the phone late.", f"the final position arrived after {delay_s:.1f} s")


@test("offline-use")
def few_writes(stage, tv):
    """The film plays while the nodes are healthy. The client must write its files only every few seconds."""
    continue_film(stage, tv)
    began = time.monotonic()
    versions = [stage.file_versions()]
    for _ in range(15_000 // TICK_MS):
        stage.pass_time(TICK_MS / 1_000)
        tv.report("playing", tv.position_ms + TICK_MS)
        versions.append(stage.file_versions())
    count = sum(earlier != later for earlier, later in pairwise(versions))
    seconds = time.monotonic() - began
    if count > seconds / 2:
        noticed = "Nothing at first, but the TV's flash memory wears out."
        raise Failure(noticed, f"the client wrote its files at least {count} times in {seconds:.0f} s")


@test("sending")
def pause_at_busy_nodes(stage, tv):
    """The nodes ask for a heartbeat every 10 minutes. The viewer pauses and picks up the phone."""
    stage.network.set_all(network.requesting_interval(600_000))
    tv.load()
    tv.seek(1_000)
    # With the response to this seek, the client knows the interval.
    stage.expect_position("The phone does not see the seek.", 1_000_000)
    tv.play(WHILE_S)
    tv.pause()
    stage.expect_position("The phone does not see the pause.", tv.position_ms)


@test("continue-watching")
def home_screen(stage, tv):
    """The viewer starts one film on the phone, then another on the TV."""
    stage.phone_stops_at(1_000, content="nosferatu")
    tv.load()
    tv.seek(700)
    tv.stop()
    stage.expect_position("The film starts from the beginning.", 700_000)
    tv.expect_list("The home screen does not offer what the viewer started.", [FILM, "nosferatu"])


@test("continue-watching")
def one_card_a_show(stage, tv):
    """The viewer leaves two episodes of a show unfinished."""
    for content, following in pairwise(["dark/s1e1", "dark/s1e2", "dark/s1e3"]):
        tv.load(content, episode=("dark", following))
        tv.seek(700)
        tv.stop()
        stage.expect_position("The episode starts from the beginning.", 700_000, content=content)
    tv.expect_list("The home screen does not show just the latest episode.", ["dark/s1e2"])


@test("episodes-and-short-titles")
def next_episode(stage, tv):
    """The viewer watches an episode to the end."""
    tv.load("dark/s1e1", episode=("dark", "dark/s1e2"))
    tv.seek(FILM_MS // 1_000 - 2)
    tv.play(1.5)
    tv.report("ended", FILM_MS)
    tv.stop()
    stage.expect_watched("The episode has no check mark.", content="dark/s1e1")
    tv.expect_list("The home screen does not offer the next episode.", ["dark/s1e2"])


@test("audio-and-subtitles")
def choose_the_audio(stage, tv):
    """The viewer picks an audio track offline and the app restarts. She changes it on the phone, then clears it."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.send("state", "audio=de")
    tv.play(WHILE_S)
    tv.stop()
    stage.let_it_try()
    tv.kill()
    stage.go_online()
    tv.send("online")
    stage.expect_field("The viewer's choice of audio is lost.", "state", "audio=de")

    stage.phone_stops_at(2_000, state="audio=fr")
    tv.load()
    tv.expect_at("The film does not start where the viewer stopped on the phone.", 2_000_000)
    tv.expect_list("The film starts without the audio that the viewer chose.", ["audio=fr"], ("stored-state",))
    tv.send("state")
    tv.play(WHILE_S)
    stage.expect_field("The viewer cannot return to the default audio.", "state", None)


@test("live-streams")
def live_stream(stage, tv):
    """The viewer watches a match 10 s behind the live edge. The duration grows as it plays."""
    tv.load(duration_ms=1_800_000)
    tv.send("length", 1_800_000, "live")
    tv.seek(1_790)
    for _ in range(WHILE_S):
        tv.play(1)
        tv.send("length", tv.position_ms + 10_000, "live")
    tv.stop()
    stage.expect_position("The match starts from the beginning.", tv.position_ms)
    stage.expect_field("The match has a check mark, although it is still in progress.", "watched", False)
    tv.expect_list("The home screen does not offer the match.", [FILM])


@test("live-streams")
def stream_breaks_off(stage, tv):
    """The stream is cut off at 2,400 s of 6,000 s, which the player mistakes for the film's duration."""
    tv.load()
    tv.seek(2_396)
    tv.play(2)
    tv.send("length", 2_400_000)
    tv.play(1.5)
    tv.report("ended", 2_400_000)
    tv.stop()
    stage.expect_position("The film does not resume where it was cut off.", 2_400_000)
    stage.expect_field("The film has a check mark, although the viewer saw less than half of it.", "watched", False)


@test("marks-and-dismissals")
def skip_to_the_next_episode(stage, tv):
    """The viewer presses "next episode" long before the credits. Playback continues briefly."""
    tv.load("dark/s1e1", episode=("dark", "dark/s1e2"))
    tv.seek(5_000)
    tv.play(2)
    tv.send("skip")
    tv.play(1)
    tv.stop()
    stage.expect_watched("The episode has no check mark.", content="dark/s1e1")
    tv.expect_list("The home screen does not offer the next episode.", ["dark/s1e2"])


@test("marks-and-dismissals")
def mark_offline(stage, tv):
    """Offline, the viewer marks one film watched and another unwatched. The app restarts before reconnecting."""
    stage.phone_stops_at(1_000)
    stage.phone_stops_at(FILM_MS // 1_000, content="nosferatu", event="ended")
    stage.go_offline()
    stage.pass_time(2)
    tv.send("watched", FILM, "true")
    tv.send("watched", "nosferatu", "false")
    stage.pass_time(WHILE_S)
    tv.kill()
    stage.go_online()
    tv.send("online")
    stage.expect_watched("The mark is lost.")
    stage.expect_field("The other film keeps its check mark.", "watched", False, content="nosferatu")


@test("marks-and-dismissals")
def dismiss_and_undo(stage, tv):
    """The viewer dismisses and restores a film, then goes offline, dismisses two and restores one."""
    stage.phone_stops_at(1_000, content="nosferatu")
    stage.phone_stops_at(1_000)
    stage.pass_time(2)
    tv.send("dismissed", FILM, "true")
    tv.expect_list("The film stays in the row.", ["nosferatu"])
    tv.send("dismissed", FILM, "false")
    stage.expect_field("The film does not return to the row.", "dismissed", False)
    stage.go_offline()
    tv.send("dismissed", FILM, "true")
    tv.send("dismissed", "nosferatu", "true")
    tv.send("dismissed", FILM, "false")
    stage.go_online()
    tv.expect_list("The row does not reflect the viewer's offline changes.", [FILM])

    # The slower a request for a token, the later its anchor. That must not reorder two commands.
    gate = network.Gate()
    stage.network.set_all(gate)
    tv.send("dismissed", FILM, "false")
    stage.pass_time(0.5)
    tv.send("dismissed", FILM, "true")
    stage.pass_time(0.5)
    gate.open()
    stage.expect_field("On a slow network, the earlier of two choices wins.", "dismissed", True)


@test("marks-and-dismissals")
def marks_are_forbidden(stage, tv):
    """The credential lacks the `write` scope. The viewer marks another title, then opens the film."""

    def forbid_commands(request):
        return network.problem(403, "forbidden") if b'"commands"' in request.body else network.healthy(request)

    stage.phone_stops_at(1_000)
    stage.network.set_all(forbid_commands)
    tv.send("watched", "nosferatu", "true")
    stage.wait_until(lambda: any(b'"commands"' in each.body for each in list(stage.network.requests)))
    tv.load()
    tv.expect_at("One mark keeps all films from resuming.", 1_000_000)


@test("continue-watching")
def page_of_a_show(stage, tv):
    """The viewer marks a show's first two episodes as watched and opens its page."""
    show = "shows/dark"
    tv.send("watched", "dark/s1e1", "true", show, "dark/s1e2")
    tv.send("watched", "dark/s1e2", "true", show, "dark/s1e3")
    expected = ["dark/s1e3", "dark/s1e1", "dark/s1e2"]
    tv.expect_list("The page lacks the next episode or the check marks.", expected, command=("show", show))


@test("continue-watching")
def list_of_shows(stage, tv):
    """The viewer has finished one show and begun another. The app asks about all her shows, then about some."""
    stage.phone_stops_at(FILM_MS // 1_000, "dark/s1e8", event="ended", series="dark")
    tv.send("watched", "tom/s1e1", "true", "tom&jerry+co", "tom/s1e2")
    finished = "dark,1,dark/s1e8,"
    begun = "tom&jerry+co,1,tom/s1e1,tom/s1e2"
    tv.expect_list("The home screen cannot tell where a new season follows.", [begun, finished], ("shows",))
    tv.expect_list("The grid shows the wrong progress.", [begun], ("shows", "tom&jerry+co", "unseen"))
    unseen = [f"unseen-{number}" for number in range(100)]
    tv.expect_list("A grid of over 100 shows has the wrong progress.", [finished], ("shows", *unseen, "dark"))

    # A page holds 1,000 series, so these push the finished show onto the second.
    rows = [{"content": f"show-{number}/s1e1", "series": f"show-{number}", "watched": True} for number in range(1_000)]
    for start in range(0, len(rows), 250):  # to stay within the size of a request
        stage.import_rows(rows[start : start + 250])
    tv.expect_list("A show that the viewer finished long ago is missing.", [finished], ("shows", *unseen, "dark"))


@test("less-traffic")
def nearest_node(stage, tv):
    """The first node in the list is far away. After a network change, the second is the distant one."""
    first, second = stage.network.faults

    def expect_reports_at(near):
        def reports_there():
            tv.play(WHILE_S)
            requests = stage.network.heartbeats_since(began)
            if requests and requests[-1].node == near:
                return True
            tv.send("online")  # a busy machine can spoil a measurement
            return False

        if not stage.wait_until(reports_there):
            raise Failure("Each film starts late.", "the client kept using the distant node")

    stage.network.faults = {first: network.slow, second: network.healthy}
    began = time.monotonic()
    tv.load()
    expect_reports_at(second)
    stage.network.faults = {first: network.healthy, second: network.slow}
    tv.send("online")
    expect_reports_at(first)


@test("retries")
def node_hangs(stage, tv):
    """The client's node stops responding during playback."""
    continue_film(stage, tv)
    stage.network.set_current(stage.network.hanging)
    tv.play(2)
    tv.stop()
    stage.expect_position("The viewer's position is lost, although the other node is healthy.", tv.position_ms)


@test("retries")
def gateway_forbids(stage, tv):
    """During playback, a gateway in front of the client's node starts returning 403."""
    continue_film(stage, tv)
    stage.network.set_current(network.forbidding_gateway)
    tv.play(2)
    tv.stop()
    stage.expect_position("The viewer's position is lost, although the other node is healthy.", tv.position_ms)


@test("retries")
def credential_refused(stage, tv):
    """The viewer watches while nodes reject an expired access token with 401. Later, authentication succeeds."""
    stage.network.set_all(lambda _request: network.problem(401, "unauthorized"))
    tv.load()
    tv.seek(2_000)
    tv.stop()
    stage.wait_until(lambda: any(each.path.startswith("/v1/sync") for each in list(stage.network.requests)), seconds=10)
    stage.pass_time(1)
    stage.go_online()
    stage.expect_position("What the viewer watched meanwhile is lost.", 2_000_000)


@test("retries")
def captive_portal(stage, tv):
    """For a while, a hotel's captive portal answers every request with 200."""
    continue_film(stage, tv)
    stage.network.set_all(network.captive_portal)
    tv.play(2)
    tv.stop()
    stage.let_it_try()
    stage.go_online()
    stage.expect_position("What the viewer watched in the hotel is lost.", tv.position_ms)


@test("retries")
def empty_captive_portal(stage, tv):
    """For a while, a hotel network returns 204 or 200 with no body or Playmark headers."""
    tv.load()
    began = time.monotonic()
    stage.network.faults = dict(zip(stage.network.faults, map(network.empty_success, (204, 200))))
    tv.seek(2_000)
    # A client that believes a response sends no further request.
    stage.wait_until(lambda: len(stage.network.heartbeats_since(began)) >= 2, seconds=10)
    stage.go_online()
    stage.expect_position("The viewer's seek in the hotel is lost.", 2_000_000)


@test("retries")
def too_many_requests(stage, tv):
    """The nodes return 429 with `Retry-After: 5` while the viewer seeks back and forth."""
    refused = []

    def limit(request):
        if refused and request.arrived > refused[0].arrived + 5:
            return network.healthy(request)
        refused.append(request)
        return network.problem(429, "too-many-requests", ("Retry-After", "5"))

    continue_film(stage, tv)
    stage.network.set_all(limit)
    for position_s in range(2_000, 2_800, 100):
        tv.seek(position_s)
        stage.pass_time(0.5)
    tv.stop()
    stage.wait_until(lambda: refused and time.monotonic() > refused[0].arrived + 5)
    # A second request may have been on its way.
    if len(refused) > 2:
        noticed = "The limit lasts longer and also affects the viewer's other devices."
        raise Failure(noticed, f"the client sent {len(refused) - 1} more requests during the 5 s")
    stage.expect_position("The phone does not get the position after the rate limit ends.", tv.position_ms)


@test("samples")
def late_request(stage, tv):
    """The viewer seeks forward, then back. The first request arrives several seconds after the second."""
    is_held = threading.Event()
    may_arrive = threading.Event()
    has_arrived = threading.Event()

    def delay(request):
        if is_held.is_set() or not request.has_position(3_000_000):
            return network.healthy(request)
        is_held.set()
        may_arrive.wait()
        response = network.healthy(request)
        has_arrived.set()
        return response

    tv.load()
    stage.network.set_all(delay)
    tv.seek(3_000)
    if not stage.wait_until(is_held.is_set):
        raise Failure("The phone does not see the seek.", "the client did not send the seek to 3000 s")
    tv.seek(300)
    stage.expect_position("One slow request holds up all later positions.", 300_000)
    may_arrive.set()
    stage.wait_until(has_arrived.is_set)
    stage.expect_position("The film resumes at a scene the viewer already left.", 300_000)


@test("tokens")
def single_heartbeat_refused(stage, tv):
    """The nodes stop accepting the session token. A seek is sent on its own, so the whole request gets a 401."""
    refused = []

    def damage_first_token(request):
        if request.heartbeats and not refused:
            refused.append(request.heartbeats[0]["token"].encode())
        body = request.body.replace(refused[0], b"pm1.damaged") if refused else request.body
        return network.healthy(replace(request, body=body))

    tv.load()
    stage.network.set_all(damage_first_token)
    # A new token has another anchor than the first.
    stage.pass_time(1)
    tv.seek(2_000)
    stage.expect_position("The phone never sees the seek.", 2_000_000)


def expect_renewal(stage, tv, drift_ms):
    """Lets the device's monotonic clock seem ahead, until the client uses a token that a node has renewed."""
    renewed = []

    def advance(match):
        return b"%s%d" % (match[1], int(match[2]) + drift_ms)

    def drift(request):
        if not request.heartbeats or any(token in request.body for token in renewed):
            return network.healthy(request)
        drifted = re.sub(rb'("sent_elapsed_ms"\s*:\s*)(\d+)', advance, request.body)
        status, headers, body = network.healthy(replace(request, body=drifted))
        renewed.extend(re.findall(rb'"token":"([^"]+)"', body))
        return status, headers, body

    def uses_new_token():
        tv.play(1)
        return any(token in each.body for token in renewed for each in list(stage.network.requests))

    stage.network.set_all(drift)
    tv.load()
    if not stage.wait_until(uses_new_token):
        raise Failure("The viewer's positions get the wrong event times.", "the client ignored the renewed token")


@test("tokens")
def token_is_renewed(stage, tv):
    """The device's clock has drifted slightly. A node accepts the heartbeat and returns a new token."""
    expect_renewal(stage, tv, drift_ms=3_500)


@test("tokens")
def token_beside_an_error(stage, tv):
    """The device's clock has drifted badly. A node rejects the heartbeat with 401 and returns a new token."""
    expect_renewal(stage, tv, drift_ms=30_000)


@test("tokens")
def erased_while_playing(stage, tv):
    """The viewer erases the film from the history during playback and keeps watching."""
    continue_film(stage, tv)
    stage.expect_position("Other devices see no progress during playback.", 1_000_001, up_to_ms=tv.position_ms)
    stage.phone_erases()
    erased_ms = tv.position_ms

    def plays_and_is_remembered():
        tv.play(1)
        return all((point["position_ms"] or 0) > erased_ms for point in stage.points())

    stage.wait_until(plays_and_is_remembered)
    tv.play(WHILE_S)
    tv.stop()
    stage.expect_position("What the viewer watched after erasing is not remembered.", tv.position_ms)


@test("samples")
def offline_then_the_phone(stage, tv):
    """The TV goes offline. The viewer stops and continues on the phone before the TV reconnects."""
    choose_a_scene(stage, tv)
    stage.go_offline()
    tv.play(2)
    tv.stop()
    stage.pass_time(LATER_S)
    stage.phone_stops_at(2_400)
    stage.pass_time(WHILE_S)
    stage.go_online()
    stage.expect_arrival("What the viewer watched offline never reaches the nodes.", tv.position_ms)
    stage.expect_position("The film jumps back to where the TV stopped.", 2_400_000)


@test("tokens")
def begun_offline(stage, tv):
    """The viewer starts watching a downloaded film offline, then goes online."""
    stage.phone_stops_at(1_000)
    stage.go_offline()
    tv.load()
    tv.seek(2_000)
    tv.play(2)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched offline is lost.", tv.position_ms)


@test("tokens")
def begun_offline_then_the_phone(stage, tv):
    """The viewer watches a download offline, and later on the phone. Only then does the first device go online."""
    stage.go_offline()
    tv.load()
    tv.seek(2_000)
    tv.stop()
    stage.pass_time(LATER_S)
    stage.phone_stops_at(2_400)
    stage.pass_time(WHILE_S)
    stage.go_online()
    stage.expect_arrival("What the viewer watched offline never reaches the nodes.", tv.position_ms)
    stage.expect_position("The film jumps back to where the viewer stopped offline.", 2_400_000)


def kill_while_offline(stage, tv):
    """Returns the range in which the film may resume."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(10)
    tv.kill()
    return tv.position_ms - KILL_LOSS_MS, tv.position_ms


@test("offline-use")
def killed_then_online(stage, tv):
    """The app is killed during offline playback. The viewer reopens the film online."""
    allowed = kill_while_offline(stage, tv)
    stage.go_online()
    tv.load()
    tv.expect_at("The film starts before the part that the viewer watched offline.", *allowed)
    stage.expect_position("The phone never learns what the viewer watched offline.", *allowed)


@test("offline-use")
def killed_then_offline(stage, tv):
    """The app is killed during offline playback. The viewer reopens the film, still offline."""
    allowed = kill_while_offline(stage, tv)
    tv.load()
    tv.expect_at("The film does not start where the app was killed.", *allowed)


@test("offline-use")
def killed_after_a_seek(stage, tv):
    """All nodes hang. The viewer seeks, and the app is killed before the request times out."""
    tv.load()
    stage.pass_time(1)
    stage.network.set_all(stage.network.hanging)
    before = stage.file_versions()
    tv.seek(2_000)
    stage.wait_until(lambda: stage.file_versions() != before, seconds=2)
    stage.pass_time(1)
    tv.kill()
    stage.go_online()
    tv.send("online")
    stage.expect_position("The viewer's seek is lost.", 2_000_000)


@test("offline-use")
def reopen_offline(stage, tv):
    """The viewer opens the film at the phone's position, closes it immediately, and reopens it offline."""
    leave_an_old_position(stage, tv)
    tv.load()
    tv.expect_at("The film does not start where the viewer stopped on the phone.", 2_400_000)
    tv.stop()
    stage.go_offline()
    tv.load()
    tv.expect_at("The film starts at a position that the TV knows is stale.", 2_400_000)


@test("offline-use")
def start_over_offline(stage, tv):
    """Offline, the viewer chooses "play from the beginning", closes the film, and opens it again, still offline."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.report("restarted", 0)
    tv.stop()
    tv.load()
    tv.expect_at("The film resumes partway through, although the viewer started over.", 0)


@test("sending")
def end_and_rewind_offline(stage, tv):
    """Offline, the viewer finishes the film, then goes back to a favourite scene."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.seek(FILM_MS // 1_000 - 2)
    tv.play(1.5)
    tv.report("ended", FILM_MS)
    tv.seek(2_000)
    tv.stop()
    stage.go_online()
    stage.expect_position("The film does not resume at the chosen scene.", 2_000_000)
    stage.expect_watched("The film has no check mark, although the viewer finished it.")


@test("sending")
def stop_at_zero_offline(stage, tv):
    """Offline, the viewer closes the film. The player resets its position to 0 before reporting `stopped`."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(10)
    last_ms = tv.position_ms
    tv.report("stopped", 0)
    stage.go_online()
    stage.expect_position("What the viewer watched offline is lost.", last_ms - KILL_LOSS_MS, up_to_ms=last_ms)


@test("offline-use")
def reopen_after_zero_offline(stage, tv):
    """Offline, the player reports `stopped` at 0. The viewer reopens the film, still offline."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.play(10)
    last_ms = tv.position_ms
    tv.report("stopped", 0)
    tv.load()
    tv.expect_at("The film does not start where the viewer closed it.", last_ms - KILL_LOSS_MS, last_ms)


@test("offline-use")
def watch_again_offline(stage, tv):
    """The viewer finishes, closes and reopens the film, all while offline."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.seek(FILM_MS // 1_000 - 2)
    tv.play(1.5)
    tv.report("ended", FILM_MS)
    tv.stop()
    tv.load()
    tv.expect_at("The film starts at its last second.", 0)


@test("offline-use")
def clock_a_year_behind(stage, tv):
    """The device's date is a year behind. The viewer watches on the phone, then offline. The app restarts."""
    tv.set_clock(-YEAR_MS)
    stage.phone_stops_at(1_000)
    stage.go_offline()
    tv.load()
    tv.seek(2_000)
    tv.play(2)
    tv.kill()
    stage.go_online()
    tv.load()
    tv.expect_at("The film starts where the phone stopped, before the viewer watched offline.", 2_000_000, 2_002_000)


@test("samples")
def clock_is_set(stage, tv):
    """While the film plays offline, the device sets its date back by a year."""
    continue_film(stage, tv)
    stage.go_offline()
    tv.set_clock(-YEAR_MS)
    tv.play(WHILE_S)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched after the change is lost.", tv.position_ms)


TESTS |= place_tests.TESTS | download_tests.TESTS | privacy_tests.TESTS | fallback_tests.TESTS
