// Samples, and their conversion to the messages that nodes accept.
//
// A *sample* is what the player observed at one moment. A *heartbeat* is the message that carries it
// to a node. A sample is a plain object, so that IndexedDB can store it, with these fields:
//
//   title     profile, content, device, series, updatedSeries, incognito, row, next
//   timeline  session, token, monotonic_start_ms, wall_start_ms, last_server_time_ms (with a token, its anchor)
//   moment    seq, elapsed_ms (since the timeline started), taken_at_ms (by the wall clock)
//   player    position_ms, duration_ms, credits_ms, live, rate, event, played_ms, deliberate, state
//   delivery  isRetry, hasDerivedToken, isUnrecorded
//
// A *command*, such as a watched mark, waits in the same queue. It has the field `command` instead of
// the player's fields.

import { monotonicNow } from "./clock.js";

/** Time between two samples while the position changes. */
export const SAMPLE_INTERVAL_MS = 1_000;
/** Playing time from which nodes store a session's positions, even if the viewer did not seek. */
export const ENGAGED_MS = 3_000;
/** Share of its length from which a title is completed. It is the default of nodes. */
export const COMPLETED_SHARE = 0.95;
/** An earlier position replaces no later one, unless the viewer seeked there. */
export const COUNTS_FROM_MS = 90_000;
/** A shorter viewing that the viewer did not choose must carry on from her place. */
const GLANCE_MS = 600_000;
/** A title with more than this time left is not completed. */
const CREDITS_MAX_MS = 600_000;
/** With this much time left, `ended` is the end of any title, however short. */
const ENDED_REST_MS = 5_000;
/** With less time left, even an uncertain end starts over. */
const LAST_SCENE_MIN_MS = 60_000;
/** A title with which the viewer has done nothing. */
export const UNPLAYED = {
  position_ms: null,
  resume_position_ms: 0,
  watched: false,
  completed: false,
  dismissed: false,
};

/** Identifies a sample. The keys of a session sort by `seq`. */
export function sampleKey({ session, seq }) {
  // Pads to ten digits. Chromium 53 lacks `padStart`.
  const paddedSeq = `0000000000${seq}`.slice(-10);
  return `${session} ${paddedSeq}`;
}

/** Identifies a title of a profile. */
export const titleKey = ({ profile, content }) => JSON.stringify([profile, content]);

/** Identifies a timeline by its session and start. */
export const timelineKey = ({ session, wall_start_ms }) => `${session} ${wall_start_ms}`;

/** Whether an earlier page took the sample. Each page has its own monotonic clock. */
export const isRestored = (sample) => sample.monotonic_start_ms === null;

// Without a node, the SDK computes resume points itself. These functions repeat the rules of nodes, which
// are in docs/design/rules.md.

/** Whether a node stores the position of a sample. */
export const isEngaged = (sample) => sample.deliberate || sample.played_ms >= ENGAGED_MS;

/** Whether a sample loses at a node if it does not carry on from the viewer's place. */
export const isGlance = (sample) => sample.deliberate === false && sample.played_ms < GLANCE_MS;

/** Whether the position of a stored sample can replace any earlier one. */
export const counts = (sample) => sample.deliberate || sample.position_ms >= COUNTS_FROM_MS || isEnd(sample);

/** Whether a sample or a command replaces the resume point at a node. */
export const isProgress = (sample) => (sample.command ? sample.command.watched : isEngaged(sample) && counts(sample));

/** Whether a sample has reached the credits, or else the last part of the length. */
export function isEnd({ position_ms, duration_ms, credits_ms, live, event }) {
  if (live) return false;
  if (position_ms >= credits_ms) return true;
  if (credits_ms !== undefined && event !== "ended") return false;
  // Without a length, all comparisons are false.
  const rest_ms = duration_ms - position_ms;
  if (event === "ended" && rest_ms <= ENDED_REST_MS) return true;
  return position_ms >= duration_ms * COMPLETED_SHARE && rest_ms <= CREDITS_MAX_MS;
}

/** Whether an end is only a guess from the length, so that the title still resumes there. */
export const mayBeLastScene = ({ position_ms, duration_ms, credits_ms, event }) =>
  credits_ms === undefined && event !== "ended" && duration_ms - position_ms >= LAST_SCENE_MIN_MS;

/** Converts samples of one session to heartbeats. */
export function toHeartbeats(samples) {
  const heartbeats = samples.map(toHeartbeat);
  // Only the last value of each text counts, and many copies would exceed the size of a request.
  for (const name of ["state", "next"]) {
    const withText = heartbeats.filter((heartbeat) => heartbeat[name] !== undefined);
    for (const heartbeat of withText.slice(0, -1)) heartbeat[name] = undefined;
  }
  return heartbeats;
}

/** Converts a sample to a heartbeat that is sent now. JSON omits the undefined fields. */
export function toHeartbeat(sample) {
  return {
    token: sample.token,
    seq: sample.seq,
    elapsed_ms: sample.elapsed_ms,
    position_ms: sample.position_ms,
    duration_ms: sample.duration_ms,
    live: sample.live || undefined,
    event: sample.event,
    rate: sample.rate,
    played_ms: sample.played_ms,
    deliberate: sample.deliberate,
    credits_ms: sample.credits_ms,
    series: sample.updatedSeries,
    row: sample.row,
    state: sample.state,
    next: sample.next,
    sent_elapsed_ms: elapsedNow(sample),
  };
}

/** The time since the sample's timeline started, if this page can measure it. */
function elapsedNow(sample) {
  if (isRestored(sample)) return undefined;
  const elapsed_ms = Math.round(monotonicNow() - sample.monotonic_start_ms);
  return Math.max(sample.elapsed_ms, elapsed_ms);
}

/** Converts a queued command to an item of `commands` in `/v1/sync`. */
export function toCommand({ token, seq, elapsed_ms, command }) {
  return { token, seq, elapsed_ms, ...command };
}

/** The fields of a sample that pages get in the event `sent`. */
export function toSentSample(sample) {
  const { content, session, seq, position_ms, event, played_ms, deliberate, taken_at_ms } = sample;
  return { content, session, seq, position_ms, event, played_ms, deliberate, taken_at_ms };
}

/** Converts the samples of a timeline to a request for its token. `now` is from `readClocks`. */
export function toTokenRequest(samples, now) {
  const [first] = samples; // all have the same title and timeline
  const monotonic_ms = isRestored(first) ? 0 : now.monotonic_start_ms - first.monotonic_start_ms;
  const wall_ms = now.wall_start_ms - first.wall_start_ms;
  return {
    content: first.content,
    session: first.session,
    device: first.device,
    series: first.series,
    elapsed_ms: Math.max(...samples.map((sample) => sample.elapsed_ms)),
    // Either clock can count too little: the monotonic one may stop while the device sleeps, and the
    // wall clock may have been set back.
    started_ago_ms: Math.round(Math.max(monotonic_ms, wall_ms)),
    last_server_time_ms: first.last_server_time_ms ?? undefined,
  };
}
