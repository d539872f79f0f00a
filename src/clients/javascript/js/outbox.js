import { monotonicNow, readClocks, wallNow, withTimeout } from "./clock.js";
import { Database } from "./database.js";
import { Loop } from "./loop.js";
import { Nodes, isTransient } from "./nodes.js";
import { LocalPositions } from "./positions.js";
import { Queue } from "./queue.js";
import {
  SAMPLE_INTERVAL_MS,
  isEngaged,
  isProgress,
  isRestored,
  toCommand,
  toHeartbeat,
  toHeartbeats,
  toSentSample,
  toTokenRequest,
} from "./sample.js";
import { randomUuid } from "./uuid.js";

/** Requests wait at most this long for the samples of earlier pages. */
const DATABASE_TIMEOUT_MS = 1_000;
/** Time limit of the page's function `credential`, which may have to ask its own server. */
const CREDENTIAL_TIMEOUT_MS = 10_000;
/** Seeks that are closer together are a drag of the slider. Its last position waits this long. */
const DRAG_GAP_MS = 400;
/** Key of the latest node time in the database. */
const SERVER_TIME_KEY = "last-server-time";

const JSON_TYPE = { "Content-Type": "application/json" };
const TEXT_TYPE = { "Content-Type": "text/plain" }; // needs no CORS preflight

/**
 * Opens sessions, requests tokens, and sends the queued samples in heartbeats until a node accepts them.
 *
 * Two loops empty the queue, each with its own timer and backoff. That of heartbeats needs only the tokens
 * of sessions. That of commands needs the page's credential, and also requests the missing tokens. So an
 * expired access token or a slow identity provider never delays a heartbeat.
 */
export class Outbox {
  #context;
  #database = new Database();
  #loaded; // promise that the database is loaded, or has failed
  ready; // promise that the database is loaded, or has taken too long
  #isRecording = null; // `false` while the viewer has paused recording. The device then stores no samples either
  #last_server_time_ms = null; // the latest node time that this device has received
  #cursor = null; // from where `fetchChanges` continues
  #isFetchingChanges = false;
  #heartbeats = new Loop(() => this.#sendBatch("heartbeats"), (error) => this.#emitInternal(error));
  #commands = new Loop(() => this.#sendWithCredential(), (error) => this.#emitInternal(error));
  #canSync = true; // whether the credential permits `/v1/sync`
  #interval_ms = SAMPLE_INTERVAL_MS; // between two batches; nodes may request another
  #sent_ms = 0; // start of the current interval, by the monotonic clock
  #seeked_ms = -Infinity; // time of the latest seek, by the same clock

  /** `context` has a `profile`, a `credential`, the page's `sessions`, and `emit` for events. */
  constructor(context, urls) {
    this.#context = context;
    this.nodes = new Nodes(urls);
    const onDrop = (sample) => context.emit("problem", { kind: "queue-full", sample });
    this.queue = new Queue(this.#database, onDrop);
    this.positions = new LocalPositions(this.#database, context.profile);
  }

  /** Measures the nodes, and loads and sends the samples of earlier pages. */
  start(databaseName) {
    this.nodes.measure();
    // A private window may have no database. Then the queue is only in memory.
    this.#loaded = this.#load(databaseName).catch(() => {});
    this.ready = withTimeout(this.#loaded, DATABASE_TIMEOUT_MS).catch(() => {});
    this.#loaded.then(() => this.send());
  }

  /** Tries once more to send the queue, and then stops. The rest stays in the database. */
  async close() {
    this.#heartbeats.stop();
    this.#commands.stop();
    await this.ready;
    await this.send();
    this.#save();
    this.#loaded?.then(() => this.#database.close());
  }

  /** Sends the queue, with what other tabs have stored. Returns whether the nodes have all of the profile's progress. */
  async sendAll() {
    await this.ready;
    await withTimeout(this.#restore(), DATABASE_TIMEOUT_MS).catch(() => {});
    await this.send();
    return !this.queue.ofProfile(this.#context.profile).some(hasNews);
  }

  /** Deletes the profile's data from the device, and records nothing more. */
  async forget() {
    const { profile } = this.#context;
    this.#isRecording = false;
    await this.ready;
    await withTimeout(this.#restore(), DATABASE_TIMEOUT_MS).catch(() => {});
    this.queue.remove(this.queue.ofProfile(profile));
    this.positions.clear();
    this.#save();
    for (const key of [this.#cursorKey, this.#recordingKey]) this.#database.putValue(key, undefined);
  }

  async #load(databaseName) {
    await this.#database.open(databaseName);
    await this.#restore();
  }

  async #restore() {
    const keys = [SERVER_TIME_KEY, this.#cursorKey, this.#recordingKey];
    const { samples, positions, values } = await this.#database.read(keys);
    // If loading was slow, a response may already have brought newer values.
    const stored_time_ms = values.get(SERVER_TIME_KEY);
    if (stored_time_ms > this.#last_server_time_ms) this.#last_server_time_ms = stored_time_ms;
    this.#cursor ??= values.get(this.#cursorKey) ?? null;
    this.#isRecording ??= values.get(this.#recordingKey) ?? true;
    this.positions.restore(positions);
    this.queue.restore(samples);
  }

  /** Must not wait until the page is left, because WebKit discards the writes that start then. */
  #save() {
    this.queue.save();
    this.positions.save();
  }

  get #cursorKey() {
    return `cursor ${this.#context.profile}`;
  }

  get #recordingKey() {
    return `recording ${this.#context.profile}`;
  }

  /** Where this device has last seen a title, also if nodes know that. Otherwise `undefined`. */
  localPosition(content) {
    const { profile } = this.#context;
    const point = this.positions.find({ profile, content });
    // The unsent samples have further fields, such as `duration_ms`.
    return point && { ...this.queue.position(profile, content), ...point };
  }

  /** Updates the local positions of these titles from a response, whose `body` may warn that it is out of date. */
  learn(titles, { stale, unreachable }, isOpened) {
    const { profile } = this.#context;
    for (const title of titles.map((each) => ({ ...each, profile }))) {
      if (!this.#hasUnsentProgress(title)) this.positions.learn(title, !stale && !unreachable, isOpened);
    }
    this.positions.save();
  }

  #hasUnsentProgress({ profile, content }) {
    return this.queue.ofTitle(profile, content).some(hasNews);
  }

  /** Updates the local position of a sample's title. `state` is the page's text, if it may have changed. */
  rememberSample(sample, state, isRepeated) {
    if (this.#isRecording !== false) this.positions.addSample(sample, state, isRepeated);
  }

  /** Creates a timeline that starts now, without a token. */
  createTimeline() {
    return { token: null, ...readClocks(), last_server_time_ms: this.#last_server_time_ms };
  }

  /** Opens a session. The response has the resume point. */
  async openSession(request) {
    await this.ready;
    // A node that does not know what this device has played would return an older resume point.
    const unsent = () => this.queue.ofTitle(request.profile, request.content);
    if (unsent().length) await this.send();
    const hasFailed = unsent().some((sample) => sample.isRetry && sample.token && !sample.command);
    if (hasFailed) return { status: 0, body: { detail: "no node accepted the title's samples" } };
    const response = await this.#requestAuthorized("/v1/sessions", () => request, "token");
    if (response.status === 201) {
      this.#noteRecording(response.body);
      this.#recordServerTime(response.body.anchor_ms);
      this.#interval_ms = response.body.heartbeat_interval_ms;
    }
    return response;
  }

  /** Reads a resource of the profile. Returns its body, or `undefined` after an error. */
  async read(path, createBody, field) {
    const body = this.#bodyOf(await this.#requestAuthorized(path, createBody, field));
    if (body) this.#noteRecording(body);
    return body;
  }

  #noteRecording({ recording = true }) {
    if (recording !== (this.#isRecording ?? true)) this.#database.putValue(this.#recordingKey, recording && undefined);
    this.#isRecording = recording;
  }

  /** Returns the body of a response. After an error, emits a `problem` and returns `undefined`. */
  #bodyOf({ status, body }) {
    if (status === 200) return body;
    const kind = isTransient(status) ? "unreachable" : kindOf(body);
    this.#context.emit("problem", { kind: kind ?? "unreachable", status, detail: body?.detail });
  }

  /** Queues a command outside a session, on its own timeline. */
  addCommand(content, command) {
    const { profile, device } = this.#context;
    const timeline = { session: randomUuid(), ...this.createTimeline() };
    const moment = { seq: 1, elapsed_ms: 0, taken_at_ms: wallNow() };
    this.add({ profile, content, device, ...timeline, ...moment, command });
  }

  /** Queues a sample or a command. Sends it immediately, unless the title plays or the viewer drags. */
  add(sample) {
    if (this.#isRecording === false && !sample.command) sample.isUnrecorded = true;
    this.queue.add(sample);
    if (sample.command?.watched) this.positions.remember(sample, 0);
    const now_ms = monotonicNow();
    const loop = sample.token ? this.#heartbeats : this.#commands;
    if (sample.event === "playing") {
      // The interval counts from the latest request. From this sample, it would be a second too long.
      loop.schedule(Math.max(0, this.#interval_ms - (sample.token ? now_ms - this.#sent_ms : 0)));
    } else if (sample.event === "seeked" && now_ms - this.#seeked_ms < DRAG_GAP_MS) {
      loop.reschedule(DRAG_GAP_MS);
    } else {
      this.#save();
      this.send();
    }
    if (sample.event === "seeked") this.#seeked_ms = now_ms;
  }

  /**
   * Sends the latest samples of a session even if the page closes. They stay in the queue, because a
   * beacon has no response.
   */
  sendBeacon(session) {
    this.#save();
    const heartbeats = toHeartbeats(this.queue.latest(session));
    const url = this.nodes.reliableUrl + this.nodes.withHint("/v1/heartbeats");
    try {
      if (heartbeats.length) navigator.sendBeacon(url, JSON.stringify(heartbeats));
    } catch (error) {
      this.#context.emit("problem", { kind: "beacon", detail: String(error) });
    }
  }

  /** Sends the queue, the oldest first. */
  async send() {
    await Promise.all([this.#heartbeats.run(), this.#commands.run()]);
  }

  /** Measures the nodes and resets the backoff. */
  reset() {
    this.nodes.measure();
    this.#heartbeats.backoff.reset();
    this.#commands.backoff.reset();
  }

  /** Fetches the changes since the last call, if the page wants them. Returns whether any title may have changed. */
  async fetchChanges() {
    if (!this.#context.changes || this.#isFetchingChanges) return false;
    this.#isFetchingChanges = true;
    await this.ready;
    const response = await this.#sync(() => ({ cursor: this.#cursor ?? "now" }), "cursor");
    const body = this.#bodyOf(response);
    if (body) {
      const { changes = [], stale } = body;
      // Without `whole_profile`. Only a header of this response names the unreachable regions.
      this.learn(changes.filter((change) => change.content), { stale, unreachable: response.isCutOff });
      for (const title of changes) this.#context.emit("changed", title);
      this.#cursor = body.cursor;
      this.#database.putValue(this.#cursorKey, this.#cursor);
    }
    this.#isFetchingChanges = false;
    return Boolean(body?.changes?.some((change) => change.whole_profile));
  }

  /** Requests the missing tokens, and sends a batch of commands. Returns whether to continue. */
  async #sendWithCredential() {
    return (await this.#requestTokens()) && this.#sendBatch("commands");
  }

  /**
   * Requests tokens for samples without one. Any node derives them from the device's clocks.
   * Returns whether to continue.
   */
  async #requestTokens() {
    const { profile } = this.#context;
    const timelines = this.queue.withoutToken(profile);
    if (!timelines.length || !this.#canSync) return true;
    const createBody = () => {
      const now = readClocks(); // once, so that timelines keep their order
      return { sessions: timelines.map((samples) => toTokenRequest(samples, now)) };
    };
    const response = await this.#sync(createBody, "sessions");
    const { status, body } = response;
    if (isTransient(status)) {
      this.#handleUnreachable(this.#commands, response);
      return false;
    }
    // A credential that lacks the scope will never get it. But one that a node does not know yet may become valid.
    if (status === 403 && typeof this.#context.credential !== "function") this.#canSync = false;
    // Each anchor is late by the latency of its request. A timeline that began meanwhile, such as an undo,
    // could get an earlier one from a faster request. So ask for all of them together.
    if (body.sessions && this.queue.withoutToken(profile).length > timelines.length) return this.#requestTokens();
    // The results are in the order of the request. If it failed as a whole, each timeline has failed.
    const results = body.sessions ?? timelines.map(() => ({ problem: body }));
    timelines.forEach((samples, index) => this.#handleToken(samples, results[index]));
    if (!results.some((result) => result.token)) return true;
    this.#commands.backoff.reset();
    await this.#heartbeats.run();
    // A request has a limited number of timelines, and the page may have added one meanwhile.
    if (results.every((result) => result.token)) return this.#requestTokens();
    return true;
  }

  /** Handles the result of a request for the token of a timeline. */
  #handleToken(samples, { token, anchor_ms, problem }) {
    if (token) {
      for (const sample of samples) Object.assign(sample, { hasDerivedToken: true, last_server_time_ms: anchor_ms });
      this.queue.setToken(samples, token);
      for (const session of this.#context.sessions) session.handleDerivedToken(samples[0]);
      return;
    }
    this.#emitProblem(problem);
    // Retry if the cause is temporary, the credential or a proxy. Other errors are permanent.
    const isFromProxy = !problem.type;
    if (isFromProxy || isTransient(problem.status) || isDenied(problem.status)) {
      this.#commands.retry();
      return;
    }
    this.queue.remove(samples);
    for (const session of this.#context.sessions) session.handleTokenError(samples[0]);
  }

  /** Sends one batch. Returns whether to send another. */
  async #sendBatch(kind) {
    const samples = this.queue.batch(kind);
    if (!samples.length) return false;
    const isCommands = kind === "commands";
    const loop = isCommands ? this.#commands : this.#heartbeats;
    // Before the request, because a sample that is taken meanwhile must wait for its own time.
    const hasMore = isCommands || this.queue.sendable(kind).length > samples.length;
    const response = await (isCommands ? this.#sendCommands(samples) : this.#sendHeartbeats(samples));
    if (isTransient(response.status)) {
      for (const sample of samples) sample.isRetry = true;
      this.#handleUnreachable(loop, response);
      return false;
    }

    // Another viewer may have signed in since. The commands wait until the first viewer signs in again.
    const isForeign = samples[0].profile !== this.#context.profile;
    const isPostponed = response.status === 401 || (response.status === 403 && isForeign);
    if (isCommands && isPostponed) {
      this.#postponeCommands(samples, response.body);
      return true;
    }

    loop.backoff.reset();
    this.#interval_ms = response.interval_ms || this.#interval_ms;
    // The results are in the order of the samples.
    const results = response.body.results ?? samples.map(() => toResult(response));
    const isComplete = this.#removeSent(samples, results);
    for (const session of this.#context.sessions) {
      const own = results.filter((_, index) => samples[index]?.session === session.id);
      if (own.length) session.handleResults(own, response.start);
    }
    const problem = results.map((result) => result.problem).find(Boolean);
    if (problem) this.#emitProblem(problem);
    if (!isComplete) this.#handleUnreachable(loop, response);
    return isComplete && hasMore;
  }

  /**
   * Removes accepted and rejected samples. If only the token was rejected, removes the token.
   * Returns whether no sample failed for a temporary reason.
   */
  #removeSent(samples, results) {
    const sent = [];
    const withRejectedToken = [];
    samples.forEach((sample, index) => {
      const problem = results[index]?.problem;
      // A node can still timestamp the sample by the device's clocks, and derive another token. That is of
      // no use if it has derived this one, and a derived token is never incognito.
      const canDeriveToken = !sample.hasDerivedToken && !sample.incognito;
      if (canDeriveToken && kindOf(problem) === "invalid-token") withRejectedToken.push(sample);
      else if (!isTransient(problem?.status ?? 200)) sent.push(sample);
    });
    if (withRejectedToken.length) {
      this.queue.setToken(withRejectedToken, null);
      this.#commands.schedule(0);
    }
    this.queue.remove(sent);
    samples.forEach((sample, index) => {
      if (sample.incognito) return;
      const { problem, resume } = results[index] ?? {};
      const isErased = problem?.status === 410 && !this.#hasUnsentProgress(sample);
      if (!problem || isErased) this.positions.settle(sample, isErased);
      // Another session has won. Unless our sample counts, the time in its resume point may be ours.
      if (resume && isProgress(sample) && !this.#hasUnsentProgress(resume)) this.positions.learn(resume, false);
    });
    // While a title plays, its next sample saves the positions.
    if (sent.some((sample) => sample.event !== "playing" || isRestored(sample))) this.positions.save();
    if (sent.length) this.#context.emit("sent", { count: sent.length, samples: sent.map(toSentSample) });
    return sent.length + withRejectedToken.length === samples.length;
  }

  async #sendCommands(samples) {
    const commands = samples.map(toCommand);
    const response = await this.#sync(() => ({ commands }), "commands", samples[0].profile);
    // Match the shape of a heartbeat response, whose list is named `results`.
    const results = response.body.commands;
    return results ? { ...response, body: { results } } : response;
  }

  /** Keeps commands until there is a valid credential. Heartbeats are still sent. */
  #postponeCommands(samples, problem) {
    this.#emitProblem(problem);
    // Batches skip entries without a token, so the commands do not block the queue.
    this.queue.setToken(samples, null);
    this.#commands.retry();
  }

  /** Sends a heartbeat for each sample. */
  #sendHeartbeats(samples) {
    // A delayed sample may be the last of its session, so no later one would repair its loss.
    const isDelayed = (sample) => sample.isRetry || sample.hasDerivedToken || isRestored(sample);
    const query = samples.some(isDelayed) ? "?durability=synced" : "";
    this.#sent_ms = monotonicNow();
    // A node answers a list with a list, but a single object usually with no body.
    const createBody = () => (samples.length > 1 ? toHeartbeats(samples) : toHeartbeat(samples[0]));
    return this.nodes.request(`/v1/heartbeats${query}`, { createBody, headers: TEXT_TYPE, field: "results" });
  }

  /** Posts to `/v1/sync`. A successful response has `field`. */
  async #sync(createBody, field, profile = this.#context.profile) {
    const createRequest = () => ({ profile, ...createBody() });
    const response = await this.#requestAuthorized("/v1/sync", createRequest, field, profile);
    if (response.status === 200) this.#recordServerTime(response.body.now_ms);
    return response;
  }

  /** Sends a request with the page's credential. The response has the request's `headers`, for other regions. */
  async #requestAuthorized(path, createBody, field, profile = this.#context.profile) {
    let token = this.#context.credential;
    try {
      if (typeof token === "function") token = await withTimeout(token(), CREDENTIAL_TIMEOUT_MS);
    } catch (error) {
      const detail = String(error);
      this.#context.emit("problem", { kind: "credential", detail });
      return { status: 0, body: { detail } }; // as an outage, because the function may recover
    }
    const headers = token ? { ...JSON_TYPE, Authorization: `Bearer ${token}` } : JSON_TYPE;
    const response = await this.nodes.request(path, { createBody, headers, field, hasPreflight: true });
    if (response.status === 410 && profile === this.#context.profile) await this.forget(); // the account is closed
    return { ...response, headers };
  }

  /** Remembers the latest time of a node. Nodes use it as a lower bound for offline sessions. */
  #recordServerTime(time_ms) {
    const isLater = time_ms > this.#last_server_time_ms; // false if the response has no time
    if (!isLater) return;
    this.#last_server_time_ms = time_ms;
    this.#database.putValue(SERVER_TIME_KEY, time_ms);
  }

  /** Emits an error that a node has sent. */
  #emitProblem(problem) {
    this.#context.emit("problem", { kind: kindOf(problem), ...problem });
  }

  #emitInternal(error) {
    this.#context.emit("problem", { kind: "internal", detail: String(error) });
  }

  /** Emits a temporary failure, and schedules a retry. */
  #handleUnreachable(loop, { status, body, wait_ms, isUnsent }) {
    this.#save(); // no further sample may follow, for example after a drag
    this.#context.emit("problem", { kind: "unreachable", status, detail: body?.detail });
    // Each seek during a `Retry-After` ends here. As failures, a few would raise the delay to a minute.
    if (isUnsent) loop.backoff.reset();
    loop.retry(wait_ms);
  }
}

/** Whether a node would store anything of a sample or a command. */
const hasNews = (sample) => sample.command || isEngaged(sample) || sample.state !== undefined;

/** The result of each item of a request whose response has no list of results. */
function toResult({ status, body }) {
  if (status === 204) return {};
  // The request has failed as a whole. The error of a single heartbeat may have a renewed token.
  return { problem: { ...body, token: undefined }, token: body.token, anchor_ms: body.anchor_ms };
}

/** Passes on the regions that the node of a response cannot reach, if there are any. */
export function withWarning(result, { unreachable }) {
  return unreachable ? Object.assign(result, { unreachable }) : result;
}

/** The kind of a problem: the last part of its type. */
const kindOf = (problem) => problem?.type?.split(/[#/]/).pop();

/** Whether another credential might have been accepted. */
const isDenied = (status) => status === 401 || status === 403;
