// Plays an HLS stream with hls.js, and resumes where the viewer stopped.

import Hls from "hls.js";

export function play(playmark, video, url, content, options) {
  const session = playmark.attach(video, content, options);
  const hls = new Hls();
  // Otherwise the SDK needs 20 s to tell a film from a stream that grows.
  hls.on(Hls.Events.LEVEL_LOADED, (_, { details }) => session.update({ live: details.live }));
  hls.loadSource(url);
  hls.attachMedia(video);
  return hls;
}
