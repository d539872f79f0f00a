import { useState } from "react";
import type { Playmark, SeriesOverview } from "playmark";
import { Picture } from "./Picture";
import type { Playback } from "./Player";
import { episodes, findEpisode, label, type Episode, type Show } from "./catalogue";
import { newEpisode } from "./newEpisode";
import { useRead, type Read } from "./useRead";

interface Props {
  playmark: Playmark;
  show: Show;
  overviews: Read<SeriesOverview[]>;
  marks: number;
  onMark: () => void;
  onPlay: (playback: Playback) => void;
}

/** A season with its check marks, and the button that goes on with the show. */
export function ShowPage({ playmark, show, overviews, marks, onMark, onPlay }: Props) {
  const { value: progress, status } = useRead(() => playmark.series(show.id), [playmark, show, marks]);
  const [chosenSeason, setSeason] = useState<number>();
  if (status === "loading" || overviews.status === "loading") return <section id="show" aria-busy />;

  const all = episodes.filter((episode) => episode.show === show);
  const upNext = findEpisode(progress?.up_next?.content);
  const overview = overviews.value?.find(({ series }) => series === show.id);
  const suggested = upNext ?? (overview && newEpisode(overview)) ?? all[0]!;
  const isBegun = Boolean(upNext && progress?.up_next?.resume_position_ms);
  const state = (progress?.up_next ?? overview?.last_completed)?.state;
  const isFailing = status === "failing" || overviews.status === "failing";
  const season = chosenSeason ?? suggested.season;

  function mark(episode: Episode, watched: boolean) {
    // The episode is not attached, so pass its details. Without `next`, the show would count as finished.
    playmark.markWatched(episode.id, watched, { series: show.id, next: episode.next });
    setSeason(season); // stay here, even if the show now goes on in another season
    onMark();
  }

  return (
    <section id="show">
      <div className="bar">
        {/* Without the progress, it would offer the first episode to a viewer of any season. */}
        {progress && overviews.value && (
          <button className="primary" onClick={() => onPlay({ episode: suggested, state })}>
            {isBegun ? "Resume" : "Play"} {label(suggested)}
          </button>
        )}
        {isBegun && (
          <button onClick={() => onPlay({ episode: suggested, start_ms: 0, state })}>From the beginning</button>
        )}
        {isFailing && <p role="status">Your progress cannot be loaded. Trying again.</p>}
        <nav aria-label="Seasons">
          {show.seasons.map((_, index) => (
            <button key={index} aria-pressed={index + 1 === season} onClick={() => setSeason(index + 1)}>
              Season {index + 1}
            </button>
          ))}
        </nav>
      </div>
      <ul className="cards">
        {all
          .filter((episode) => episode.season === season)
          .map((episode) => {
            const title = progress?.titles.find(({ content }) => content === episode.id);
            const watched = title?.watched ?? false;
            return (
              <li key={episode.id} data-episode={episode.id}>
                <button className="card" onClick={() => onPlay({ episode, state: title?.state ?? state })}>
                  <Picture episode={episode} progress={title} />
                  <strong>{episode.name}</strong>
                  <span>{label(episode)}</span>
                </button>
                <button
                  className="check"
                  aria-label={`${episode.name} is watched`}
                  aria-pressed={watched}
                  hidden={!progress}
                  onClick={() => mark(episode, !watched)}
                >
                  ✓
                </button>
              </li>
            );
          })}
      </ul>
    </section>
  );
}
