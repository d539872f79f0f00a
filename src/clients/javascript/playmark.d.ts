/** What the player observed. Later releases may add events. */
export type PlayerEvent = "playing" | "paused" | "seeked" | "stopped" | "ended" | "failed" | "restarted";

/** When the viewer acted. */
export interface Stamp {
  /** Milliseconds since 1970. */
  time_ms: number;
  counter: number;
}

/** A region from which a node has not heard for some seconds. The node may lack its latest positions. */
export interface UnreachableRegion {
  region: string;
  /** Milliseconds since 1970. */
  since_ms: number;
}

/** Why an answer may lack recent writes. Normally, it has neither field. */
export interface Warnings {
  /** Whether the node may lack recent writes of its peers. */
  stale?: boolean;
  /** The regions whose latest writes the answer may lack. */
  unreachable?: UnreachableRegion[];
}

/** The viewer's progress in a title, as all reads have it. */
export interface Title {
  content: string;
  /** `null` if the viewer has not played the title. */
  position_ms: number | null;
  /** Where to start playing: `position_ms`, or 0 if there is none or the title starts over. */
  resume_position_ms: number;
  /** Length of the title. Absent for a live stream, and for a next episode that no player has loaded. */
  duration_ms?: number;
  /** Whether the title gets a check mark. */
  watched: boolean;
  /** Whether it is watched, and was not played since. */
  completed: boolean;
  dismissed: boolean;
  /** Approximate number of viewings to the end. Absent if `local`. */
  plays?: number;
  /** The viewer's latest activity, in milliseconds since 1970. Absent if `local`. */
  time_ms?: number;
  series?: string;
  /** The title that follows. */
  next?: string;
  /** In a card: the completed title that offers this one as its `next`. */
  follows?: string;
  device?: string;
  /** The last text that a player stored. A session that stores none keeps the previous one. */
  state?: string;
  /** Where the player stored `state`. Absent if that is inherited from the episode before. */
  state_position_ms?: number;
  /** Computed from what this device knows, without a node. */
  local?: true;
}

/** Where one session has stopped. */
export interface Position {
  session: string;
  device?: string;
  position_ms: number;
  duration_ms?: number;
  series?: string;
  event: PlayerEvent;
  stamp: Stamp;
  /** The last text that its player stored. */
  state?: string;
  /** Where the player stored `state`. */
  state_position_ms?: number;
}

/** A title with the details of its position. */
export interface ResumePoint extends Title, Warnings {
  profile: string;
  /** The session of the position. */
  session?: string;
  event?: PlayerEvent;
  stamp?: Stamp;
  /** Positions of other sessions, the latest first. Absent if `local`. */
  alternatives?: Position[];
  /** Id of the latest write. */
  dot?: string;
  erased?: boolean;
}

/** All that a show's page needs. */
export interface SeriesProgress extends Warnings {
  profile: string;
  series: string;
  /** Where the viewer goes on. `null` if no episode is begun, or the last one is finished. */
  up_next: Title | null;
  /** The episodes that the viewer has played, marked or dismissed, in the order of their ids. */
  titles: Title[];
}

/** The cards of *continue watching*, and the regions whose latest writes they may lack. */
export type Cards = Title[] & Pick<Warnings, "unreachable">;

export interface ContinueWatchingParameters {
  /** From 1 to 100. Default: 20. */
  limit?: number;
  /** Whether each series has only one card. Default: `series`, unless the parameter `series` selects one. */
  group?: "series" | "none";
  /** Only titles whose id starts with this, such as `film/`. */
  prefix?: string;
  /** Only titles of this series. */
  series?: string;
}

/** Why a resume point is offered. */
export type Cause = "start" | "wake" | "shown" | "unpaused" | "fallback";

export interface Options {
  profile: string;
  /** Base URLs of nodes. Default: the origin of this module. */
  servers?: string[];
  /** A base URL for each region, by its name. The SDK asks a region there if the nearest node cannot reach it. */
  regions?: Record<string, string>;
  /** A bearer token or API key, or a function that returns one within 10 s. */
  credential?: string | (() => string | Promise<string>);
  device?: string;
  /** Whether to fire `changed` for changes while the page was away. Default: `false`. */
  changes?: boolean;
  /** Name of the IndexedDB database for unsent samples. Default: `playmark`. */
  database?: string;
}

/**
 * What `attach` needs of a player. Media elements have it. Another player needs an object with these
 * members and the events `play`, `pause`, `seeking`, `seeked`, `ended`, `error`, `timeupdate`,
 * `emptied`, `loadedmetadata` and `loadeddata`, with the meanings of HTML. Use one for each title.
 */
export interface Media {
  /** Position in seconds. Setting it seeks. */
  currentTime: number;
  /** Length in seconds, or `Infinity`. */
  readonly duration: number;
  readonly paused: boolean;
  readonly ended: boolean;
  readonly seeking: boolean;
  /** 0 without a title, 1 if its length is known, at least 2 if there is a picture. */
  readonly readyState: number;
  readonly playbackRate: number;
  /** What can be sought to, for example in a live stream. */
  readonly seekable?: { readonly length: number; start(index: number): number; end?(index: number): number };
  readonly currentSrc?: string;
  addEventListener(type: string, listener: (event: Event) => void): void;
  removeEventListener(type: string, listener: (event: Event) => void): void;
}

export interface AttachOptions extends SessionOptions {
  /** Records nothing. Default: `false`, unless the player is still attached to this title incognito. */
  incognito?: boolean;
}

/** The options that can change during a session. */
export interface SessionOptions {
  series?: string;
  /** The title that follows, such as the next episode. */
  next?: string;
  /** Where the credits begin. */
  credits_ms?: number;
  /** Where the viewer has chosen to start, instead of the resume point. 0 plays from the beginning. */
  start_ms?: number;
  /** Whether to seek to the resume point. Default: `true`. */
  resume?: boolean;
  /** Whether the stream has no final length yet. Default: detected. */
  live?: boolean;
  /** `false` keeps the title out of *continue watching*. */
  row?: boolean;
  /** Sets the session's `state`, for example to that of a card or of the previous episode. */
  state?: string;
  /** The date at the playhead. Makes positions in a live window dates, in ms since 1970. */
  playingDate?: () => Date | null;
  /** Whether an advertisement plays. Default: whether the source is shorter than 90 s. */
  isAd?: () => boolean;
  /** Whether the element's sources are the title, wherever they start and however short. Default: detected. */
  isTitle?: boolean;
  /** Converts seconds of the stream to seconds of the title. Needs `toStreamTime`. */
  toTitleTime?: (stream_s: number) => number;
  /** Converts seconds of the title to seconds of the stream. */
  toStreamTime?: (title_s: number) => number;
}

/** An error, with the node's response if there was one. */
export interface Problem {
  kind: string;
  status?: number;
  detail?: string;
  [field: string]: unknown;
}

/** A sample: what the player observed at one moment. Commands have this type too, without a position. */
export interface SentSample {
  content: string;
  session: string;
  seq: number;
  position_ms?: number;
  event?: PlayerEvent;
  /** Playing time of the session. */
  played_ms?: number;
  /** Whether the viewer has seeked, and the player has not fallen back since. */
  deliberate?: boolean;
  /** Time of the sample by the device's clock. */
  taken_at_ms: number;
}

export interface PlaymarkEvents {
  problem: CustomEvent<Problem>;
  /** Samples and commands have left the queue, because a node accepted or rejected them. */
  sent: CustomEvent<{ count: number; samples: SentSample[] }>;
  /** A title has changed while the page was away, or with `whole_profile` all of them may have. */
  changed: CustomEvent<ResumePoint | { profile: string; whole_profile: true }>;
}

/** Connects a profile's players to the nodes. */
export class Playmark extends EventTarget {
  constructor(options: Options);
  addEventListener<K extends keyof PlaymarkEvents>(
    type: K,
    listener: (event: PlaymarkEvents[K]) => void,
    options?: boolean | AddEventListenerOptions,
  ): void;
  addEventListener(...parameters: Parameters<EventTarget["addEventListener"]>): void;
  /** Number of samples and commands that no node has accepted. */
  readonly pending: number;
  /** The base URL of the preferred node. */
  readonly server: string;
  /**
   * Opens a title: starts a new session, at the resume point or at `start_ms`. Ends the player's previous
   * session, whichever `Playmark` attached it. To change options, call the session's `update`.
   */
  attach(media: Media, content: string, options?: AttachOptions): Session;
  /** The resume point of a title: `null` if there is none, `undefined` if no node has answered. */
  position(content: string): Promise<ResumePoint | null | undefined>;
  /** The resume points of titles, in order. */
  positions(contents: string[]): Promise<(ResumePoint | null | undefined)[]>;
  /**
   * The titles to go on with, the latest first, or `undefined` if no node has answered. A title appears
   * from a position of 90 s, or once the viewer has chosen a position.
   */
  continueWatching(parameters?: ContinueWatchingParameters): Promise<Cards | undefined>;
  /** The viewer's progress in a series, or `undefined` if no node has answered. */
  series(series: string): Promise<SeriesProgress | undefined>;
  /**
   * Marks a title as watched or unwatched, as of now. Works offline. If the title is attached, `next` and
   * `series` default to its options.
   */
  markWatched(content: string, watched?: boolean, options?: { next?: string; series?: string }): void;
  /** Removes a title from *continue watching* until it is played, or with `false` undoes that. Works offline. */
  dismiss(content: string, dismissed?: boolean): void;
  /** Sends all pending samples and commands now. */
  send(): Promise<void>;
  /** Ends all sessions, sends what is left, and removes all timers and listeners. For a logout. */
  close(): Promise<void>;
}

export interface SessionEvents {
  opened: CustomEvent<{ session: string; resume: ResumePoint | null; unreachable?: UnreachableRegion[] }>;
  /** The player then seeks to the resume point, unless you call `preventDefault()`. */
  resume: CustomEvent<ResumePoint & { cause: Cause }>;
  /** The node cannot reach some regions, and the SDK has asked those that it could. These have not answered. */
  fallback: CustomEvent<{ unreachable: UnreachableRegion[] }>;
}

/** One load of one title. */
export interface Session extends EventTarget {
  addEventListener<K extends keyof SessionEvents>(
    type: K,
    listener: (event: SessionEvents[K]) => void,
    options?: boolean | AddEventListenerOptions,
  ): void;
  addEventListener(...parameters: Parameters<EventTarget["addEventListener"]>): void;
  /** The session's ID. `null` until the session is open or continues offline. */
  readonly id: string | null;
  /**
   * Up to 1 KiB of text, such as the subtitles, that is stored with the position. Until you set it, this is
   * the title's stored text, from the event `opened` on. An empty text clears that.
   */
  state: string | undefined;
  /** Changes the given options, and keeps the others. `start_ms` seeks each time it is given. */
  update(options: SessionOptions): void;
  /** Seeks without counting it as the viewer's action. */
  seekTo(position_ms: number): void;
  /** Ends the session, and reports its last position. Call it when the viewer leaves the player. */
  detach(): void;
}
