"""The tests about what a device must forget, and about profiles that share it."""

from contextlib import suppress

import network
from download_tests import prepare_download, read_list, restart_offline
from place_tests import Play
from stage import FILM_MS, Failure, Stage, Television, Test

TESTS: dict[str, Test] = {}

# Without special characters, so that any encoding of a file shows it.
SECRET = "nosferatu"


def test(play: Play) -> None:
    name = play.__name__.replace("_", "-")
    TESTS[name] = Test(name, play.__doc__ or "", "forgetting", play)


def expect_forgotten(stage: Stage, noticed: str) -> None:
    def is_forgotten() -> bool:
        with suppress(FileNotFoundError):  # a draft that the client has just renamed
            return not any(SECRET.encode() in file.read_bytes() for file in stage.folder.rglob("*") if file.is_file())
        return False

    if not stage.wait_until(is_forgotten):
        raise Failure(noticed, "the client's files name the title")


def watch_offline(stage: Stage, tv: Television) -> None:
    stage.go_offline()
    tv.load(SECRET)
    tv.seek(600)
    tv.stop()
    stage.pass_time(2)  # a client may write its files in the background


def expect_sign_out(tv: Television, noticed: str, expected: str, *arguments: str) -> None:
    if (answer := tv.send("sign-out", *arguments)) != expected:
        raise Failure(noticed, f"the client answered `sign-out` with {answer or 'nothing'} instead of {expected}")


@test
def profile_erased_elsewhere(stage: Stage, tv: Television) -> None:
    """The device has only shown the film in its row. The viewer erases her profile, and the row is empty."""
    stage.phone_stops_at(2_400, SECRET)
    read_list(tv, [SECRET])
    stage.ask("DELETE", "")
    stage.expect_field("The erasure is lost.", "position_ms", None, SECRET)
    read_list(tv, [])
    expect_forgotten(stage, "The device remembers a film that the viewer has erased.")
    restart_offline(stage, tv, SECRET)
    tv.expect_at("The device remembers a film that the viewer has erased.", 0)


@test
def finished_and_unlisted(stage: Stage, tv: Television) -> None:
    """The viewer finishes a downloaded film on the phone, so it leaves the row. The device plays it offline."""
    stage.phone_stops_at(2_400)
    prepare_download(tv, 2_400_000)
    read_list(tv)
    stage.phone_stops_at(FILM_MS // 1_000, event="ended")
    read_list(tv, [])
    restart_offline(stage, tv)
    tv.expect_at("The download resumes partway through, although the viewer finished it.", 0)


@test
def gateway_says_gone(stage: Stage, tv: Television) -> None:
    """After the viewer has watched offline, a gateway answers with a 410 of its own. Then the nodes are back."""
    watch_offline(stage, tv)
    stage.network.set_all(network.gateway_without_route)
    tv.send("online")
    stage.pass_time(2)
    stage.go_online()
    tv.send("online")
    stage.expect_position("What the viewer watched offline is lost.", 600_000, content=SECRET)


@test
def account_closed(stage: Stage, tv: Television) -> None:
    """The service closes the account, and the device shows its home screen."""
    stage.phone_stops_at(2_400, SECRET)
    read_list(tv, [SECRET])
    stage.ask("DELETE", "/account")
    read_list(tv, [])
    expect_forgotten(stage, "The device remembers the films of a closed account.")


@test
def recording_paused(stage: Stage, tv: Television) -> None:
    """The viewer pauses her history, and the device shows its home screen. She then watches offline."""
    stage.ask("PUT", "/settings", {"recording": False})
    stage.import_rows([{"content": "trailer", "position_ms": 600_000}])
    read_list(tv, ["trailer"])
    watch_offline(stage, tv)
    expect_forgotten(stage, "The device records a film, although the viewer has paused her history.")


@test
def two_profiles(stage: Stage, tv: Television) -> None:
    """One profile watches offline. A second signs in on the same device, and out again. Then the first returns."""
    first = stage.profile
    watch_offline(stage, tv)
    stage.sign_in(f"{first}-guest")
    tv.load(SECRET)
    tv.expect_at("The second profile resumes at the first one's position.", 0)
    tv.stop()
    stage.go_online()
    stage.wait_for_queue()
    stage.expect_field("The second profile's history has the first one's film.", "position_ms", None, SECRET)
    expect_sign_out(tv, "The viewer cannot sign out.", "true")
    stage.sign_in(first)
    tv.send("online")
    stage.expect_position("What the first profile watched offline is lost.", 600_000, content=SECRET)


@test
def sign_out(stage: Stage, tv: Television) -> None:
    """The viewer watches offline and tries to sign out, first without a network and then with one."""
    watch_offline(stage, tv)
    expect_sign_out(tv, "What the viewer watched offline is discarded without a question.", "false")
    stage.go_online()
    expect_sign_out(tv, "The viewer cannot sign out.", "true")
    stage.expect_position("What the viewer watched offline is lost.", 600_000, content=SECRET)
    expect_forgotten(stage, "The device remembers the films of a viewer who has signed out.")


@test
def sign_out_and_discard(stage: Stage, tv: Television) -> None:
    """The viewer watches offline, and signs out although that discards her progress."""
    watch_offline(stage, tv)
    expect_sign_out(tv, "The viewer cannot sign out without a network.", "true", "discard")
    expect_forgotten(stage, "The device remembers the films of a viewer who has signed out.")
