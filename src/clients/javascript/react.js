// A React hook that follows a media element. The package exports this file as it is, as `playmark/react`.
//
// A *viewing* lasts until the component unmounts, gets another `Playmark` or title, or closes its player. It takes
// a new session if React replaces the element or reruns the effects, or if `incognito` changes.

import { useEffect, useLayoutEffect, useRef, useState } from "react";

/** A player that lacks its element or title for longer than this was closed, rather than moved. */
const HANDOVER_MS = 3_000;

// After a layout effect, React renders again synchronously, so the component gets its session before any
// of the session's events. React 18 warns about layout effects on a server.
const useCommitEffect = typeof document === "undefined" ? useEffect : useLayoutEffect;

export function usePlaymark(playmark, content, options) {
  // State and not a ref, because the element may appear or change without this component rendering.
  const [media, setMedia] = useState(null);
  const [attached, setAttached] = useState(null);
  const viewing = useRef(null);
  const wanted = Object.assign({}, options);

  useCommitEffect(() => {
    if (!playmark || !content) return undefined;
    const previous = isOfTitle(viewing.current, playmark, content) ? viewing.current : null;
    const isReopened = previous !== null && wasClosed(previous, media);
    if (!previous || isReopened) viewing.current = { playmark, content, applied: {} };
    // Privacy does not expire, because a slow replacement looks like closing the player.
    if (isReopened) viewing.current.handover = { options: { incognito: previous.handover.options.incognito } };
    if (!media) return undefined;
    const { current } = viewing;
    // The handover keeps a new session from going back to `start_ms`, or to an older `state`.
    const { handover } = current;
    const merged = Object.assign({}, wanted, handover && handover.options, takeChanges(current, wanted));
    const session = playmark.attach(media, content, merged);
    if (handover) session.takeOver(handover);
    if (isReopened && media === previous.left.media && needsRewind(media, merged)) session.seekTo(0);
    current.session = session;
    setAttached({ playmark, content, session });
    return () => {
      current.handover = session.handover;
      // By the wall clock, because the device may sleep before the player returns.
      current.left = { media, position_s: media.currentTime, at_ms: Date.now() };
      current.session = null;
      session.detach();
      setAttached(null);
    };
  }, [playmark, media, content, wanted.incognito]);

  useCommitEffect(() => {
    const { current } = viewing;
    if (!current) return;
    const changes = takeChanges(current, wanted);
    if (current.session) current.session.update(changes);
    else if (current.handover) Object.assign(current.handover.options, changes);
  });

  return { ref: setMedia, session: isOfTitle(attached, playmark, content) ? attached.session : null };
}

function isOfTitle(record, playmark, content) {
  return record !== null && record.playmark === playmark && record.content === content;
}

/** Whether the viewer closed the player after the viewing's last session. */
function wasClosed({ left }, media) {
  if (!left) return false;
  // The title may be missing for a long time during playback, while the app refetches its catalogue.
  const hasPlayedOn = media === left.media && !media.paused && Math.abs(media.currentTime - left.position_s) > 1;
  return !hasPlayedOn && Math.abs(Date.now() - left.at_ms) > HANDOVER_MS;
}

/** A session expects its title to start at 0, but an element that stayed loaded is where the viewer left it. */
function needsRewind(media, { resume, start_ms, live, playingDate }) {
  const isLive = live || playingDate || media.duration === Infinity;
  return media.currentTime > 0 && !isLive && resume !== false && !Number.isFinite(start_ms);
}

/** Returns the options that have changed since the last call. A removed option is `undefined`. */
function takeChanges(viewing, wanted) {
  const changes = {};
  for (const name of Object.keys(viewing.applied).concat(Object.keys(wanted))) {
    if (wanted[name] !== viewing.applied[name]) changes[name] = wanted[name];
  }
  // Only an explicit `false` may end a private viewing.
  if (changes.incognito === undefined || changes.incognito === null) delete changes.incognito;
  viewing.applied = wanted;
  return changes;
}
