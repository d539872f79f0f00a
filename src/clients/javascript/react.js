// A React hook that follows a media element. The package exports this file as it is, as `playmark/react`.
//
// A *viewing* lasts until the component unmounts, or gets another `Playmark` or title. It takes a new session
// if React replaces the element or reruns the effects, or if `incognito` changes.

import { useEffect, useLayoutEffect, useRef, useState } from "react";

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
    if (!isOfTitle(viewing.current, playmark, content)) viewing.current = { playmark, content, applied: {} };
    if (!media) return undefined;
    const { current } = viewing;
    // The handover keeps a new session from going back to `start_ms`, or to an older `state`.
    const { handover } = current;
    const merged = Object.assign({}, wanted, handover && handover.options, takeChanges(current, wanted));
    const session = playmark.attach(media, content, merged);
    if (handover) session.takeOver(handover);
    current.session = session;
    setAttached({ playmark, content, session });
    return () => {
      current.handover = session.handover;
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
