"""The tests about what a device remembers for offline use."""

import json

import network
from stage import FILM, FILM_MS, WHILE_S, Failure, Test

TESTS = {}

EPISODE = "dark/s1e1"
# More than the 100 titles that a device is expected to keep.
EPISODES = 130
# The version of a node that knows nothing of a title.
NEVER_HEARD = "0" * 44
OLD_PLACE = "The download starts at a position that the device knows is stale."


def test(section="downloads"):
    def register(play):
        name = play.__name__.replace("_", "-")
        TESTS[name] = Test(name, play.__doc__, section, play)

    return register


def restart_offline(stage, tv, content=FILM):
    stage.pass_time(2)  # a client may write its files in the background
    tv.kill()
    stage.go_offline()
    tv.load(content)


def read_list(tv, contents=(FILM,)):
    tv.expect_list("The home screen lacks the film.", list(contents))


def prepare_download(tv, position_ms, content=FILM):
    tv.load(content)
    tv.expect_at("The film does not start where the viewer stopped on the phone.", position_ms)
    tv.stop()


def cut_off_region(point):
    """The fault of nodes whose region is cut off, and has last heard of the film at this resume point."""

    def fault(request):
        status, headers, body = network.healthy(request)
        if "/continue-watching" in request.path:
            outdated = {"titles": [point] if point else []}
        elif request.path.startswith("/v1/sessions"):
            outdated = {"resume": point} if point else {"resume": None, "version": NEVER_HEARD}
        else:
            return status, headers, body
        warning = {"unreachable": [{"region": "eu", "since_ms": 0}]}
        return status, headers, json.dumps(json.loads(body) | outdated | warning).encode()

    return fault


@test()
def download_from_the_home_screen(stage, tv):
    """The home screen shows the film at the phone's position. The app restarts offline, and plays the download."""
    stage.phone_stops_at(2_400, state="audio=de")
    read_list(tv)
    restart_offline(stage, tv)
    tv.expect_at("The download starts from the beginning, although the home screen showed it at minute 40.", 2_400_000)
    tv.expect_list("The download starts with the default audio.", ["audio=de"], ("stored-state",))


@test()
def download_finished_elsewhere(stage, tv):
    """The viewer finishes a downloaded episode on the phone. The device sees that on the show's page."""
    stage.phone_stops_at(2_400, EPISODE, series="dark")
    prepare_download(tv, 2_400_000, EPISODE)
    stage.phone_stops_at(FILM_MS // 1_000, EPISODE, event="ended", series="dark")
    tv.expect_list("The episode has no check mark.", [EPISODE], ("show", "dark"))
    restart_offline(stage, tv, EPISODE)
    tv.expect_at("The episode resumes partway through, although the viewer finished it.", 0)


@test()
def download_after_an_outdated_list(stage, tv):
    """The device sends its offline progress, and then gets lists from a region that has missed it."""
    stage.phone_stops_at(600)
    prepare_download(tv, 600_000)
    stage.pass_time(WHILE_S)
    stage.phone_stops_at(900)
    outdated = stage.points()[0]
    stage.go_offline()
    stage.pass_time(2)
    tv.load()
    tv.seek(2_400)
    tv.stop()
    stage.go_online()
    stage.expect_position("What the viewer watched offline is lost.", 2_400_000)
    # A dismissal dates the old position later than the new one.
    dismissed = outdated | {"dismissed": True, "time_ms": outdated["time_ms"] + 3_600_000}
    for point in outdated, dismissed, None:
        stage.network.set_all(cut_off_region(point))
        read_list(tv, [FILM] if point else [])
    restart_offline(stage, tv)
    tv.expect_at(OLD_PLACE, 2_400_000)


@test()
def download_opened_in_an_outdated_region(stage, tv):
    """The device knows a later position than its node, whose region is cut off."""
    stage.phone_stops_at(600)
    outdated = stage.points()[0]
    stage.phone_stops_at(2_400)
    read_list(tv)
    open_in_a_cut_off_region(stage, tv, outdated)


@test()
def download_opened_in_an_unaware_region(stage, tv):
    """The device knows a position, but its node is in a region that was cut off before the viewer began the film."""
    stage.phone_stops_at(2_400)
    read_list(tv)
    open_in_a_cut_off_region(stage, tv, None)


def open_in_a_cut_off_region(stage, tv, point):
    stage.network.set_all(cut_off_region(point))
    tv.load()
    tv.play(WHILE_S)
    tv.expect_at(OLD_PLACE, 2_400_000, 2_400_000 + WHILE_S * 1_000)


@test("offline-use")
def download_overtaken_elsewhere(stage, tv):
    """The viewer watches offline, and then further on the phone. The device learns that when it sends its samples."""
    stage.go_offline()
    tv.load()
    tv.seek(600)
    tv.stop()
    stage.pass_time(WHILE_S)
    stage.phone_stops_at(2_400)
    stage.go_online()
    stage.wait_for_queue()
    restart_offline(stage, tv)
    tv.expect_at(OLD_PLACE, 2_400_000)


@test()
def download_closed_after_a_pause(stage, tv):
    """The film is paused, the home screen shows the phone's later position, and the viewer closes the player."""
    tv.load()
    tv.send("state", "audio=en")
    tv.seek(1_200)
    tv.pause()
    stage.expect_field("The pause is not remembered.", "event", "paused")
    stage.pass_time(WHILE_S)
    stage.phone_stops_at(2_400, state="audio=de")
    read_list(tv)
    tv.stop()
    restart_offline(stage, tv)
    tv.expect_at(OLD_PLACE, 2_400_000)
    tv.expect_list("The download starts with the earlier audio.", ["audio=de"], ("stored-state",))


@test()
def download_and_long_shows(stage, tv):
    """The viewer browses a long show of watched episodes, and one of unfinished episodes. Neither evicts a film."""
    stage.phone_stops_at(2_400)
    read_list(tv)
    browse_long_show(stage, tv, "watched", {"watched": True})
    restart_offline(stage, tv)
    tv.expect_at("Watched episodes have evicted the film's position.", 2_400_000)

    stage.go_online()
    tv.stop()
    prepare_download(tv, 2_400_000)
    browse_long_show(stage, tv, "unfinished", {"position_ms": 600_000})
    restart_offline(stage, tv)
    tv.expect_at("Episodes that the viewer only browsed have evicted the download's position.", 2_400_000)


def browse_long_show(stage, tv, series, progress):
    stage.import_rows([{"content": f"{series}/{number}", "series": series} | progress for number in range(EPISODES)])
    if not stage.wait_until(lambda: tv.send("show", series)):
        raise Failure("The show's page is empty.", "the client listed no episode")


@test("offline-use")
def download_erased(stage, tv):
    """The viewer erases the film on the phone. The device opens it online, and later offline."""
    stage.phone_stops_at(2_400)
    prepare_download(tv, 2_400_000)
    stage.phone_erases()
    stage.expect_field("The erased film keeps its position.", "position_ms", None)
    prepare_download(tv, 0)
    restart_offline(stage, tv)
    tv.expect_at("The device remembers a film that the viewer has erased.", 0)


@test("offline-use")
def erased_while_offline(stage, tv):
    """The viewer watches offline, and then erases the film on the phone. The nodes reject the device's samples."""
    stage.go_offline()
    tv.load()
    tv.seek(2_400)
    tv.stop()
    stage.pass_time(2)
    stage.phone_erases()
    stage.expect_field("The erasure is lost.", "erased", True)
    stage.go_online()
    stage.wait_for_queue()
    restart_offline(stage, tv)
    tv.expect_at("The device remembers a film that the viewer has erased.", 0)


@test()
def download_keeps_its_audio(stage, tv):
    """The viewer picks an audio track. Offline, the app restarts twice, and she adds subtitles in between."""
    tv.load()
    tv.send("state", "audio=de")
    tv.seek(600)
    tv.stop()
    stage.expect_field("The viewer's choice of audio is lost.", "state", "audio=de")
    restart_offline(stage, tv)
    tv.expect_list("The download starts with the default audio.", ["audio=de"], ("stored-state",))
    tv.send("state", "audio=de,subtitles=en")
    tv.seek(720)
    tv.stop()
    restart_offline(stage, tv)
    tv.expect_list("The download starts without subtitles.", ["audio=de,subtitles=en"], ("stored-state",))
    stage.go_online()
    stage.expect_field("The viewer's choices are lost.", "state", "audio=de,subtitles=en")


@test()
def download_keeps_the_audio_of_a_late_answer(stage, tv):
    """The viewer chooses a scene before the nodes answer. Later, the app restarts offline."""
    stage.phone_stops_at(2_400, state="audio=de")
    gate = network.Gate()
    stage.network.set_all(gate)
    tv.load()
    tv.seek(600)
    gate.open()
    tv.expect_list("The film plays with the default audio.", ["audio=de"], ("stored-state",))
    tv.stop()
    stage.expect_position("The scene the viewer chose is lost.", 600_000)
    restart_offline(stage, tv)
    tv.expect_list("The download starts with the default audio.", ["audio=de"], ("stored-state",))
