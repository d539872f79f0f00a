/** What the player observed. Later releases may add events. */
export type PlayerEvent = "playing" | "paused" | "seeked" | "stopped" | "ended" | "failed" | "restarted";

/** When the viewer acted. */
export interface Stamp {
  /** Milliseconds since 1970. */
  time_ms: number;
  counter: number;
}

/** A region the node has not heard from for several seconds, so its positions may be stale. */
export interface UnreachableRegion {
  region: string;
  /** Milliseconds since 1970. */
  since_ms: number;
}

/** What to know before trusting an answer. All fields are normally absent. */
export interface Warnings {
  /** Whether the node may be missing recent writes from its peers. */
  stale?: boolean;
  /** `false` while the viewer has paused recording. */
  recording?: boolean;
  /** The regions whose latest writes the answer may lack. */
  unreachable?: UnreachableRegion[];
}

/** The viewer's progress in a title, as returned by every read. */
export interface Title {
  content: string;
  /** `null` if the viewer has not played the title. */
  position_ms: number | null;
  /** Where to start playing: `position_ms`, or 0 if there is none or the title starts over. */
  resume_position_ms: number;
  /** Absent for a live stream, or a next episode that no player has loaded yet. */
  duration_ms?: number;
  /** Whether the title gets a check mark. */
  watched: boolean;
  /** Whether the title is watched and has not been played since. */
  completed: boolean;
  dismissed: boolean;
  /** Approximate number of completed viewings. Absent if `local`. */
  plays?: number;
  /** The viewer's latest activity, in milliseconds since 1970. Do not rely on it if `local`. */
  time_ms?: number;
  series?: string;
  /** The title that follows. */
  next?: string;
  /** On a card, the completed title that offers this one as its `next`. */
  follows?: string;
  device?: string;
  /** The last state a player stored. Sessions that send none leave it unchanged. */
  state?: string;
  /** The position at which `state` was stored. Absent if inherited from the previous episode. */
  state_position_ms?: number;
  /** Set if the result comes from this device's data rather than a node. */
  local?: true;
}

/** Where one session stopped. */
export interface Position {
  session: string;
  device?: string;
  position_ms: number;
  duration_ms?: number;
  series?: string;
  event: PlayerEvent;
  stamp: Stamp;
  /** The last state this session stored. */
  state?: string;
  /** The position at which `state` was stored. */
  state_position_ms?: number;
}

/** A title with details about its position. */
export interface ResumePoint extends Title, Warnings {
  profile: string;
  /** The session that reported the position. */
  session?: string;
  event?: PlayerEvent;
  stamp?: Stamp;
  /** Other sessions' positions, most recent first. Absent if `local`. */
  alternatives?: Position[];
  /** ID of the latest write. */
  dot?: string;
  erased?: boolean;
}

/** Everything a show's page needs. */
export interface SeriesProgress extends Warnings {
  profile: string;
  series: string;
  /** The episode to play next. `null` if the viewer finished the series or never started it. */
  up_next: Title | null;
  /** The episodes that the viewer has played, marked or dismissed, sorted by ID. */
  titles: Title[];
}

/** The viewer's progress in one series of a list. */
export interface SeriesOverview {
  series: string;
  /** The viewer's latest activity in the series, in milliseconds since 1970. */
  time_ms: number;
  /** Number of episodes that the viewer has played, marked or dismissed. */
  titles: number;
  /** Number of episodes with a check mark. */
  watched: number;
  /** Whether the viewer removed the series from the row and has not played or marked it since. */
  dismissed: boolean;
  /** The episode to play next. If this is `null` and `last_completed` is not, the viewer has caught up. */
  up_next: Title | null;
  /** The episode that the viewer finished last. */
  last_completed: Title | null;
}

/** The series, plus the regions whose latest writes they may lack. */
export type SeriesOverviews = SeriesOverview[] & Pick<Warnings, "unreachable">;

/** The *continue watching* cards, plus the regions whose latest writes they may lack. */
export type Cards = Title[] & Pick<Warnings, "unreachable">;

export interface ContinueWatchingParameters {
  /** From 1 to 100. Default: 20. */
  limit?: number;
  /** Whether to return one card per series. Default: `series`, unless you filter by series. */
  group?: "series" | "none";
  /** Only titles whose ID starts with this prefix, such as `film/`. */
  prefix?: string;
  /** Only titles in this series. */
  series?: string;
}

/** Why a resume point is offered. */
export type Cause = "start" | "wake" | "shown" | "unpaused" | "fallback";

export interface Options {
  profile: string;
  /** The nodes' base URLs. Default: this module's origin. */
  servers?: string[];
  /** Base URLs by region name, to query regions that the nearest node cannot reach. Default: the other `servers`. */
  regions?: Record<string, string>;
  /** A bearer token or API key, or a function that returns one within 10 s. Only heartbeats work without it. */
  credential?: string | (() => string | Promise<string>);
  device?: string;
  /** Whether to fire `changed` for changes made while the page was away. Needs the `read` or `events` scope. */
  changes?: boolean;
  /** Name of the IndexedDB database for unsent samples. Default: `playmark`. */
  database?: string;
}

/**
 * The player interface that `attach` requires. If you have no media element, pass an object with these
 * members and the events `play`, `pause`, `seeking`, `seeked`, `ended`, `error`, `timeupdate`,
 * `emptied`, `loadedmetadata` and `loadeddata`, as defined by HTML. Use one object per title.
 */
export interface Media {
  /** Position in seconds. Setting it seeks. */
  currentTime: number;
  /** Duration in seconds, or `Infinity`. */
  readonly duration: number;
  readonly paused: boolean;
  readonly ended: boolean;
  readonly seeking: boolean;
  /** 0 if nothing is loaded, 1 once the duration is known, 2 or more once a frame is available. */
  readonly readyState: number;
  readonly playbackRate: number;
  /** The seekable time ranges, for example in a live stream. */
  readonly seekable?: { readonly length: number; start(index: number): number; end?(index: number): number };
  readonly currentSrc?: string;
  addEventListener(type: string, listener: (event: Event) => void): void;
  removeEventListener(type: string, listener: (event: Event) => void): void;
}

export interface AttachOptions extends SessionOptions {
  /**
   * Disables recording, on the device too. Default: `false`, unless this title is already attached incognito.
   * `update` cannot change it: it fires `not-updated`, and ends the session if you asked it to stop recording.
   */
  incognito?: boolean;
}

/** The options that can change during a session. */
export interface SessionOptions {
  series?: string;
  /** The title that follows, such as the next episode. */
  next?: string;
  /**
   * Where the credits begin. Default for a clip under 90 s: 95 % of its duration. Also pass it if you replaced the
   * video with a shorter one, which otherwise looks like an interrupted stream.
   */
  credits_ms?: number;
  /**
   * Where the viewer chose to start, overriding the resume point. 0 plays from the beginning. The SDK ignores
   * `#t=120` in URLs, because pages also use it to select a poster frame.
   */
  start_ms?: number;
  /** Whether to seek to the resume point. With `false`, call `seekTo` yourself. Default: `true`. */
  resume?: boolean;
  /**
   * Whether the stream is live, with no final duration yet. Default: whether its duration is infinite or growing.
   * Ruling out growth takes 20 s, during which a script-driven stream or `blob:` URL cannot be completed unless
   * its duration matches the resume point's.
   */
  live?: boolean;
  /** `false` keeps the title out of *continue watching*. */
  row?: boolean;
  /** Sets the session's `state`, for example from a card or the previous episode. */
  state?: string;
  /**
   * When the broadcast started, in milliseconds since 1970: the date of its recording's first frame. Live
   * positions count from there. Pass it for the recording too, which converts positions stored as dates.
   */
  broadcast_start_ms?: number;
  /**
   * Returns the date at the playhead of a live window. Without `broadcast_start_ms`, the SDK fires
   * `no-broadcast-start` and stores the date itself, which the read methods return unconverted.
   */
  playingDate?: () => Date | null;
  /** Returns whether an ad is playing. By default, sources under 90 s count as ads. */
  isAd?: () => boolean;
  /**
   * Whether to treat every source as the title, whatever its start or duration. Default: detected. A source that an
   * earlier title left loaded never counts; if both titles share it, call `update({ isTitle: true })` after `attach`.
   */
  isTitle?: boolean;
  /**
   * Converts stream time to title time, in seconds. Requires `toStreamTime`. Return `NaN` to make the SDK wait. If
   * your server transcodes from the seek target and starts each stream at 0, add the target and set `isTitle`.
   */
  toTitleTime?: (stream_s: number) => number;
  /** Converts title time to stream time, in seconds. */
  toStreamTime?: (title_s: number) => number;
}

/** An error, with the node's response if there was one. */
export interface Problem {
  /**
   * A node's error type, or `no-session`, `unreachable`, `credential` (your function failed), `not-attached`,
   * `not-updated`, `closed`, `other-source`, `seek-failed`, `no-broadcast-start`, `queue-full`, `beacon` or `internal`.
   */
  kind: string;
  status?: number;
  detail?: string;
  [field: string]: unknown;
}

/** What the player observed at one moment. Commands use this type too, without a position. */
export interface SentSample {
  content: string;
  session: string;
  seq: number;
  position_ms?: number;
  event?: PlayerEvent;
  /** Playback time of this viewing. A pause or a jump to the resume point can begin another. */
  played_ms?: number;
  /** Whether the viewer seeked and the player has not since jumped back on its own. */
  deliberate?: boolean;
  /** When the sample was taken, according to the device's clock. */
  taken_at_ms: number;
}

export interface PlaymarkEvents {
  problem: CustomEvent<Problem>;
  /** Samples and commands left the queue because a node accepted or rejected them. */
  sent: CustomEvent<{ count: number; samples: SentSample[] }>;
  /** A title changed while the page was away. With `whole_profile`, any title may have changed. */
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
  /** Number of samples and commands not yet accepted by a node. */
  readonly pending: number;
  /** The base URL of the preferred node. */
  readonly server: string;
  /**
   * Opens a title in a new session, at the resume point or `start_ms`. Ends the player's previous
   * session, whichever `Playmark` attached it. To change options, call the session's `update`. If the
   * element or ID is missing, it fires `not-attached` and returns an inert session.
   */
  attach(media: Media, content: string, options?: AttachOptions): Session;
  /** Returns a title's resume point: `null` if there is none, `undefined` if no node answers. */
  position(content: string): Promise<ResumePoint | null | undefined>;
  /** Returns the titles' resume points in the order requested. */
  positions(contents: string[]): Promise<(ResumePoint | null | undefined)[]>;
  /**
   * Returns the titles to continue, most recent first, or `undefined` if no node answers. A title
   * appears once it reaches 90 s or the viewer chooses a position.
   */
  continueWatching(parameters?: ContinueWatchingParameters): Promise<Cards | undefined>;
  /** Returns the viewer's progress in a series, or `undefined` if no node answers. */
  series(series: string): Promise<SeriesProgress | undefined>;
  /**
   * Returns the viewer's progress in the named series, or else in all, most recent first. Includes finished
   * series, but not untouched ones. Returns `undefined` if no node answers.
   */
  seriesList(series?: readonly string[]): Promise<SeriesOverviews | undefined>;
  /**
   * Marks a title as watched or unwatched, as of now. Works offline. If the title is attached, `next` and
   * `series` default to its options.
   */
  markWatched(content: string, watched?: boolean, options?: { next?: string; series?: string }): void;
  /** Hides a title from *continue watching* until played again. `false` undoes this. Works offline. */
  dismiss(content: string, dismissed?: boolean): void;
  /** Sends all pending samples and commands now. */
  send(): Promise<void>;
  /** Ends all sessions, flushes the queue and removes all timers and listeners. Keeps the profile's data. */
  close(): Promise<void>;
  /**
   * Ends all sessions, flushes the queue, closes, and deletes the profile's data from the device. If progress
   * remains unsent, it only ends the sessions and returns `false`, unless `discard` is set.
   */
  signOut(options?: { discard?: boolean }): Promise<boolean>;
}

export interface SessionEvents {
  /**
   * Fires when `state` is known: a node has answered, or the title starts from its local position. Fires again if
   * an answer replaces the session.
   */
  opened: CustomEvent<{ session: string; resume: ResumePoint | null; unreachable?: UnreachableRegion[] }>;
  /**
   * Fires before the player seeks to the resume point. Call `preventDefault()` to cancel. With the cause `fallback`,
   * the session gets a new `id`, and `position_ms` is `null` if the other region erased the title.
   */
  resume: CustomEvent<ResumePoint & { cause: Cause }>;
  /** Fires after a fallback read with the regions that the SDK could not reach either, and again if one answers. */
  fallback: CustomEvent<{ unreachable: UnreachableRegion[] }>;
}

/** One playback of one title. */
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
   * Up to 1 KiB of text, such as the subtitle language, stored with the position. After `opened`,
   * this holds the title's stored state until you set it. An empty string clears it.
   */
  state: string | undefined;
  /** Changes the given options and keeps the rest. Passing `start_ms` always seeks. */
  update(options: SessionOptions): void;
  /** Seeks without counting it as the viewer's action. */
  seekTo(position_ms: number): void;
  /** Ends the session and reports its final position. Call it when the viewer leaves the player. */
  detach(): void;
}
