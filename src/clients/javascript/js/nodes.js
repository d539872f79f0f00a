import { monotonicNow, readClocks, withTimeout } from "./clock.js";

/** After this time without a response, the next node gets the request. */
export const REQUEST_TIMEOUT_MS = 4_000;
/** The timeout for the last node. There is no other, and slow is better than never. */
const LAST_TIMEOUT_MS = 15_000;
/** A failed node is tried last for this time, which doubles after each failure. */
const DEMOTION_MS = 5_000;
const DEMOTION_MAX_MS = 300_000;
/** The longest `Retry-After` that the SDK respects. */
const RETRY_AFTER_MAX_MS = 600_000;

/** The nodes of a page. Requests go to the nearest one, and fail over to the others. */
export class Nodes {
  #nodes;
  #measured = Promise.resolve();
  #cell = null; // the cell that has answered last, if the service has cells
  #pathsWithoutHint = new Set(); // a browser has cached their CORS preflight without `?cell=`

  constructor(urls) {
    this.#nodes = urls.map((url) => ({
      url: toBaseUrl(url),
      rtt_ms: Infinity, // until it is measured
      failures: 0, // since its last success
      demotedUntil: 0, // monotonic time until which it is tried last
      blockedUntil: 0, // monotonic time until which it is not tried at all
    }));
  }

  get preferredUrl() {
    return this.#byPreference()[0].url;
  }

  /** The base URL for a request that cannot be repeated: a node that has not just failed. */
  get reliableUrl() {
    const nodes = this.#byPreference();
    const reliable = nodes.find((node) => node.failures === 0) ?? nodes[0];
    return reliable.url;
  }

  /**
   * Adds the routing hint to a path. With it, a load balancer can choose a node of the profile's cell. A
   * wrong hint is harmless: that node forwards the request, and the response corrects the hint.
   */
  withHint(path) {
    if (!this.#cell) return path;
    return `${path}${path.includes("?") ? "&" : "?"}cell=${this.#cell}`;
  }

  /** Measures the round trips to all nodes. Requests wait only for the first result. */
  measure() {
    if (this.#nodes.length === 1) return;
    this.#measured = new Promise((resolve) => {
      const measurements = this.#nodes.map(async (node) => {
        await measureRtt(node);
        if (node.rtt_ms < Infinity) resolve();
      });
      Promise.all(measurements).then(resolve); // if no node responds
    });
  }

  /**
   * Sends a request to the nearest node, and to the others in turn if it fails.
   *
   * - `createBody` is called for each attempt, because bodies contain clock readings. Without it, the
   *   request is a `GET`.
   * - `field` names a field that the body of each success has. A proxy's response lacks it.
   * - `hasPreflight` says that a browser sends a CORS preflight for each new URL of this request.
   *
   * The response has a `body`, and a `status` that is 0 if no node responded. `start` has the clock
   * readings when the request was sent. `wait_ms` is the time until a node accepts requests again.
   */
  async request(path, { createBody, headers, field, hasPreflight }) {
    await this.#measured;
    // A request that needs a preflight keeps its first URL. Another preflight would take longer
    // than the hop that a hint saves.
    if (hasPreflight && !this.#cell) this.#pathsWithoutHint.add(path);
    if (!this.#pathsWithoutHint.has(path)) path = this.withHint(path);
    let response = { status: 0, body: { detail: "all nodes sent Retry-After" }, isUnsent: true };
    const nodes = this.#byPreference().filter((node) => node.blockedUntil <= monotonicNow());
    const last = nodes[nodes.length - 1];
    for (const node of nodes) {
      const timeout_ms = node === last ? LAST_TIMEOUT_MS : REQUEST_TIMEOUT_MS;
      const request = { headers };
      if (createBody) {
        request.method = "POST";
        request.body = JSON.stringify(createBody());
      }
      response = await fetchJson(node.url + path, request, timeout_ms);
      this.#cell = response.cell ?? this.#cell;
      if (!isFromNode(response, field)) {
        response = { ...response, status: 0, body: { detail: `${response.status} from a proxy` } };
      }
      if (!isTransient(response.status)) {
        node.failures = 0;
        response.server = node.url;
        break;
      }
      this.#recordFailure(node, response);
      if (response.status === 429) break; // limits the player, not only this node
    }
    const unblocked = Math.min(...this.#nodes.map((node) => node.blockedUntil));
    return { ...response, wait_ms: Math.max(0, unblocked - monotonicNow()) };
  }

  /** Tries a failed node last for a while, and never before its `Retry-After`. */
  #recordFailure(failed, { status, retry_after_ms = 0 }) {
    const now = monotonicNow();
    failed.demotedUntil = now + Math.min(DEMOTION_MAX_MS, DEMOTION_MS * 2 ** failed.failures);
    failed.failures += 1;
    // A rate limit applies to the player, which must not evade it at another node.
    const blocked = status === 429 ? this.#nodes : [failed];
    for (const node of blocked) {
      node.blockedUntil = Math.max(node.blockedUntil, now + retry_after_ms);
    }
  }

  /** The nodes by their round trip, with the demoted ones last. */
  #byPreference() {
    const now = monotonicNow();
    const isDemoted = (node) => node.failures > 0 && node.demotedUntil > now;
    const byDemotion = (a, b) => Number(isDemoted(a)) - Number(isDemoted(b));
    // Two round trips may both be `Infinity`, and their difference would be `NaN`.
    const byRtt = (a, b) => (a.rtt_ms === b.rtt_ms ? 0 : a.rtt_ms - b.rtt_ms);
    return [...this.#nodes].sort((a, b) => byDemotion(a, b) || byRtt(a, b));
  }
}

/** Posts JSON to one address, without failover. The status is 0 if no node responded. */
export async function postOnce(url, path, { body, headers, field }) {
  const request = { method: "POST", headers, body: JSON.stringify(body) };
  const response = await fetchJson(url + path, request, REQUEST_TIMEOUT_MS);
  return isFromNode(response, field) ? response : { ...response, status: 0 };
}

export const toBaseUrl = (url) => String(url).replace(/\/+$/, "");

/** Takes the shorter of two round trips, because the first one includes connecting. */
async function measureRtt(node) {
  const roundTrip = async () => {
    const start = monotonicNow();
    const { isOk } = await fetchText(`${node.url}/healthz`, { cache: "no-store" }, REQUEST_TIMEOUT_MS);
    return isOk ? monotonicNow() - start : Infinity;
  };
  try {
    node.rtt_ms = Math.min(await roundTrip(), await roundTrip());
  } catch {
    node.rtt_ms = Infinity;
  }
}

/** Fetches a response and its text. Fails after the timeout. */
async function fetchText(url, request, timeout_ms) {
  // Browsers before 2018 cannot abort a request. So the timeout does not rely on that.
  const controller = typeof AbortController === "undefined" ? null : new AbortController();
  const fetchAll = async () => {
    const response = await fetch(url, { ...request, signal: controller?.signal });
    const text = await response.text();
    return { status: response.status, isOk: response.ok, headers: response.headers, text };
  };
  try {
    return await withTimeout(fetchAll(), timeout_ms);
  } catch (error) {
    controller?.abort();
    throw error;
  }
}

/** Fetches JSON. If the request fails or the body is no JSON, the status is 0. */
async function fetchJson(url, request, timeout_ms) {
  const start = readClocks();
  try {
    // Without `cache`: Chromium would repeat the CORS preflight before each request.
    const { status, headers, text } = await fetchText(url, request, timeout_ms);
    const header = (name) => Number(headers.get(name)) || 0;
    return {
      start,
      status,
      body: text ? JSON.parse(text) : {},
      isWrite: headers.has("playmark-durability"),
      isCutOff: headers.has("playmark-unreachable"),
      cell: headers.get("playmark-cell"),
      interval_ms: header("playmark-heartbeat-interval-ms"),
      retry_after_ms: Math.min(RETRY_AFTER_MAX_MS, header("retry-after") * 1_000),
    };
  } catch (error) {
    return { start, status: 0, body: { detail: String(error) } };
  }
}

/** Whether a node sent this response, and not a proxy or a captive portal. */
function isFromNode({ status, body, isWrite }, field) {
  // The sender does not matter for these. The caller retries after a temporary error, and a request
  // that is too large for a proxy would fail again.
  if (isTransient(status) || status === 413) return true;
  // A node's response without a body has the header `Playmark-Durability`.
  if (status === 204) return isWrite;
  // A gateway's errors may have a type too, and its 410 must not clear the device.
  return String(body?.type).startsWith("/problems/") || Boolean(body?.[field]);
}

/** Whether the same request may succeed later or at another node. */
export function isTransient(status) {
  return status === 0 || status === 408 || status === 429 || status >= 500;
}
