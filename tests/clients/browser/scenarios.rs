//! What pages tell the package, and what goes wrong in them. The scenarios are in `scenarios.js`.

use axum::{Router, http::header, response::Html, routing::get};

use super::{TestPlayer, titles::media};

const PAGE: &str = r#"<!doctype html><title>Scenarios</title>
<script src="/packages/hls.js/dist/hls.min.js"></script>
<script src="/packages/shaka-player/dist/shaka-player.compiled.js"></script>
<script type="module" src="/scenarios.js"></script>
<body>
"#;

#[tokio::test]
async fn titles_end_and_shows_go_on() {
    tell(&[
        "filmIsCompletedInItsFirstSeconds",
        "seekBeforeTheSessionOpensIsReported",
        "streamOfTheStoredLengthIsNotLive",
        "pageSaysWhetherAStreamIsLive",
        "liveWindowIsNotCompletedBeforeItGrows",
        "recordingResumesAtAStoredDate",
        "playerThatRewindsLeavesTheEpisodeCompleted",
        "clipIsCompletedIfThePageSaysThatItIsTheTitle",
        "streamThatBreaksOffKeepsItsLength",
        "shortTitleThatEndsSecondsEarlyIsCompletedAlsoOffline",
        "advertisementAndLiveWindowKeepNoEarlierLength",
        "markHoldsAlthoughTheSessionEndsAfterIt",
        "stateOutlastsASessionThatSendsNone",
        "titleThatIsOnlyMarkedOffersNoResumePoint",
        "dismissalCanBeUndone",
        "rowHasOneCardForAShowAlsoOffline",
        "newSeasonGetsIntoTheRow",
        "seriesListHasFinishedShows",
    ])
    .await;
}

#[tokio::test]
async fn positions_are_those_of_the_title_in_any_source() {
    tell(&[
        "titleIsReportedFromANewSourceThatStartsElsewhere",
        "nextEpisodeOfTheSameLengthMayBeAttachedLate",
        "advertisementWithTheLengthOfTheFilmKeepsTheResumePoint",
        "pageSaysThatATranscodedRestIsTheTitle",
        "stitchedAdvertisementsAreNoPartOfThePosition",
        "pageSaysWhereToStart",
    ])
    .await;
}

#[tokio::test]
async fn viewer_keeps_the_place_through_reloads_and_outages() {
    tell(&[
        "filmThatIsLoadedAgainResumes",
        "fileThatIsLoadedAgainResumesUnlessItHasEnded",
        "fallAfterHerSeekIsNotHerChoice",
        "filmStartsAtItsLocalPositionWithoutANode",
        "episodeResumesInItsLastSceneAlsoWithoutANode",
        "chosenStartHoldsAfterAnOutage",
        "skippedIntroIsNoPlayingTime",
        "samplesFromAnOldPositionNeverReplaceHerPlace",
        "viewingDuringAnOutageSurvivesThePage",
    ])
    .await;
}

#[tokio::test]
async fn device_remembers_what_it_learns() {
    tell(&[
        "everyReadUpdatesTheLocalPosition",
        "listsEvictNoPreparedDownload",
        "changesUpdateTheLocalPosition",
        "tabKeepsThePositionsOfOtherTabs",
        "incognitoSessionLeavesNoLocalPosition",
        "signingOutDeletesTheLocalPositions",
        "guideLeadsBackAfterAJump",
    ])
    .await;
}

#[tokio::test]
async fn only_the_viewer_starts_a_title_over() {
    tell(&[
        "attachAfterUnloadingStartsLikeANewSession",
        "stoppingByRewindingKeepsHerPlace",
        "seekDuringAPauseIsHerChoice",
    ])
    .await;
}

#[tokio::test]
async fn attach_opens_a_title_and_update_changes_its_options() {
    tell(&[
        "attachResumesAPlayerThatWasStoppedByRewinding",
        "onlyAnExplicitOptionEndsIncognito",
        "updatesReachTheNode",
        "exampleKeepsAPrivateViewingPrivate",
        "exampleKeepsItsOptionsThroughAReload",
    ])
    .await;
}

#[tokio::test]
async fn hook_follows_its_options_and_its_element() {
    tell(&[
        "hookGivesAccessToItsSession",
        "hookContinuesInAReplacedElement",
        "hookContinuesInTheCreditsAndAfterAMissingTitle",
        "hookKeepsAPrivateViewingPrivate",
        "hookContinuesAfterAShortGapOrWhileItPlays",
        "hookReopensAFinishedFilmAtItsBeginning",
        "hookReopensWhereAnotherDeviceLeftOff",
        "hookReopensAtTheChosenStart",
    ])
    .await;
}

#[tokio::test]
async fn seeks_of_the_sdk_are_never_the_viewers() {
    tell(&[
        "seekThatCannotSucceedIsAProblemAndKeepsHerPlace",
        "seekIsRepeatedUntilItArrives",
        "seekThatLandsLateAndFarAwayIsNotHerChoice",
        "herSeekWinsOverOneOfTheSdkThatIsUnderWay",
    ])
    .await;
}

#[tokio::test]
async fn page_survives_failing_nodes_credentials_and_calls() {
    tell(&[
        "unknownDiffersFromEmpty",
        "rowHasATitleFromNinetySeconds",
        "refusedSessionIsNotRequestedAgain",
        "heartbeatsNeedNoCredential",
        "credentialThatNeverReturnsIsAskedAgain",
        "filmThatPlaysWhileTheCredentialHangsMovesToItsResumePoint",
        "elementHasOneSessionAcrossProfiles",
        "closeSendsTheRestAndLeavesNothingBehind",
        "failedAttachThrowsNothingAndLeavesNoTimer",
    ])
    .await;
}

/// Runs scenarios in one page, one after the other.
async fn tell(scenarios: &[&str]) {
    media().await; // players do not wait for the encoder
    let TestPlayer { browser, site, .. } = &TestPlayer::start().await;
    browser.open(&format!("http://{}/scenarios", site.address)).await;
    browser.wait_until("window.tell").await;
    for scenario in scenarios {
        browser.evaluate(&format!("void tell('{scenario}')")).await;
        browser.wait_until(&format!("outcome /* of {scenario} */")).await;
        assert_eq!(browser.evaluate("outcome").await, "passed", "{scenario}");
    }
}

/// The page, its script, an example of the guide, and a film in which a browser cannot seek.
pub(super) fn router() -> Router {
    let script = async || {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/browser/scenarios.js");
        ([(header::CONTENT_TYPE, "text/javascript")], std::fs::read(path).unwrap())
    };
    let jumps = async || {
        ([(header::CONTENT_TYPE, "text/javascript")], include_str!("../../../docs/examples/web/jumps.js"))
    };
    let film = async || {
        let file = std::fs::read(media().await.path().join("film.mp4")).unwrap();
        ([(header::CONTENT_TYPE, "video/mp4")], file)
    };
    Router::new()
        .route("/scenarios", get(async || Html(PAGE)))
        .route("/scenarios.js", get(script))
        .route("/jumps-guide.js", get(jumps))
        .route("/film-without-ranges.mp4", get(film))
}
