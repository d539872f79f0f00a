// Plays a film with each example of docs/examples/web, and with the hook. `tests/run browser` bundles this
// file, as readers bundle theirs. `reported` has the reported positions of each title in seconds.

import { createElement, StrictMode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import { Playmark } from "playmark";
import { usePlaymark } from "playmark/react";
import { play as playWithHls } from "../../../docs/examples/web/hls.js";
import { play as playWithShaka } from "../../../docs/examples/web/shaka.js";
import { play as playWithVideoJs } from "../../../docs/examples/web/video.js";

const playmark = new Playmark({ profile: "ada", servers: [location.origin] });
window.reported = {};
window.attached = []; // the title of each call of `attach`
playmark.addEventListener("sent", ({ detail }) => {
  for (const { content, position_ms } of detail.samples) (reported[content] ??= []).push(position_ms / 1_000);
});

// Films wait for their sessions. If no node answers in time, a film that already plays is not moved.
const PLAYER_COUNT = 6;
const sessions = new Map(); // the latest one of each player
const opened = new Set();
const attach = playmark.attach.bind(playmark);
playmark.attach = (player, ...args) => {
  const session = attach(player, ...args);
  attached.push(args[0]);
  session.addEventListener("opened", () => opened.add(session));
  sessions.set(player, session);
  return session;
};

function addVideo() {
  const video = document.createElement("video");
  video.muted = true;
  document.body.append(video);
  return video;
}

playWithHls(playmark, addVideo(), "/media/film/master.m3u8", "hls");
playWithHls(playmark, addVideo(), "/media/film/master.m3u8?advertisement", "hls-advertisement");
playWithShaka(playmark, addVideo(), "/media/film/manifest.mpd", "shaka");
playWithVideoJs(playmark, addVideo(), "/media/film/master.m3u8", "video.js");

// Renders again and again, at first without an element, and plays another title after the first.
function Film() {
  const [count, setCount] = useState(0);
  const content = reported.react?.length > 3 ? "react-next" : "react";
  const { ref } = usePlaymark(playmark, content, { series: "silent films" });
  useEffect(() => {
    const timer = setTimeout(() => setCount(count + 1), 500);
    return () => clearTimeout(timer);
  });
  if (count === 0) return null;
  return createElement("video", { ref, src: `/media/film.mp4?${content}`, muted: true });
}
createRoot(document.body.appendChild(document.createElement("div"))).render(
  createElement(StrictMode, null, createElement(Film)),
);

// The API of Samsung televisions, with a media element. As there, most methods fail before `prepareAsync`.
const video = addVideo();
let state = "NONE";
const ifPrepared = (result) => {
  if (!["READY", "PLAYING", "PAUSED"].includes(state)) throw new DOMException(state, "InvalidStateError");
  return result;
};
window.webapis = {
  avplay: {
    open: (url) => ([video.src, state] = [url, "IDLE"]),
    setDisplayRect() {},
    setListener: ({ oncurrentplaytime }) => video.addEventListener("timeupdate", oncurrentplaytime),
    prepareAsync: (onSuccess) => video.addEventListener("canplay", () => ((state = "READY"), onSuccess()), { once: true }),
    play: () => ifPrepared((state = "PLAYING")),
    getState: () => state,
    getDuration: () => ifPrepared(video.duration * 1_000),
    getCurrentTime: () => ifPrepared(video.currentTime * 1_000),
    seekTo(time_ms, onSuccess) {
      video.currentTime = ifPrepared(time_ms) / 1_000;
      video.addEventListener("seeked", () => onSuccess(), { once: true });
    },
  },
};
const { play: playWithAvplay } = await import("../../../docs/examples/web/avplay.js");
playWithAvplay(playmark, "/media/film.mp4", "avplay");

setInterval(() => {
  if (sessions.size < PLAYER_COUNT || ![...sessions.values()].every((session) => opened.has(session))) return;
  for (const video of document.querySelectorAll("video")) {
    if (video.readyState > 1 && video.paused && !video.ended) video.play().catch(() => {});
  }
}, 50);
