// A complete client without the optional parts. docs/guides/players.md explains how to use it and why it works.
//
// A *timeline* pairs a session token with the instant from which `elapsed_ms` is measured. A *question* is a
// request for the resume point that stays open until a node answers or the viewer chooses a position.
//
// This code is single-threaded. In a multithreaded port, use one shared lock, release it only at each `await`,
// and post the seek to the player's thread. Compare timelines, questions and samples by identity.

const WAIT_MS = 2_000; // how long playback waits for the resume point
const QUESTION_MS = 60_000; // stop asking after this much playback
const SLEEP_MS = 10_000; // a longer gap in playback may be sleep
const IDLE_MS = 3_000; // after a longer pause, another device may have played
const NUDGE_MS = 60_000; // a shorter seek after such a pause only recaps
const PLAYED_MS = 3_000; // nodes store no shorter viewing
const GLANCE_MS = 600_000; // a shorter viewing must carry on from the viewer's place, unless she chose it
const TIMEOUT_MS = 4_000; // per attempt, before trying the next node
const BACKOFF_MIN_MS = 1_000;
const BACKOFF_MAX_MS = 60_000;
const DRIFT_MS = 1_000; // how far a paused player's position may drift
const STEP_MAX_MS = 60_000; // a longer step is a jump, unless there was time to play it
const RATE_MAX = 4; // the fastest playback that can explain such a step
const QUEUE_MAX = 64; // limits playbacks and samples per playback; drops the oldest
const TICK_MS = 50;

const now = () => Math.round(performance.now()); // monotonic, never the time of day
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const moment = (start = now()) => ({ start, wallStart: Date.now() - (now() - start) });
const age = ({ start, wallStart }) => Math.max(now() - start, Date.now() - wallStart); // includes sleep
const isGlance = (sample) => !sample.deliberate && sample.played_ms < GLANCE_MS;
const asGlance = (sample) => ({ ...sample, played_ms: Math.min(sample.played_ms, PLAYED_MS), deliberate: false });

export class Client {
  playbacks = []; // playbacks with unsent samples, oldest first
  interval_ms = 1_000; // time between rounds, set by the nodes
  isUrgent = false; // whether the next round starts now
  blockedUntil = 0;

  constructor(servers, profile, device, getAccessToken) {
    Object.assign(this, { servers, profile, device, getAccessToken });
    this.run();
  }

  /** Sends in rounds, one request at a time. */
  async run() {
    let dueAt = 0;
    let backoff_ms = BACKOFF_MIN_MS;
    while (true) {
      await sleep(TICK_MS);
      const isDue = this.isUrgent || now() >= dueAt;
      if (!isDue || now() < this.blockedUntil) continue;
      this.isUrgent = false;
      dueAt = now() + this.interval_ms;
      try {
        for (const playback of [...this.playbacks]) await playback.send();
        backoff_ms = BACKOFF_MIN_MS;
      } catch {
        // Jitter keeps players from all retrying at once.
        dueAt = now() + backoff_ms * (0.5 + Math.random() / 2);
        backoff_ms = Math.min(2 * backoff_ms, BACKOFF_MAX_MS);
      }
      this.playbacks = this.playbacks.filter((each) => each.samples.length > 0 || each.isAsking);
    }
  }

  schedule(playback) {
    if (!this.playbacks.includes(playback)) this.playbacks.push(playback);
    if (this.playbacks.length > QUEUE_MAX) this.playbacks.shift();
  }

  async authorization() {
    const accessToken = await Promise.race([this.getAccessToken(), sleep(TIMEOUT_MS)]);
    if (!accessToken) throw new Error("there is no access token yet");
    return { Authorization: `Bearer ${accessToken}` };
  }

  /** Returns a node's answer containing `field`, or its final error. Throws if all nodes fail. */
  async post(path, field, headers, createBody) {
    for (const server of [...this.servers]) {
      const sentAt = now();
      try {
        const response = await fetch(server + path, {
          method: "POST",
          headers: { "Content-Type": "application/json", ...headers },
          body: JSON.stringify(createBody()), // rebuilt per attempt, because it reads the clock
          signal: AbortSignal.timeout(TIMEOUT_MS),
        });
        const header = (name) => Number(response.headers.get(name)); // 0 if missing
        if (response.status === 429) {
          this.blockedUntil = now() + 1_000 * header("Retry-After");
          break; // the limit applies on every node
        }
        this.interval_ms = header("Playmark-Heartbeat-Interval-Ms") || this.interval_ms;
        const body = await response.json();
        const isOfNode = body.type?.startsWith("/problems/");
        const isFinal = isOfNode && [410, 413, 422].includes(response.status);
        if (isFinal || (response.ok && body[field])) return { body, sentAt };
      } catch {
        // No response, or no JSON.
      }
      this.servers = [...this.servers.slice(1), server];
    }
    throw new Error("no node has answered");
  }
}

export class Playback {
  timeline = { session: crypto.randomUUID(), token: null, ...moment() };
  last = {
    timeline: this.timeline, seq: 0, elapsed_ms: 0, event: "paused",
    position_ms: 0, played_ms: 0, deliberate: false,
  };
  samples = []; // kept until a node accepts them
  question = null;
  version = ""; // of the latest answer
  isPaused = true;
  isRewound = false;
  resting_ms = 0; // the position before any short seeks on a paused screen
  awake = moment();

  constructor(client, content, seek) {
    Object.assign(this, { client, content, seek });
  }

  get isAsking() {
    return this.question !== null && this.last.played_ms < this.question.played_ms + QUESTION_MS;
  }

  /** Asks for the resume point. Waits at most `WAIT_MS`. */
  async ask(position_ms = this.last.position_ms) {
    if (!isGlance(this.last)) this.last = asGlance(this.last); // the viewer may be elsewhere by now
    if (!this.isAsking) this.question = { position_ms, played_ms: this.last.played_ms };
    this.awake = moment();
    this.client.schedule(this);
    this.client.isUrgent = true;
    const until = now() + WAIT_MS;
    while (this.isAsking && now() < until) await sleep(TICK_MS);
  }

  report(event, position_ms, duration_ms) {
    // Apps also rewind to stop, so a seek to 0 counts only once the title plays.
    if (event === "seeked" && position_ms < DRIFT_MS) {
      this.isRewound = true;
      return;
    }
    if (this.isRewound && event === "playing") event = "seeked";
    this.isRewound &&= ["paused", "stopped", "failed"].includes(event);
    if (this.isRewound) position_ms = this.last.position_ms;
    else if (event === "seeked" && this.isNudge(position_ms)) return this.nudge(position_ms);
    const isChoice = event === "seeked" || event === "restarted";
    if (!isChoice) this.isPaused = event === "paused";
    const step_ms = position_ms - this.last.position_ms;
    const isAtRest = event !== "playing" && this.last.event !== "playing";
    const hasMoved = isChoice || Math.abs(step_ms) > (isAtRest ? DRIFT_MS : 0);
    const playable_ms = Math.max(STEP_MAX_MS, RATE_MAX * age(this.awake));
    const played_ms = !isChoice && step_ms > 0 && step_ms <= playable_ms ? step_ms : 0;
    if (hasMoved || event === "playing") this.checkSleep(played_ms);
    if (isChoice || event === "ended") this.question = null; // the viewer wants to be here
    if (event === "playing" && !hasMoved) return;

    const sample = { ...this.last, seq: this.last.seq + 1, event, duration_ms };
    if (hasMoved) {
      // Only movement advances the event time, or a paused TV would override the phone.
      sample.position_ms = position_ms;
      sample.timeline = this.timeline;
      sample.elapsed_ms = now() - this.timeline.start;
    }
    if (isChoice) sample.deliberate = true;
    else if (step_ms < -DRIFT_MS) sample.deliberate = false; // jumped back without a seek
    sample.played_ms += played_ms;
    this.add(sample);
  }

  add(sample) {
    // Nodes keep only the latest position. But after a jump back or a new question, the previous one matters.
    const previous = this.samples.at(-1);
    const playsOn = sample.event === "playing" && previous?.event === "playing";
    const isFurther = playsOn && sample.position_ms > previous.position_ms;
    const isAlike = isFurther && previous.timeline === sample.timeline && isGlance(previous) === isGlance(sample);
    if (isAlike) this.samples.pop();
    this.last = sample;
    this.samples.push(sample);
    if (this.samples.length > QUEUE_MAX) this.samples.shift();
    this.client.schedule(this);
    if (sample.event !== "playing") this.client.isUrgent = true; // the viewer may pick up a phone next
  }

  isNudge(position_ms) {
    const isNudged = this.last.event === "seeked" && !this.last.deliberate;
    if (!isNudged) this.resting_ms = this.last.position_ms;
    const origin_ms = this.isAsking ? this.question.position_ms : this.resting_ms;
    const mayBeOvertaken = this.isAsking ? origin_ms > 0 : isNudged || age(this.awake) > IDLE_MS;
    return this.isPaused && mayBeOvertaken && Math.abs(position_ms - origin_ms) <= NUDGE_MS;
  }

  /** Keeps the time of the pause, so that the seek loses to any later progress. */
  nudge(position_ms) {
    const { last } = this;
    this.add({ ...last, seq: last.seq + 1, event: "seeked", position_ms, deliberate: !this.isAsking });
    this.ask(this.resting_ms);
  }

  /**
   * Asks again after a gap that playback does not explain, and replaces a timeline whose clock missed the sleep.
   *
   * A gap that the position accounts for is background playback with stopped timers. The speed is unknown, so ten
   * minutes at double speed followed by ten of sleep look the same. Setting the wall clock forward looks like
   * sleep, and backdates the samples that still need a token.
   */
  checkSleep(played_ms) {
    if (age(this.awake) - played_ms > SLEEP_MS) this.ask(); // without waiting
    this.awake = moment();
    const { session, start } = this.timeline;
    const missed_ms = age(this.timeline) - (now() - start);
    if (missed_ms > SLEEP_MS) this.timeline = { session, token: null, ...moment() };
  }

  async send() {
    await this.sendSamples(); // first, or the answer would be out of date
    if (this.isAsking) await this.requestSession();
  }

  async requestSession() {
    const { client, content, question } = this;
    const createBody = () => ({ profile: client.profile, content, device: client.device });
    const headers = await client.authorization();
    const { body, sentAt } = await client.post("/v1/sessions", "token", headers, createBody);
    const isOpen = this.isAsking && this.question === question;
    if (isOpen) this.question = null;
    if (!body.token) return;

    const { session, token, version, resume } = body;
    const isLater = version > this.version; // compared as strings
    if (isLater) this.version = version;
    const hasPosition = resume !== null && resume.position_ms !== null;
    const isNews = isOpen && isLater && hasPosition && resume.session !== this.timeline.session;
    if (isNews || !this.timeline.token) this.timeline = { session, token, ...moment(sentAt) };
    if (!isNews || resume.resume_position_ms === question.position_ms) return;

    const position_ms = resume.resume_position_ms; // 0 for a finished film
    this.last = { ...asGlance(this.last), position_ms, timeline: this.timeline, elapsed_ms: 0 };
    this.isRewound = false;
    if (this.last.event !== "stopped") this.seek(position_ms);
  }

  async sendSamples() {
    const ready = [...this.samples];
    for (const timeline of new Set(ready.map((sample) => sample.timeline))) {
      const batch = ready.filter((sample) => sample.timeline === timeline);
      const hadToken = Boolean(timeline.token);
      if (!hadToken) timeline.token = await this.requestToken(timeline, batch.at(-1));
      const isAccepted = Boolean(timeline.token) && (await this.sendBatch(timeline, batch));
      // Retry rejected samples once with a new token.
      if (isAccepted || !hadToken) this.samples = this.samples.filter((each) => !batch.includes(each));
    }
  }

  /** Returns whether the node accepted the token. */
  async sendBatch(timeline, batch) {
    // A heartbeat carries every field of its sample except `timeline`.
    const toHeartbeat = ({ timeline: { token, start }, ...fields }) =>
      ({ ...fields, token, sent_elapsed_ms: now() - start });
    const createBody = () => batch.map(toHeartbeat);
    const { body, sentAt } = await this.client.post("/v1/heartbeats", "results", {}, createBody);
    const results = body.results ?? [];
    const hasStatus = (status) => results.some((result) => result.problem?.status === status);
    const token = results.findLast((result) => result.token)?.token ?? null;
    // The node corrected this clock, or the viewer erased the playback so far.
    if ((token || hasStatus(410)) && timeline === this.timeline) {
      this.timeline = { session: timeline.session, token, ...moment(sentAt) };
    }
    if (hasStatus(401)) timeline.token = null;
    return !hasStatus(401);
  }

  /** Requests a token for a timeline that began in the past. Returns `null` if refused. */
  async requestToken(timeline, { elapsed_ms }) {
    const { session } = timeline;
    const { client, content } = this;
    const createBody = () => ({
      profile: client.profile,
      sessions: [{ content, session, device: client.device, elapsed_ms, started_ago_ms: age(timeline) }],
    });
    const headers = await client.authorization();
    const { body } = await client.post("/v1/sync", "sessions", headers, createBody);
    return body.sessions?.[0].token ?? null;
  }
}
