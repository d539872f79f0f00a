// Plays a stream with Video.js 8, and resumes where the viewer stopped.

import videojs from "video.js";

export function play(playmark, video, url, content, options) {
  const session = playmark.attach(video, content, options);
  const player = videojs(video);
  // Otherwise the SDK needs 20 s to tell a film from a stream that grows.
  player.on("durationchange", () => session.update({ live: player.duration() === Infinity }));
  player.src({ src: url, type: "application/vnd.apple.mpegurl" });
  return player;
}
