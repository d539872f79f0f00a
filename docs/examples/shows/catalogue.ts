// The shows. Playmark has no catalogue, so names, order and films come from the app.

export interface Show {
  id: string;
  name: string;
  /** Colour of its pictures. */
  hue: number;
  /** The names of the episodes in each season. */
  seasons: string[][];
}

export interface Episode {
  /** The title's id in Playmark. */
  id: string;
  show: Show;
  season: number;
  number: number;
  name: string;
  /** Id of the episode that follows, also in the next season. */
  next?: string;
}

export const shows: [Show, ...Show[]] = [
  {
    id: "north",
    name: "Far North",
    hue: 205,
    seasons: [
      ["First Snow", "The Pass", "Thin Ice", "Polar Night"],
      ["Thaw", "The Ferry", "Midnight Sun", "Homeward"],
    ],
  },
  { id: "dunes", name: "Red Dunes", hue: 8, seasons: [["The Well", "Caravan", "Mirage", "Salt"]] },
  { id: "valley", name: "The Valley", hue: 140, seasons: [["Sowing", "Hail", "The Fair", "Harvest"]] },
  { id: "dusk", name: "After Dusk", hue: 275, seasons: [["Lanterns", "The Owl", "No Moon", "Daybreak"]] },
];

export const episodes: Episode[] = shows.flatMap(listEpisodes);

function listEpisodes(show: Show): Episode[] {
  const list = show.seasons.flatMap((names, seasonIndex) =>
    names.map((name, index) => {
      const season = seasonIndex + 1;
      const number = index + 1;
      return { id: `${show.id}/s${season}e${number}`, show, season, number, name };
    }),
  );
  return list.map((episode, index) => ({ ...episode, next: list[index + 1]?.id }));
}

export const findEpisode = (id: string | undefined) => episodes.find((episode) => episode.id === id);

export const label = (episode: Episode) => `S${episode.season} E${episode.number}`;

/** All episodes of this example are the same film. */
export const filmUrl = (episode: Episode) => `episode.webm?${episode.id}`;

/** The subtitles by language code. An empty `state` clears the stored one. */
export const languages: Record<string, string> = { "": "No subtitles", en: "English", es: "Español" };

/** The example's subtitles only name their language. */
export const subtitlesUrl = (code: string) =>
  `data:text/vtt,${encodeURIComponent(`WEBVTT\n\n00:00.000 --> 59:00.000\n${languages[code]}`)}`;
