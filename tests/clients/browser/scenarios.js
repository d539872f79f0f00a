// Scenarios of a page that uses the package. `scenarios.rs` runs them, several in one browser.
//
// Each scenario has its own profile, element and network. It waits for conditions and never for a time. The
// film has 120 s, so it is completed from 114 s.

import { Playmark } from "/package/playmark.js";

const WAYS_TO_CLOSE = ["element", "title", "both"];
const FILM = "/film.webm";
const BROADCAST_START_MS = Date.parse("2026-01-01T00:00:00Z");

const scenarios = {
  // Ends

  async filmIsCompletedInItsFirstSeconds(page) {
    await page.open(FILM);
    await page.seek(117);
    page.session.detach();
    await page.expect({ watched: true, position_ms: 117_000, resume_position_ms: 0, duration_ms: 120_000 });
  },

  async seekBeforeTheSessionOpensIsReported(page) {
    let signIn;
    const credential = new Promise((resolve) => (signIn = resolve));
    page.credential = () => credential;
    page.video.src = FILM;
    page.attach();
    await page.loaded();
    await page.seek(117);
    signIn("");
    await page.expect({ watched: true, position_ms: 117_000 });
  },

  async streamOfTheStoredLengthIsNotLive(page) {
    await page.store(113_000);
    page.hls("/media/film/master.m3u8");
    await page.open();
    await page.arriveAt(113);
    await page.seek(117);
    page.session.detach();
    await page.expect({ watched: true });
  },

  async pageSaysWhetherAStreamIsLive(page) {
    page.hls("/media/film/master.m3u8");
    await page.open(undefined, { live: true });
    await page.seek(117);
    await page.expect({ position_ms: 117_000, watched: false });
    page.session.update({ live: false });
    await page.seek(119);
    await page.expect({ position_ms: 119_000, watched: true });
  },

  async liveWindowIsNotCompletedBeforeItGrows(page) {
    // The middle of the window is 99 % of the broadcast so far.
    const playingDate = () => new Date(BROADCAST_START_MS + 7_200_000 + page.video.currentTime * 1_000);
    page.hls("/media/film/master.m3u8");
    await page.open(undefined, { playingDate, broadcast_start_ms: BROADCAST_START_MS });
    await page.seek(60);
    await page.expect(({ position_ms, watched }) => Math.abs(position_ms - 7_260_000) < 10 && !watched);
  },

  async recordingResumesAtAStoredDate(page) {
    await page.request("PUT", `resume-points/${page.content}`, { position_ms: BROADCAST_START_MS + 50_000 });
    // This page stores dates too, which must not count as the end.
    const playingDate = () => new Date(BROADCAST_START_MS + page.video.currentTime * 1_000);
    await page.open(FILM, { playingDate, live: false });
    await page.arriveAt(50);
    await page.seek(70);
    await page.expect(({ position_ms, watched }) => position_ms > BROADCAST_START_MS + 69_000 && !watched);

    page.replaceVideo();
    await page.open(FILM, { broadcast_start_ms: BROADCAST_START_MS });
    await page.arriveAt(70);
    await page.seek(80);
    await page.expect({ position_ms: 80_000, duration_ms: 120_000, watched: false });
  },

  async playerThatRewindsLeavesTheEpisodeCompleted(page) {
    // Before the SDK's listener. Offline, so that the end and the rewind arrive in one request.
    const rewound = new Promise((resolve) => {
      page.video.addEventListener("ended", () => resolve(page.seek(0)));
    });
    await page.open(FILM, { next: "second" });
    page.network = "offline";
    await page.seek(119);
    page.video.play();
    await rewound;
    await page.expectRow(["second"]);
    page.network = "online";
    await page.expect({ completed: true, resume_position_ms: 0 });
    await page.expectRow(["second"]);
  },

  async clipIsCompletedIfThePageSaysThatItIsTheTitle(page) {
    await page.open("/media/ad.mp4", { isTitle: true, next: "second" });
    await page.seek(5);
    page.video.play();
    await page.expect({ completed: true, resume_position_ms: 0 });
    await page.expectRow(["second"]);
  },

  async streamThatBreaksOffKeepsItsLength(page) {
    const setLength = (value) => Object.defineProperty(page.video, "duration", { value, configurable: true });
    setLength(5_400);
    await page.open(FILM, { live: false });
    await page.seek(100);
    await page.playUntilSample(({ duration_ms }) => duration_ms === 5_400_000);
    setLength(120);
    await page.seek(119);
    await page.waitForSample(({ event }) => event === "ended");
    await page.expect({ event: "ended", watched: false, resume_position_ms: 120_000, duration_ms: 5_400_000 });

    // The catalogue says that the video has been replaced.
    page.session.update({ credits_ms: 118_000 });
    await page.seek(119);
    await page.expect({ watched: true, duration_ms: 120_000 });
  },

  async shortTitleThatEndsSecondsEarlyIsCompletedAlsoOffline(page) {
    // 91 s are less than 95 % of this length.
    Object.defineProperty(page.video, "duration", { value: 96, configurable: true });
    await page.open(silence(91), { live: false });
    await page.seek(60);
    await page.playUntilSample(({ duration_ms }) => duration_ms === 96_000);
    page.network = "offline";
    delete page.video.duration;
    await page.seek(90);
    await page.waitForSample(({ event }) => event === "ended");
    const point = await page.playmark.position(page.content);
    check(point.local && point.completed && point.resume_position_ms === 0, point);
    page.network = "online";
    await page.expect({ completed: true, resume_position_ms: 0, position_ms: 91_000, duration_ms: 96_000 });
  },

  async advertisementAndLiveWindowKeepNoEarlierLength(page) {
    Object.defineProperty(page.video, "duration", { value: 5_400, configurable: true });
    await page.open(FILM, { live: false, isTitle: true });
    await page.seek(100);
    await page.playUntilSample(({ duration_ms }) => duration_ms === 5_400_000);
    delete page.video.duration;
    page.video.src = "/media/next.mp4";
    const ofAdvertisement = await page.playUntilSample(({ position_ms }) => position_ms < 90_000);
    check(ofAdvertisement.duration_ms < 600_000, ofAdvertisement);

    // The recording of a live stream is shorter than the length that the player had given it.
    page.content = "match";
    page.replaceVideo();
    Object.defineProperty(page.video, "duration", { value: 5_400, configurable: true });
    await page.open(FILM, { live: true });
    await page.seek(100);
    await page.playUntilSample(({ live }) => live);
    delete page.video.duration;
    page.session.update({ live: false });
    await page.seek(119);
    await page.expect({ watched: true, duration_ms: 120_000 });
  },

  // Sources

  async titleIsReportedFromANewSourceThatStartsElsewhere(page) {
    await page.open(FILM);
    await page.seek(20);
    // The same URL, and then only the same length.
    for (const [url, start_s] of [[FILM, 50], ["/media/film.mp4", 80]]) {
      page.video.src = url;
      page.video.currentTime = start_s;
      const { position_ms } = await page.playUntilSample((sample) => sample.position_ms > start_s * 1_000);
      await page.expect((point) => point.position_ms >= position_ms);
    }
  },

  async nextEpisodeOfTheSameLengthMayBeAttachedLate(page) {
    await page.open(FILM);
    await page.seek(20);
    page.video.src = "/media/next.mp4";
    page.video.currentTime = 30;
    await page.loaded();
    page.content = "second";
    await page.open();
    await page.seek(100);
    await page.expect({ position_ms: 100_000 });
  },

  async advertisementWithTheLengthOfTheFilmKeepsTheResumePoint(page) {
    await page.store(100_000);
    // hls.js corrects the length only after the first frame, here while the SDK seeks.
    Object.defineProperty(page.video, "duration", { value: 120, configurable: true });
    page.video.addEventListener("seeking", () => delete page.video.duration);
    page.video.src = "/media/ad.mp4";
    await page.loaded();
    page.attach();
    await until("the seek ends the advertisement", () => page.video.currentTime > 5);
    await page.loaded();
    page.video.src = FILM;
    page.video.currentTime = 6;
    await page.arriveAt(100);
  },

  async pageSaysThatATranscodedRestIsTheTitle(page) {
    await page.open(FILM);
    await page.seek(20);
    // The server sends the last 6 s of the film as a new stream.
    page.video.src = "/media/ad.mp4";
    page.session.update({ isTitle: true, toTitleTime: (time) => time + 114, toStreamTime: (time) => time - 114 });
    await page.loaded();
    await page.seek(3);
    await page.expect((point) => point.position_ms === 117_000 && Math.abs(point.duration_ms - 120_000) < 500);
  },

  async stitchedAdvertisementsAreNoPartOfThePosition(page) {
    await page.store(40_000, 90_000);
    const withAdvertisement = (length_s) => ({
      toTitleTime: (time) => Math.max(0, time - length_s),
      toStreamTime: (time) => time + length_s,
    });
    await page.open(FILM, withAdvertisement(30));
    await page.arriveAt(70);
    await page.seek(80);
    await page.expect({ position_ms: 50_000, duration_ms: 90_000 });

    // The next stream has a shorter one.
    page.replaceVideo();
    await page.open(FILM, withAdvertisement(10));
    await page.arriveAt(60);
  },

  async pageSaysWhereToStart(page) {
    await page.store(100_000);
    await page.open(FILM, { start_ms: 0 });
    const first = await page.playUntilSample(() => true);
    check(first.deliberate && first.position_ms < 90_000, first);
    await page.expect((point) => point.position_ms < 90_000);

    // A link with a time. Updating another option does not seek again.
    page.replaceVideo();
    await page.open(FILM, { start_ms: 30_000 });
    await page.arriveAt(30);
    await page.seek(50);
    page.session.update({ live: false });
    check(page.video.currentTime === 50, page.video.currentTime);

    // "From the beginning" of a watched film, in a player that is open.
    page.playmark.markWatched(page.content);
    page.session.update({ start_ms: 0 });
    await page.arriveAt(0);
    await page.playUntilSample(({ event }) => event === "restarted");
  },

  // Reloads

  async filmThatIsLoadedAgainResumes(page) {
    const player = new shaka.Player();
    await player.attach(page.video);
    const load = () => player.load("/media/film/manifest.mpd");
    await load();
    await page.open();
    await page.seek(40);
    const ways = {
      "back, load, attach": async () => [await player.unload(), await load(), page.attach()],
      "back, attach, load": async () => [await player.unload(), page.attach(), await load()],
      "attach, load": async () => [page.attach(), await load()],
      "error of the player": load,
    };
    for (const [way, openAgain] of Object.entries(ways)) {
      const left_s = page.video.currentTime;
      await openAgain();
      const sample = await page.playUntilSample(({ event }) => event === "playing");
      check(sample.position_ms >= (left_s - 1) * 1_000, { way, left_s, sample });
    }
    await player.destroy();
  },

  async fileThatIsLoadedAgainResumesUnlessItHasEnded(page) {
    await page.open(FILM);
    await page.seek(40);
    page.video.load();
    await page.arriveAt(40);

    // While the page shows its menu, the viewer watches on with a phone.
    await page.expect({ position_ms: 40_000 });
    page.video.removeAttribute("src");
    page.video.load();
    await page.store(100_000);
    await page.dispatchEvents();
    passLongPause();
    await page.open(FILM);
    await page.playUntilSample(({ position_ms }) => position_ms >= 100_000);

    await page.seek(119);
    await page.waitForSample(({ event }) => event === "ended");
    page.video.load();
    const sample = await page.playUntilSample(({ event }) => event === "playing");
    check(sample.position_ms < 90_000 && !sample.deliberate, sample);
  },

  async attachAfterUnloadingStartsLikeANewSession(page) {
    const player = new shaka.Player();
    await player.attach(page.video);
    const load = () => player.load("/media/film/manifest.mpd");
    const attach = () => page.attach({ start_ms: 0 });
    const ways = {
      "back, load, attach": async () => [await player.unload(), await load(), attach()],
      "back, attach, load": async () => [await player.unload(), attach(), await load()],
      "back, load, play, attach": async () => [await player.unload(), await load(), await page.video.play(), attach()],
    };
    await load();
    await page.open(undefined, { start_ms: 0 });
    for (const [way, openAgain] of Object.entries(ways)) {
      // The last time, she has seen the film to its end.
      await page.seek(way.includes("play") ? 119 : 100);
      if (way.includes("play")) await page.waitForSample(({ event }) => event === "ended");
      await openAgain();
      const sample = await page.playUntilSample(({ event }) => event === "restarted");
      check(sample.position_ms < 90_000, { way, sample });
      await page.expect((point) => point.position_ms < 90_000);
    }
    await player.destroy();

    // The element has not fired `emptied` yet.
    page.replaceVideo();
    await page.open(FILM, { start_ms: 30_000 });
    await page.seek(100);
    page.video.src = FILM;
    page.attach({ start_ms: 30_000 });
    await page.arriveAt(30);

    // A reload without `attach`.
    await page.playUntilSample(({ event }) => event === "seeked");
    await page.seek(100);
    page.video.load();
    await page.arriveAt(100);
  },

  async stoppingByRewindingKeepsHerPlace(page) {
    const stops = {
      "pause, rewind": (video) => [video.pause(), (video.currentTime = 0)],
      "rewind, pause": (video) => [(video.currentTime = 0), video.pause()],
    };
    const endings = {
      "rewinds again": () => page.seek(0),
      "detaches": () => page.session.detach(),
      "hides the page": () => [page.session.handleHidden(), page.session.handlePageHide()],
      "reloads": async () => [page.video.load(), await until("it seeks back", () => page.video.currentTime >= 100)],
    };
    for (const [order, stop] of Object.entries(stops)) {
      for (const [ending, end] of Object.entries(endings)) {
        page.content = `${order}, ${ending}`;
        page.replaceVideo();
        await page.open(FILM);
        await page.seek(100);
        await page.video.play();
        const seen = takenSamples.length;
        stop(page.video);
        await page.loaded();
        await end();
        page.session.observe();
        page.session.detach();
        await page.expect((point) => point.position_ms >= 100_000);
        check(takenSamples.slice(seen).every(({ position_ms }) => position_ms >= 100_000), page.content);
      }
    }
  },

  async seekDuringAPauseIsHerChoice(page) {
    await page.open(FILM);
    await page.seek(100);
    // She drags the slider to 0 and back to a scene, and leaves.
    await page.seek(0);
    await page.seek(40);
    page.session.detach();
    await page.expect({ position_ms: 40_000 });

    // She drags it to 0, and plays from there after a while.
    await page.open();
    await page.seek(0);
    await page.expect({ position_ms: 40_000 });
    passLongPause();
    const sample = await page.playUntilSample(({ event }) => event === "seeked");
    check(sample.deliberate, sample);
    await page.expect((point) => point.position_ms < 30_000);

    // While the film plays, the seek counts immediately.
    await page.seek(100);
    await page.video.play();
    await page.seek(0);
    page.session.detach();
    await page.expect((point) => point.position_ms < 30_000);
  },

  async fallAfterHerSeekIsNotHerChoice(page) {
    const falls = {
      // The page does its own seeks, and forgets this one.
      "to the beginning": () => page.video.load(),
      "to the player's old start": () => {
        page.video.load();
        page.video.currentTime = 20;
      },
    };
    for (const [content, fall] of Object.entries(falls)) {
      page.content = content;
      page.replaceVideo();
      await page.open(FILM, { resume: false });
      await page.seek(100);
      await page.playUntilSample(({ played_ms }) => played_ms > 0);
      fall();
      const sample = await page.playUntilSample(({ position_ms }) => position_ms < 90_000);
      check(!sample.deliberate, { content, sample });
      page.session.detach();
      await page.expect((point) => point.position_ms >= 100_000);
    }
  },

  // Opening a title, and changing its options

  async attachResumesAPlayerThatWasStoppedByRewinding(page) {
    await page.open(FILM);
    await page.seek(100);
    await page.seek(0);
    page.attach();
    const sample = await page.playUntilSample(({ event }) => event === "playing" || event === "seeked");
    check(!sample.deliberate, sample);
    await page.playUntilSample(({ position_ms }) => position_ms >= 100_000);
    await page.expect((point) => point.position_ms >= 100_000);
  },

  async onlyAnExplicitOptionEndsIncognito(page) {
    await page.open(FILM, { incognito: true });
    page.session.update({ live: false, incognito: undefined });
    await page.seek(20);
    await page.open(undefined, { live: false });
    await page.seek(30);
    await page.expectNothingStored();

    await page.open(undefined, { incognito: false });
    await page.seek(40);
    page.session.update({ incognito: true });
    await page.seek(50);
    await page.expect({ position_ms: 40_000, event: "stopped" });
    check(page.problems.join() === "not-updated", page.problems);
  },

  async updatesReachTheNode(page) {
    await page.open(FILM, { state: "en", row: false });
    await page.seek(20);
    page.session.update({ series: "show", next: "second", state: "es", row: undefined });
    await page.expect({ position_ms: 20_000, series: "show", next: "second", state: "es" });
    await page.expectRow(["film"]);
    page.session.update({ credits_ms: 15_000 });
    page.session.detach();
    await page.expect({ watched: true });
    page.session.update({ start_ms: 0 });
    check(page.video.currentTime === 20, "a session that has ended moves nothing");
  },

  async exampleKeepsAPrivateViewingPrivate(page) {
    const hls = await page.openWithExample({ incognito: true });
    await page.seek(100);
    await page.playUntilSample(({ event }) => event === "playing");
    await page.expectNothingStored();
    hls.destroy();
  },

  async exampleKeepsItsOptionsThroughAReload(page) {
    const hls = await page.openWithExample({ series: "show", next: "second", credits_ms: 100_000 });
    await page.seek(40);
    hls.loadSource("/media/film/master.m3u8?signature=new");
    await page.dispatchEvents();
    await page.playUntilSample(({ event, position_ms }) => event === "playing" && position_ms > 40_000);
    await page.seek(102);
    await page.expect({ position_ms: 102_000, completed: true, series: "show" });
    await page.expectRow(["second"]);
    hls.destroy();
  },

  // The React hook

  async hookGivesAccessToItsSession(page) {
    await page.store(40_000);
    await page.render({ state: "en", credits_ms: 60_000 });
    await page.arriveAt(40);
    check(page.resumes.length === 1, page.resumes);
    const { session } = page;
    await page.render({ state: "es" });
    await page.seek(70);
    await page.expect({ position_ms: 70_000, state: "es", watched: false });

    session.state = "de";
    await page.render({ state: "es" });
    check(page.session === session && session.state === "de", "rendering again changes nothing");
    page.unmount();
    await page.expect({ event: "stopped", state: "de" });
  },

  async hookContinuesInAReplacedElement(page) {
    await page.store(100_000);
    const options = { start_ms: 30_000, state: "en" };
    await page.render(options);
    await page.render(options, "replaced before playing");
    await page.arriveAt(30);
    await page.seek(60);
    page.session.state = "es";
    await page.render(options, "replaced after a seek");
    await page.arriveAt(60);
    check(page.session.state === "es", page.session.state);

    // A remounted component opens the title again.
    page.unmount();
    await page.render({});
    await page.arriveAt(60);
    page.unmount();
    await page.render(options);
    await page.arriveAt(30);
    page.unmount();
  },

  async hookContinuesInTheCreditsAndAfterAMissingTitle(page) {
    const options = { start_ms: 30_000, credits_ms: 90_000 };
    await page.render(options);
    await page.arriveAt(30);
    await page.seek(100);
    await page.render(options, "replaced");
    await page.arriveAt(100);

    // The app refetches its catalogue.
    page.content = null;
    await page.render(options, "replaced");
    check(page.session === null, "there is no session");
    page.content = "film";
    await page.render(options, "replaced");
    await page.arriveAt(100);
    page.unmount();
  },

  async hookKeepsAPrivateViewingPrivate(page) {
    await page.store(20_000);
    await page.render({ incognito: true });
    await page.arriveAt(20);
    await page.seek(40);
    await page.render({}, "replaced");
    await page.arriveAt(40);
    await page.seek(50);
    await page.expect({ position_ms: 20_000 });
    await page.closePlayer("both", {});
    await page.render({}, "replaced");
    await page.arriveAt(20);
    await page.seek(60);
    await page.expect({ position_ms: 20_000 });
    await page.render({ incognito: false }, "replaced");
    await page.seek(70);
    await page.expect({ position_ms: 70_000 });
    page.unmount();
  },

  async hookContinuesAfterAShortGapOrWhileItPlays(page) {
    const options = { start_ms: 30_000 };
    await page.render(options);
    await page.arriveAt(30);
    await page.seek(60);
    page.renderWithout("element", options);
    await page.render(options, "mini player");
    await page.arriveAt(60);

    await page.video.play();
    page.renderWithout("title", options, "mini player");
    const left_s = page.video.currentTime;
    await until("it plays on", () => page.video.currentTime > left_s + 1.5);
    passLongPause();
    await page.render(options, "mini player");
    check(page.video.currentTime >= 60, page.video.currentTime);
    page.unmount();
  },

  async hookReopensAFinishedFilmAtItsBeginning(page) {
    const options = { credits_ms: 90_000 };
    for (const missing of WAYS_TO_CLOSE) {
      page.content = missing;
      await page.render(options);
      await page.seek(100);
      await page.closePlayer(missing, options);
      await page.render(options);
      check(page.video.currentTime < 1, { missing, position_s: page.video.currentTime });
      page.unmount();
    }
  },

  async hookReopensWhereAnotherDeviceLeftOff(page) {
    for (const missing of WAYS_TO_CLOSE) {
      page.content = missing;
      await page.render({});
      await page.seek(40);
      await page.closePlayer(missing, {});
      await page.store(70_000);
      await page.render({});
      await page.arriveAt(70);

      await page.closePlayer(missing, {});
      await page.request("PUT", `watched/${page.content}`, { watched: true });
      await page.render({});
      const sample = await page.playUntilSample(({ event }) => event === "playing");
      check(sample.position_ms < 40_000 && !sample.deliberate, { missing, sample });
      await page.expect({ completed: true });
      page.unmount();
    }
  },

  async hookReopensAtTheChosenStart(page) {
    const options = { start_ms: 0 };
    for (const missing of WAYS_TO_CLOSE) {
      page.content = missing;
      await page.render(options);
      await page.seek(60);
      await page.closePlayer(missing, options);
      await page.render(options);
      check(page.video.currentTime < 1, { missing, position_s: page.video.currentTime });
      page.unmount();
    }
  },

  // Seeks of the SDK

  async seekThatCannotSucceedIsAProblemAndKeepsHerPlace(page) {
    await page.store(100_000);
    await page.openWithLateAnswer("/film-without-ranges.mp4");
    const sample = await page.playUntilSample(({ played_ms }) => played_ms >= 3_000);
    check(!sample.deliberate && page.problems.join() === "seek-failed", { sample, problems: page.problems });
    page.session.detach();
    await page.expect({ position_ms: 100_000 });
  },

  async seekIsRepeatedUntilItArrives(page) {
    const televisions = {
      ignores: (seek, target_s) => page.video.currentTime > 0.5 && seek(target_s),
      "is late": (seek, target_s) => real.setTimeout(() => seek(target_s), 1_500),
      "lands on a key frame": (seek, target_s) => seek(target_s - 4),
      "is late and lands on a key frame": (seek, target_s) => real.setTimeout(() => seek(target_s - 4), 1_500),
      "first lands at the end of its buffer": (seek, target_s) => seek(page.video.currentTime < 20 ? 20 : target_s),
    };
    for (const [content, television] of Object.entries(televisions)) {
      page.content = content;
      page.replaceVideo();
      await page.store(60_000);
      page.interceptSeeks(television);
      await page.openWithLateAnswer(FILM);
      const seen = takenSamples.length;
      await page.playUntilSample(({ played_ms, event }) => event === "playing" && played_ms >= 4_000);
      const wrong = takenSamples.slice(seen).filter((sample) => sample.deliberate || sample.position_ms < 56_000);
      check(wrong.length === 0 && page.problems.length === 0, { content, wrong, problems: page.problems });

      // The viewer's own seek still counts.
      delete page.video.currentTime;
      await page.seek(30);
      await page.expect({ position_ms: 30_000 });
    }
  },

  async seekThatLandsLateAndFarAwayIsNotHerChoice(page) {
    await page.store(100_000);
    page.interceptSeeks((seek) => real.setTimeout(() => seek(20), 100));
    await page.openWithLateAnswer(FILM);
    const sample = await page.playUntilSample(({ played_ms }) => played_ms >= 3_000);
    check(!sample.deliberate && page.problems.includes("seek-failed"), { sample, problems: page.problems });
    await page.expect({ position_ms: 100_000 });
  },

  async herSeekWinsOverOneOfTheSdkThatIsUnderWay(page) {
    await page.store(100_000);
    const { video } = page;
    video.addEventListener("seeking", () => (video.currentTime = 30), { once: true });
    await page.openWithLateAnswer(FILM);
    await page.expect({ position_ms: 30_000 });
  },

  // Outages at the start

  async filmStartsAtItsLocalPositionWithoutANode(page) {
    await page.open(FILM);
    await page.seek(40);
    await page.sendAll();
    await page.playmark.close();
    for (const network of ["failing", "hanging"]) {
      const later = new Page(page.profile);
      later.network = network;
      later.video.src = FILM;
      later.attach();
      await later.arriveAt(40);
      check(later.resumes[0].local, later.resumes);
      later.removeVideo();
      later.playmark.close(); // its requests may hang
    }
  },

  async everyReadUpdatesTheLocalPosition(page) {
    const reads = [
      (playmark) => playmark.position(page.content),
      (playmark) => playmark.continueWatching(),
      (playmark) => playmark.series("show"),
    ];
    for (const [index, read] of reads.entries()) {
      const position_ms = 95_000 + 5_000 * index;
      await page.request("PUT", `resume-points/${page.content}`, { position_ms, series: "show" });
      await read(page.playmark);
      await expectLocalPosition(page.profile, position_ms);
    }
    await page.request("DELETE", `titles/${page.content}`);
    await page.playmark.continueWatching();
    await expectLocalPosition(page.profile, undefined);
  },

  async listsEvictNoPreparedDownload(page) {
    await page.store(100_000);
    await page.playmark.position(page.content);
    const contents = Array.from({ length: 100 }, (_, number) => `episode-${number}`);
    await Promise.all(contents.map((each) => page.request("PUT", `resume-points/${each}`, { position_ms: 100_000 })));
    await page.playmark.positions(contents);
    await expectLocalPosition(page.profile, 100_000);
  },

  async changesUpdateTheLocalPosition(page) {
    const { playmark } = new Page(page.profile, { changes: true });
    let latest;
    playmark.addEventListener("changed", ({ detail }) => (latest = detail));
    await until("the position arrives", async () => {
      await page.store(40_000); // again, if it came before the first cursor
      dispatchEvent(new Event("online"));
      return latest;
    });
    await expectLocalPosition(page.profile, 40_000);
    await page.request("DELETE", `titles/${page.content}`);
    await until("the erasure arrives", () => {
      dispatchEvent(new Event("online"));
      return latest.position_ms === null;
    });
    await expectLocalPosition(page.profile, undefined);
    await playmark.close();
  },

  async tabKeepsThePositionsOfOtherTabs(page) {
    await page.playmark.continueWatching(); // has loaded its database
    const other = new Page(page.profile);
    await other.open(FILM);
    await other.seek(40);
    other.removeVideo();
    await other.playmark.close();
    await page.request("PUT", "resume-points/second", { position_ms: 100_000 });
    await page.playmark.position("second");
    await expectLocalPosition(page.profile, 40_000);
  },

  async incognitoSessionLeavesNoLocalPosition(page) {
    await page.store(20_000);
    await page.open(FILM, { incognito: true, state: "audio=de" });
    await page.arriveAt(20);
    await page.seek(40);
    page.removeVideo();
    await page.sendAll();
    await expectLocalPosition(page.profile, undefined);
  },

  async signingOutDeletesTheLocalPositions(page) {
    await page.store(40_000);
    await page.playmark.position(page.content);
    await expectLocalPosition(page.profile, 40_000);
    check(await page.playmark.signOut(), "nothing is unsent");
    await expectLocalPosition(page.profile, undefined);
  },

  async guideLeadsBackAfterAJump(page) {
    const { trackJumps, earlierPlace } = await import("/jumps-guide.js");
    const url = silence(900);
    await page.open(url, { live: false, state: '{"audio":"de"}' });
    trackJumps(page.video, page.session, page.content);
    await page.seek(300);
    check(earlierPlace(page.session, page.content) === undefined, "nothing has played");
    page.video.playbackRate = 16;
    await page.playUntilSample((sample) => sample.position_ms > 365_000);
    const place = page.video.currentTime;
    await page.seek(place + 70);
    check(earlierPlace(page.session, page.content) === undefined, "a skip is no jump");
    // The slider moves on in small steps, and the viewer then looks for her scene in vain.
    for (const position_s of [place + 140, place + 210, 100]) await page.seek(position_s);
    await page.expect({ position_ms: 100_000 });

    const other = new Page(page.profile);
    await other.open(url, { live: false });
    check(Math.abs(earlierPlace(other.session, page.content) - place) < 1, { place, state: other.session.state });
    check(JSON.parse(other.session.state).audio === "de", other.session.state);
    check(earlierPlace(other.session, "second") === undefined, "the next episode has no earlier place");
    other.removeVideo();
    await other.playmark.close();
  },

  async episodeResumesInItsLastSceneAlsoWithoutANode(page) {
    // An episode of 48 minutes, with two left.
    const options = { next: "second", toTitleTime: (time) => time * 24, toStreamTime: (time) => time / 24 };
    await page.open(FILM, options);
    page.network = "offline";
    await page.seek(115);
    const point = await page.playmark.position(page.content);
    check(point.watched && point.resume_position_ms === 2_760_000, point);
    page.network = "online";
    page.replaceVideo();
    await page.expect({ watched: true, resume_position_ms: 2_760_000 });

    page.network = "failing";
    await page.open(FILM, options);
    await page.arriveAt(115);
  },

  async chosenStartHoldsAfterAnOutage(page) {
    await page.store(100_000);
    page.network = "failing";
    await page.open(FILM, { start_ms: 30_000 });
    page.network = "online";
    passLongPause();
    const sample = await page.playUntilSample(() => true);
    check(sample.position_ms < 90_000 && page.resumes.length === 0, { sample, resumes: page.resumes });
  },

  async skippedIntroIsNoPlayingTime(page) {
    await page.store(600_000, 900_000);
    page.network = "failing";
    await page.open(silence(900), { live: false });
    await page.video.play();
    await until("a sample is queued", () => page.playmark.pending > 0);
    page.session.seekTo(95_000);
    await until("the film plays after the intro", () => page.video.currentTime > 98);
    page.network = "online";
    await page.playmark.send();
    await page.playUntilSample(({ position_ms }) => position_ms >= 600_000);
    await page.expect((point) => point.position_ms >= 600_000);
  },

  async refusedSessionIsNotRequestedAgain(page) {
    let signIn;
    const credential = new Promise((resolve) => (signIn = resolve));
    let calls = 0;
    page.credential = () => ((calls += 1), credential);
    page.playmark.attach(page.video, "x".repeat(2_000));
    await until("the request is under way", () => calls > 0);
    const sent = page.playmark.send();
    signIn("");
    await sent;
    check(page.problems.join() === "no-session", page.problems);
  },

  async samplesFromAnOldPositionNeverReplaceHerPlace(page) {
    for (const ending of ["plays on", "leaves the player", "closes the page"]) {
      page.content = ending;
      page.replaceVideo();
      await page.store(92_000);
      await page.open(FILM);
      await page.arriveAt(92);
      await page.request("PUT", `resume-points/${page.content}`, { position_ms: 30_000, session: "phone" });

      page.replaceVideo();
      page.network = "failing";
      await page.open(FILM);
      await page.arriveAt(92);
      page.video.play();
      await until("the viewer has watched for a while", () => page.video.currentTime > 97);
      if (ending === "leaves the player") page.session.detach();
      if (ending === "closes the page") await page.playmark.close();
      page.network = "online";
      const current = ending === "closes the page" ? new Page(page.profile) : page;
      await current.playmark.send();
      if (ending === "plays on") await page.playUntilSample(({ position_ms }) => position_ms < 90_000);
      await current.playmark.positions([ending]); // after it has loaded and sent the queue
      await current.sendAll();
      await page.expect(({ position_ms }) => position_ms >= 30_000 && position_ms < 90_000);
      if (current !== page) await current.playmark.close();
    }
  },

  async viewingDuringAnOutageSurvivesThePage(page) {
    await page.store(92_000);
    await page.open(FILM);
    await page.arriveAt(92);
    page.network = "failing";
    passLongPause();
    await page.video.play();
    await until("the viewer has watched for a while", () => page.video.currentTime > 98);
    await page.playmark.close();
    page.network = "online";
    const next = new Page(page.profile);
    await next.playmark.position(page.content); // after it has loaded and sent the queue
    await next.playmark.close();
    await page.expect(({ position_ms }) => position_ms >= 98_000);
  },

  // Shows

  async markHoldsAlthoughTheSessionEndsAfterIt(page) {
    for (const network of ["online", "offline", "offline from the start"]) {
      page.content = `${network} 1`;
      const series = network;
      const next = `${network} 2`;
      page.replaceVideo();
      page.network = network === "offline from the start" ? "offline" : "online";
      await page.open(FILM, { series, next, state: "es" });
      await page.seek(20);
      await page.playmark.send();
      if (network === "offline") page.network = "offline";
      // Offline, the node's position is now far behind the player's.
      await page.seek(70);
      await page.playUntilSample(({ position_ms }) => position_ms > 70_000);
      page.playmark.markWatched(page.content);
      await page.playUntilSample(({ event }) => event === "playing");
      page.session.detach();
      const [card] = await page.expectRow([next], { series });
      // The SDK's own cards have the shape of a node's.
      check(card.position_ms === null && card.completed === false && card.dismissed === false, card);
      check((await page.playmark.position(page.content)).completed, "completed");

      page.network = "online";
      await page.expect({ completed: true, series, next });
      const { up_next, titles } = await page.playmark.series(series);
      check(up_next.content === next && up_next.state === "es", up_next);
      check(titles.length === 1 && titles[0].watched, titles);
    }
    await page.expectRow(["online 2"], { prefix: "online" });
  },

  async stateOutlastsASessionThatSendsNone(page) {
    await page.open(FILM, { state: "audio=de" });
    await page.seek(20);
    page.replaceVideo();
    await page.open(FILM);
    await page.arriveAt(20);
    check(page.session.state === "audio=de", page.session.state);
    await page.seek(40);
    await page.expect({ position_ms: 40_000, state: "audio=de", state_position_ms: 20_000 });
    page.session.state = "";
    await page.expect({ position_ms: 40_000, state: undefined });
  },

  async titleThatIsOnlyMarkedOffersNoResumePoint(page) {
    page.playmark.markWatched(page.content, true, { series: "show" });
    const point = await page.playmark.position(page.content);
    check(point.watched && point.position_ms === null && point.series === "show", point);
    await page.open(FILM);
    check(page.resumes.length === 0, page.resumes);
  },

  async dismissalCanBeUndone(page) {
    for (const network of ["online", "offline"]) {
      page.content = network;
      const parameters = { prefix: network };
      page.replaceVideo();
      await page.open(FILM);
      page.network = network;
      await page.seek(30);
      page.playmark.dismiss(page.content);
      check(!(await page.playmark.continueWatching(parameters))?.length, "it has left the row");
      page.playmark.dismiss(page.content, false);
      await page.expectRow([page.content], parameters);
      page.network = "online";
      await page.expect({ dismissed: false, watched: false, position_ms: 30_000 });
      await page.expectRow([page.content], parameters);
    }
  },

  async rowHasOneCardForAShowAlsoOffline(page) {
    for (const network of ["online", "offline"]) {
      page.network = network;
      const parameters = { prefix: network };
      const episodes = [`${network} 1`, `${network} 2`];
      for (page.content of episodes) {
        page.replaceVideo();
        await page.open(FILM, { series: network });
        await page.seek(30);
      }
      episodes.reverse();
      await page.expectRow(episodes.slice(0, 1), parameters);
      await page.expectRow(episodes, { ...parameters, group: "none" });
      await page.expectRow(episodes, { series: network });
    }
  },

  async newSeasonGetsIntoTheRow(page) {
    page.playmark.markWatched("finale", true, { series: "show" });
    await page.expectRow([]);
    await page.request("PUT", "watched/finale", { watched: true, series: "show", next: "premiere" });
    await page.expectRow(["premiere"]);
  },

  async seriesListHasFinishedShows(page) {
    const { playmark } = page;
    playmark.markWatched("finale", true, { series: "show" });
    const [show, ...others] = await playmark.seriesList();
    const hasCaughtUp = show.up_next === null && show.last_completed.content === "finale";
    check(hasCaughtUp && !show.dismissed && others.length === 0, { show, others });
    playmark.dismiss("finale");
    const named = await playmark.seriesList(["unseen", "show"]);
    check(named.length === 1 && named[0].dismissed, named);
    const none = await playmark.seriesList([]);
    check(none.length === 0, none);
    page.network = "offline";
    const unknown = await playmark.seriesList();
    check(unknown === undefined, unknown);
  },

  // Failures of nodes, of the identity provider, and of the page

  async unknownDiffersFromEmpty(page) {
    const { playmark } = page;
    await page.expectRow([]);
    check((await playmark.position("film")) === null, "no resume point");
    await page.store(100_000);
    await page.expectRow(["film"], { limit: undefined, group: undefined, prefix: null });
    check(page.problems.length === 0, page.problems);

    page.network = "failing";
    const results = [await playmark.continueWatching(), await playmark.position("film"), await playmark.series("show")];
    check(results.every((result) => result === undefined), results);
    check(page.problems.join() === "unreachable,unreachable,unreachable", page.problems);
  },

  async rowHasATitleFromNinetySeconds(page) {
    await page.open(FILM);
    await page.playUntilSample(({ played_ms }) => played_ms >= 3_000);
    await page.expect((point) => point.position_ms > 0);
    await page.expectRow([]);
    await page.seek(30);
    await page.expectRow(["film"]);
  },

  async heartbeatsNeedNoCredential(page) {
    await page.open(FILM);
    // It plays throughout, because samples would wait for the question after a pause.
    await page.waitForSample(({ event }) => event === "playing");
    const failures = {
      throws: () => Promise.reject(new Error("the access token has expired")),
      hangs: () => new Promise(() => {}),
    };
    let position_s = 20;
    for (const credential of [failures.throws, failures.hangs]) {
      page.credential = credential;
      // These need the credential, and are first in the queue.
      page.playmark.dismiss("other");
      page.playmark.markWatched(page.content, false);
      page.network = "failing";
      const before = page.failedRequests;
      await page.seek(position_s);
      await until("a heartbeat fails", () => page.failedRequests > before);
      page.network = "online";
      position_s += 10;
      // Without a call of `send`, and while the clock of the credential's time limit stands still.
      await page.seek(position_s);
      await until("it arrives", async () => (await page.resumePoint()).position_ms >= position_s * 1_000);
      position_s += 10;
    }
    // The regular heartbeats too, which wait for a timer.
    const { position_ms } = await page.waitForSample(({ event }) => event === "playing");
    await until("a regular one arrives", async () => (await page.resumePoint()).position_ms >= position_ms);
    page.video.pause();
    check(page.problems.includes("credential"), page.problems);
    page.credential = () => "";
    expireCredentialCalls();
    await page.sendAll();
  },

  async credentialThatNeverReturnsIsAskedAgain(page) {
    await page.store(100_000);
    page.credential = () => new Promise(() => {});
    page.video.src = FILM;
    page.attach();
    await until("the SDK waits", () => [...timers.values()].some(({ ms }) => ms === CREDENTIAL_TIMEOUT_MS));
    page.credential = () => "";
    expireCredentialCalls();
    await page.arriveAt(100);
    check(page.problems[0] === "credential", page.problems);
  },

  async filmThatPlaysWhileTheCredentialHangsMovesToItsResumePoint(page) {
    await page.store(100_000);
    page.credential = () => new Promise(() => {});
    page.video.src = FILM;
    page.attach();
    page.video.play();
    // From 3 s, the SDK takes the viewing for more than a failed start.
    await until("the viewer has watched for a while", () => page.video.currentTime > 5);
    expireCredentialCalls();
    await until("the session goes on offline", () => page.playmark.pending > 0);
    page.credential = () => "";
    await until("the film moves", () => {
      expireCredentialCalls();
      return page.resumes.length > 0 && page.video.currentTime >= 100;
    });
    page.video.pause();
    check(page.resumes[0].resume_position_ms === 100_000 && page.video.currentTime < 114, page.resumes);
    await page.expect((point) => point.position_ms >= 100_000);
  },

  async elementHasOneSessionAcrossProfiles(page) {
    await page.open(FILM);
    await page.seek(20);
    const other = new Page(`${page.profile}-other`);
    other.video = page.video;
    await other.open();
    await other.seek(100);
    await other.expect({ position_ms: 100_000 });
    await page.expect({ position_ms: 20_000, event: "stopped" });
    await other.playmark.close();
  },

  async closeSendsTheRestAndLeavesNothingBehind(page) {
    await page.open(FILM);
    await page.seek(20);
    await page.playmark.close();
    const point = await page.resumePoint();
    check(point.event === "stopped" && page.playmark.pending === 0, point);
    await expectNoTimersOrListeners();
    check(page.attach().id === null, "a closed Playmark attaches nothing");

    // Offline, the rest waits for the next page.
    const offline = new Page(page.profile);
    await offline.open(FILM);
    await offline.arriveAt(20);
    offline.network = "offline";
    await offline.seek(40);
    await offline.playmark.close();
    await expectNoTimersOrListeners();
    const later = new Page(page.profile);
    await later.expect({ position_ms: 40_000 });
    await later.playmark.close();
  },

  async failedAttachThrowsNothingAndLeavesNoTimer(page) {
    const broken = Object.defineProperty(new EventTarget(), "readyState", { get: () => null.length });
    const attempts = [[null, "film"], [undefined, "film"], [{ current: page.video }, "film"], [broken, "film"], [page.video]];
    for (const [media, content] of attempts) {
      const session = page.playmark.attach(media, content);
      session.addEventListener("resume", () => {});
      session.detach();
    }
    check(page.problems.join() === attempts.map(() => "not-attached").join(), page.problems);
    await until("no timer remains", () => timers.size === 0);
  },
};

/** Where a new page of the profile starts the film without a node. */
async function localPosition(profile) {
  const page = new Page(profile);
  page.network = "offline";
  let position_ms;
  page.attach().addEventListener("opened", ({ detail }) => (position_ms = detail.resume.resume_position_ms));
  await until("the request for a session fails", () => page.problems.includes("no-session"));
  page.removeVideo();
  await page.playmark.close();
  return position_ms;
}

async function expectLocalPosition(profile, expected_ms) {
  const found_ms = await localPosition(profile);
  check(found_ms === expected_ms, { found_ms, expected_ms });
}

/** The URL of a silent WAV file, with one byte per sample. */
function silence(length_s) {
  const rate = 8_000;
  const size = rate * length_s;
  const numbers = (...values) => new Uint32Array(values);
  const format = numbers(16, 0x1_0001, rate, rate, 0x8_0001); // PCM, one channel, 8 bits
  const parts = ["RIFF", numbers(size + 36), "WAVEfmt ", format, "data", numbers(size), new Uint8Array(size).fill(128)];
  return URL.createObjectURL(new Blob(parts, { type: "audio/wav" }));
}

/** A page with a `Playmark` and a player. */
class Page {
  content = "film";
  /** `online`, `offline`, `hanging`, or `failing` with the status 500. */
  network = "online";
  failedRequests = 0;
  credential = () => "";
  /** The kinds of all problems, and the details of all events `resume`. */
  problems = [];
  resumes = [];
  #hls = null;
  #component = null;

  constructor(profile, options) {
    this.profile = profile;
    const server = `http://page-${pages.size}.invalid`;
    pages.set(server, this);
    const credential = () => this.credential();
    this.playmark = new Playmark({ profile, servers: [server], database: profile, credential, ...options });
    this.playmark.addEventListener("problem", ({ detail }) => this.problems.push(detail.kind));
    this.replaceVideo();
  }

  replaceVideo() {
    this.removeVideo();
    this.video = document.body.appendChild(document.createElement("video"));
    this.video.muted = true;
    this.video.preload = "auto";
  }

  removeVideo() {
    this.session?.detach();
    this.#hls?.destroy();
    this.video?.remove();
  }

  hls(url) {
    this.#hls = new Hls();
    this.#hls.loadSource(url);
    this.#hls.attachMedia(this.video);
  }

  attach(options) {
    this.session = this.playmark.attach(this.video, this.content, options);
    this.session.addEventListener("resume", ({ detail }) => this.resumes.push(detail));
    return this.session;
  }

  /** Attaches the title, and waits for its session and its first frame. */
  async open(url, options) {
    if (url) this.video.src = url;
    this.attach(options);
    await until("the session opens", () => this.session.id);
    await this.loaded();
  }

  /** Like `open`, but the node answers only after the first frame. */
  async openWithLateAnswer(url) {
    this.video.src = url;
    await this.loaded();
    await this.open();
  }

  /** Like `open`, through the example for hls.js. Returns the player. */
  async openWithExample(options) {
    const { playWithHls } = await import("/bundles/integrations.js");
    const playmark = { attach: (_video, _content, given) => this.attach(given) };
    const hls = playWithHls(playmark, this.video, "/media/film/master.m3u8", this.content, options);
    await this.loaded();
    await until("the session opens", () => this.session.id);
    return hls;
  }

  /** Like `open`, through the React hook. A new `key` replaces the element. */
  async render(options, key) {
    const { mountPlayer } = await import("/bundles/integrations.js");
    this.#component ??= mountPlayer(this);
    this.video = this.#component.render(options, { key, src: FILM });
    await until("the session opens", () => !this.content || this.session?.id);
    await this.loaded();
  }

  /** Keeps the hook's component mounted, but takes away its "element", its "title" or "both". */
  renderWithout(missing, options, key) {
    const { content } = this;
    if (missing !== "element") this.content = null;
    this.#component.render(options, missing === "title" ? { key, src: FILM } : null);
    this.content = content;
  }

  /** Like `renderWithout`, and the viewer stays away for a few seconds. */
  async closePlayer(missing, options) {
    this.renderWithout(missing, options);
    await this.sendAll();
    passLongPause();
  }

  unmount() {
    this.#component.unmount();
    this.#component = null;
  }

  /** Lets `television(seek, target_s)` decide what a change of `currentTime` does. */
  interceptSeeks(television) {
    const { video } = this;
    const { get, set } = Object.getOwnPropertyDescriptor(HTMLMediaElement.prototype, "currentTime");
    const seek = (position_s) => set.call(video, position_s);
    Object.defineProperty(video, "currentTime", { get, set: (target_s) => television(seek, target_s), configurable: true });
  }

  /** Waits for a frame, and until the SDK has seen it. */
  async loaded() {
    await until("there is a frame", () => this.video.readyState >= 2 && !this.video.seeking);
    await this.dispatchEvents();
  }

  /** Waits until the SDK has moved the paused player to this position. */
  async arriveAt(position_s) {
    await until(`it is at ${position_s} s`, () => Math.abs(this.video.currentTime - position_s) < 0.1);
    await this.loaded();
  }

  /** Seeks as the viewer does, and waits until the SDK has seen it. */
  async seek(position_s) {
    const seeked = new Promise((resolve) => this.video.addEventListener("seeked", resolve, { once: true }));
    this.video.currentTime = position_s;
    await seeked;
  }

  /** Plays, and returns the first new sample that meets a condition. */
  async waitForSample(isWanted) {
    const seen = takenSamples.length;
    const find = () => takenSamples.slice(seen).find((sample) => !sample.command && isWanted(sample));
    this.video.play().catch(() => {}); // a pause interrupts it
    await until(`a sample ${isWanted}`, find);
    return find();
  }

  /** Like `waitForSample`, and then pauses. */
  async playUntilSample(isWanted) {
    const sample = await this.waitForSample(isWanted);
    this.video.pause();
    await this.dispatchEvents();
    return sample;
  }

  /** Waits for the element's queued events. Its state changes before they fire, and they fire in order. */
  dispatchEvents() {
    return new Promise((resolve) => {
      this.video.addEventListener("volumechange", resolve, { once: true });
      this.video.volume = this.video.volume === 1 ? 0.5 : 1;
    });
  }

  sendAll() {
    return until("all is sent", async () => {
      await this.playmark.send();
      return this.playmark.pending === 0;
    });
  }

  /** Waits until the node's resume point has these fields, or meets this condition. */
  async expect(wanted) {
    const hasFields = (point) => Object.keys(wanted).every((name) => point[name] === wanted[name]);
    const isWanted = typeof wanted === "function" ? wanted : hasFields;
    let point;
    await until(
      () => `${JSON.stringify(wanted) ?? wanted}, but it is ${JSON.stringify(point)}`,
      async () => {
        await this.sendAll();
        point = await this.resumePoint();
        return isWanted(point);
      },
    );
  }

  async expectNothingStored() {
    await this.sendAll();
    const point = await this.resumePoint();
    check(point.position_ms === null, point);
  }

  async expectRow(contents, parameters) {
    const row = await this.playmark.continueWatching(parameters);
    check(row?.map((item) => item.content).join() === contents.join(), { row, contents });
    return row;
  }

  store(position_ms, duration_ms = 120_000) {
    return this.request("PUT", `resume-points/${this.content}`, { position_ms, duration_ms });
  }

  async resumePoint() {
    return (await this.request("GET", `resume-points/${this.content}`)).json();
  }

  /** Asks the node, past the SDK and the page's network. */
  async request(method, path, body) {
    const request = { method, headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
    const response = await real.fetch(`/v1/profiles/${this.profile}/${path}`, { ...request, cache: "no-store" });
    check(response.ok, `${method} ${path}: ${response.status}`);
    return response;
  }
}

// The browser's functions, which the scenarios observe or disturb.

const real = {};
for (const name of ["fetch", "setTimeout", "setInterval", "clearTimeout"]) real[name] = window[name].bind(window);

/** Each page by the URL of its node, which only this `fetch` reaches. */
const pages = new Map();
window.fetch = async (url, request) => {
  const { origin, pathname, search } = new URL(url, location);
  const page = pages.get(origin);
  if (!page) return real.fetch(url, request);
  if (page.network === "online") return real.fetch(pathname + search, request);
  page.failedRequests += 1;
  if (page.network === "hanging") return new Promise(() => {});
  if (page.network === "offline") throw new TypeError("Failed to fetch");
  return new Response("", { status: 500 });
};
navigator.sendBeacon = () => true;

/** The samples that the SDK has taken, because its queue adds each to a set of unsaved ones, also offline. */
const takenSamples = [];
const { add } = Set.prototype;
Set.prototype.add = function (value) {
  const isSame = ({ session, seq }) => session === value.session && seq === value.seq;
  if (value?.taken_at_ms && !takenSamples.some(isSame)) takenSamples.push({ ...value });
  return add.call(this, value);
};

/** The SDK's time limits for its database and for a credential. */
const DATABASE_TIMEOUT_MS = 1_000;
const CREDENTIAL_TIMEOUT_MS = 10_000;
const NEVER_MS = 3_600_000;

/** The SDK's pending timers by their id. Its two time limits expire only if a scenario says so. */
const timers = new Map();
const isCalledBySdk = () => new Error().stack.includes("/package/playmark.js");
window.setTimeout = (callback, ms, ...parameters) => {
  if (!isCalledBySdk()) return real.setTimeout(callback, ms, ...parameters);
  const isLimit = ms === CREDENTIAL_TIMEOUT_MS || (ms === DATABASE_TIMEOUT_MS && isConstructing());
  const fire = () => {
    clearTimeout(id);
    callback();
  };
  const id = real.setTimeout(fire, isLimit ? NEVER_MS : ms);
  timers.set(id, { ms, fire });
  return id;
};
const isConstructing = () => new Error().stack.includes("new Page");
Error.stackTraceLimit = 20;
window.setInterval = (callback, ms) => {
  const id = real.setInterval(callback, ms);
  if (isCalledBySdk()) timers.set(id, { ms });
  return id;
};
window.clearTimeout = (id) => {
  timers.delete(id);
  real.clearTimeout(id);
};
window.clearInterval = window.clearTimeout;

/** Advances the wall clock, but too little for the SDK to think that the device slept. */
function passLongPause() {
  const { now } = Date;
  Date.now = () => now() + 4_000;
}

function expireCredentialCalls() {
  for (const { ms, fire } of [...timers.values()]) if (ms === CREDENTIAL_TIMEOUT_MS) fire();
}

/** The SDK's listeners on the window, the document and media elements. */
const listeners = new Set();
const { addEventListener, removeEventListener } = EventTarget.prototype;
EventTarget.prototype.addEventListener = function (name, listener, options) {
  const isOfPage = this === window || this === document || this instanceof HTMLMediaElement;
  if (isOfPage && isCalledBySdk()) listeners.add(listener);
  addEventListener.call(this, name, listener, options);
};
EventTarget.prototype.removeEventListener = function (name, listener, options) {
  listeners.delete(listener);
  removeEventListener.call(this, name, listener, options);
};

async function expectNoTimersOrListeners() {
  check(listeners.size === 0, `${listeners.size} listeners`);
  // The timeout of the last request is cleared a moment after its response.
  await new Promise((resolve) => real.setTimeout(resolve));
  check(timers.size === 0, [...timers.values()]);
}

function check(isTrue, detail) {
  if (!isTrue) throw new Error(`unexpected: ${JSON.stringify(detail)}`);
}

/** Waits for a condition. If the test times out, it prints `received`. */
async function until(description, condition) {
  while (!(await condition())) {
    window.received = `waiting until ${typeof description === "function" ? description() : description}`;
    await new Promise((resolve) => real.setTimeout(resolve, 20));
  }
}

const uncaught = [];
window.onerror = (message) => uncaught.push(message);
window.onunhandledrejection = ({ reason }) => uncaught.push(String(reason));

/** Runs a scenario. `outcome` then becomes `passed`, or the error. */
window.tell = async (name) => {
  window.outcome = null;
  const page = new Page(name);
  try {
    await scenarios[name](page);
    page.removeVideo();
    await page.playmark.close();
    check(uncaught.length === 0, uncaught);
    window.outcome = "passed";
  } catch (error) {
    window.outcome = error.stack;
  }
};
