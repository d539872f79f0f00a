// Offers "back to where I was" on any device after an accidental jump, by keeping the earlier place in `state`.
// A place counts after a minute of playback, and a jump is two minutes or more.

const parse = (session) => JSON.parse(session.state || "{}");

/** Call it after each `attach`. */
export function trackJumps(video, session, content) {
  let start = 0; // of uninterrupted playback
  let place;
  video.onemptied = () => ([start, place] = [0, undefined]);
  video.ontimeupdate = () => {
    if (!video.seeking && video.currentTime - start >= 60) place = video.currentTime;
  };
  video.onseeking = () => {
    start = video.currentTime;
    if (Math.abs(start - place) >= 120) session.state = JSON.stringify({ ...parse(session), back: { content, place } });
  };
}

/** The `currentTime` to offer, if any. The next episode inherits `state`, so check the title. */
export function earlierPlace(session, content) {
  const { back } = parse(session);
  return back?.content === content ? back.place : undefined;
}
