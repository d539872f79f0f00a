import type { Playmark, Title } from "playmark";
import { Picture } from "./Picture";
import type { Playback } from "./Player";
import { findEpisode, label } from "./catalogue";
import { useRead } from "./useRead";

interface Props {
  playmark: Playmark;
  marks: number;
  onMark: () => void;
  onPlay: (playback: Playback) => void;
}

/** Without a node, the list has only what this device has yet to send. */
const isFromNode = (items: Title[]) => !items.some((item) => item.local);

/** Continue watching, with one card for each show. */
export function Row({ playmark, marks, onMark, onPlay }: Props) {
  const { value: items, status } = useRead(() => playmark.continueWatching(), [playmark, marks], isFromNode);
  if (status === "loading") return <section id="row" aria-busy />;

  function remove(content: string) {
    playmark.dismiss(content);
    onMark();
  }

  return (
    <section id="row">
      <h2>Continue watching</h2>
      {status === "failing" && <p role="status">Your list may be incomplete. Trying again.</p>}
      {status === "ready" && !items?.length && <p>Episodes appear here once you have watched 90 seconds.</p>}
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
              <button className="check" aria-label={`Remove ${episode.show.name}`} onClick={() => remove(episode.id)}>
                ✕
              </button>
            </li>
          );
        })}
      </ul>
    </section>
  );
}
