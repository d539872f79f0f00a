import { useEffect, useState } from "react";
import type { Playback } from "./Player";

/** What is playing, if anything. The player is one entry in the browser's history, so Back leaves it. */
export function usePlayback() {
  const [playback, setPlayback] = useState<Playback>();
  useEffect(() => {
    const leave = () => setPlayback(undefined);
    addEventListener("popstate", leave);
    return () => removeEventListener("popstate", leave);
  }, []);

  function play(next: Playback | undefined) {
    const hasEntry = history.state === "player";
    if (!next && hasEntry) return history.back();
    if (next && !hasEntry) history.pushState("player", "");
    setPlayback(next);
  }
  return [playback, play] as const;
}
