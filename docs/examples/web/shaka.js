// Plays a DASH or HLS stream with Shaka Player, and resumes where the viewer stopped.

import shaka from "shaka-player";

export async function play(playmark, video, url, content, options) {
  const session = playmark.attach(video, content, options);
  const player = new shaka.Player();
  await player.attach(video);
  await player.load(url);
  // Otherwise the SDK needs 20 s to tell a film from a stream that grows.
  if (!player.isDynamic()) session.update({ live: false });
  return player;
}
