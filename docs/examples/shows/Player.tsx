import { useEffect, useRef, useState } from "react";
import type { Playmark } from "playmark";
import { usePlaymark } from "playmark/react";
import { filmUrl, findEpisode, label, languages, subtitlesUrl, type Episode } from "./catalogue";

/** A second press within this time is a double click, which must not skip an unseen episode. */
const DOUBLE_CLICK_MS = 1_000;

export interface Playback {
  episode: Episode;
  /** Where the viewer has chosen to start. Without it, the episode resumes. */
  start_ms?: number;
  /** The `state` of the card, in which this app stores the language of the subtitles. */
  state?: string;
}

interface Props {
  playmark: Playmark;
  playback: Playback;
  /** Plays another episode, or leaves the player. */
  onPlay: (playback: Playback | undefined) => void;
}

export function Player({ playmark, playback: { episode, start_ms, state }, onPlay }: Props) {
  // The player stays mounted between episodes, so each one gets the subtitles of the previous one.
  const [subtitles, setSubtitles] = useState(state);
  const { ref, session } = usePlaymark(playmark, episode.id, {
    series: episode.show.id,
    next: episode.next,
    start_ms,
    state: subtitles,
    // The element plays no ads and no live streams, so the SDK need not guess.
    isTitle: true,
    live: false,
  });
  // Without a choice so far, use the one that is stored with the episode.
  useEffect(() => session?.addEventListener("opened", () => setSubtitles(session.state)), [session]);
  const next = findEpisode(episode.next);
  const skippedAt = useRef(-Infinity);

  function skipTo(following: Episode) {
    if (performance.now() - skippedAt.current < DOUBLE_CLICK_MS) return;
    skippedAt.current = performance.now();
    // Without the mark, this would look like a break, and the episode would stay unfinished.
    playmark.markWatched(episode.id);
    onPlay({ episode: following });
  }

  return (
    <main id="player" data-episode={episode.id}>
      <video ref={ref} src={filmUrl(episode)} controls autoPlay onEnded={() => onPlay(next && { episode: next })}>
        {subtitles && <track key={subtitles} ref={showTrack} srcLang={subtitles} src={subtitlesUrl(subtitles)} />}
      </video>
      <div className="bar">
        <button onClick={() => onPlay(undefined)}>Back</button>
        <h2>
          {episode.show.name} · {label(episode)} · {episode.name}
        </h2>
        <nav aria-label="Subtitles">
          {Object.entries(languages).map(([code, name]) => (
            <button key={code} aria-pressed={code === (subtitles ?? "")} onClick={() => setSubtitles(code)}>
              {name}
            </button>
          ))}
        </nav>
        {next && (
          <button className="primary" onClick={() => skipTo(next)}>
            Next episode
          </button>
        )}
      </div>
    </main>
  );
}

function showTrack(element: HTMLTrackElement | null) {
  if (element) element.track.mode = "showing";
}
