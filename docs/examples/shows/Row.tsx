import type { Playmark } from "playmark";
import { Picture } from "./Picture";
import type { Playback } from "./Player";
import { findEpisode, label } from "./catalogue";
import { useRead } from "./useRead";

interface Props {
  playmark: Playmark;
  marks: number;
  onPlay: (playback: Playback) => void;
}

/** Continue watching, with one card for each show. */
export function Row({ playmark, marks, onPlay }: Props) {
  const items = useRead(() => playmark.continueWatching(), [playmark, marks]);
  if (items === "loading") return <section id="row" aria-busy />;
  return (
    <section id="row">
      <h2>Continue watching</h2>
      {items === undefined && <p>Your list cannot be loaded at the moment.</p>}
      {items?.length === 0 && <p>Episodes appear here once you have watched 90 seconds.</p>}
      <ul className="cards">
        {items?.map((item) => {
          const episode = findEpisode(item.content);
          if (!episode) return null; // it has left the catalogue
          return (
            <li key={item.content} data-episode={item.content}>
              <button className="card" onClick={() => onPlay({ episode, state: item.state })}>
                <Picture episode={episode} progress={item} badge={item.follows && "Next episode"} />
                <strong>{episode.show.name}</strong>
                <span>
                  {label(episode)} · {episode.name}
                </span>
              </button>
            </li>
          );
        })}
      </ul>
    </section>
  );
}
