// Answers whether all is well: the worst problem, with its reason and remedy.

import { cellProblems } from "./cells.js";
import { formatDuration, formatNumber } from "./text.js";

const LAG_MAX_MS = 10_000;
const ERROR_SHARE_MAX = 0.001;

// Remedies for the states in which a node does not serve requests.
const READINESS = {
  "catching-up": ["copies data from another node", "Wait until it has caught up."],
  "no-ready-peer": ["reaches no node that has caught up", "Check its network and the other nodes."],
  uninitialized: ["has a new or restored disk, and reaches no node that has caught up", "For a new cluster, run playmark init on one node."],
  recovering: ["is reopening its store after an error", "Check its disk."],
};

// Returns the level (`good`, `warn` or `bad`), a short answer, and details or the remedy.
// `metrics` is the latest snapshot of the metrics, if there is one. `cells` is empty for a single cluster.
export function checkHealth(overview, metrics, cells = []) {
  const problems = [
    ...nodeProblems(overview),
    // Before the failed requests, which a failed cell explains.
    ...cells.flatMap((cell) => cellProblems(cell, cells)),
    ...requestProblems(metrics), ...linkProblems(overview), ...dataProblems(overview),
  ];
  const worst = problems.find(({ level }) => level === "bad") ?? problems[0];
  if (!worst) return { level: "good", answer: "All is well", detail: describe(overview, cells) };
  const more = problems.length > 1 ? ` (${problems.length - 1} more below)` : "";
  return { ...worst, detail: worst.detail + more };
}

function nodeProblems({ nodes, local_cluster }) {
  return nodes.flatMap((node) => {
    const { name, state, readiness, alarms } = node;
    const start = local_cluster ? `Run cluster/ctl start ${name}.` : "Start it again.";
    if (state === "down") return { level: "bad", answer: `${name} is down`, detail: `Players use other nodes. ${start}` };
    if (state === "paused") return { level: "bad", answer: `${name} is paused`, detail: start };
    if (state === "unknown" && local_cluster) {
      return { level: "warn", answer: `${name} responds slowly`, detail: "This machine may be overloaded." };
    }
    const [reason, remedy] = READINESS[readiness] ?? [];
    if (reason) return { level: "warn", answer: `${name} ${reason}`, detail: remedy };
    if (state === "starting") return { level: "warn", answer: `${name} is starting`, detail: "Wait a few seconds." };
    // Alarms about a peer repeat the error of its link.
    if (!alarms.length || !node.uptime_ms) return [];
    if (alarms[0].includes("cells_file")) {
      return { level: "bad", answer: `${name} rejects requests`, detail: "Correct its cells_file. Its alarm has the reason." };
    }
    const clock = local_cluster ? `Run cluster/ctl skew ${name} 0.` : "Synchronise it with a time service.";
    const detail = alarms[0].includes("clock") ? clock : "Check its disk and its log.";
    return { level: "bad", answer: `${name}: ${alarms[0]}`, detail };
  });
}

function requestProblems({ requests_per_s, errors_per_s } = {}) {
  if (!errors_per_s || errors_per_s < requests_per_s * ERROR_SHARE_MAX) return [];
  const answer = `${formatNumber((100 * errors_per_s) / requests_per_s, 1)} % of requests fail`;
  return [{ level: "bad", answer, detail: "Check the nodes below, and their logs." }];
}

function linkProblems({ links, conditions }) {
  const cuts = conditions.filter((line) => line.cut);
  if (cuts.length) {
    const detail = "All players play on, but other regions resume them at older positions. Heal the link.";
    return [{ level: "warn", answer: describeCuts(cuts, conditions), detail }];
  }
  return links.filter((link) => link.state !== "up").map(({ from, to, last_error }) => ({
    level: "warn",
    answer: `${from} cannot reach ${to}`,
    detail: `${last_error ?? "No response"}. Check that node and the network.`,
  }));
}

// Names the region that reaches no other one, or else all cut links.
function describeCuts(cuts, conditions) {
  const isIsolated = (region) => conditions.every((line) => line.cut || (line.from !== region && line.to !== region));
  const isolated = new Set(cuts.flatMap((line) => [line.from, line.to]).filter(isIsolated));
  if (isolated.size === 1) return `${[...isolated][0]} is cut off from the other regions`;
  const names = cuts.map(({ from, to }) => [from, to].sort().join("–"));
  return `Cut links: ${[...new Set(names)].join(", ")}`;
}

function dataProblems({ viewers, divergence, nodes, conditions }) {
  const problems = [];
  const add = (level, answer, detail) => problems.push({ level, answer, detail });
  const { wrong_resumes, acknowledged_lost } = viewers ?? {};
  if (wrong_resumes) add("bad", `${wrong_resumes} wrong resume points`, "Run cluster/ctl diagnostics, and open an issue.");
  if (acknowledged_lost) add("bad", `${acknowledged_lost} acknowledged heartbeats are lost`, "Expected only after cluster/ctl wipe.");
  // A region that is cut off is behind, and has its own message.
  const lag_ms = conditions.some((line) => line.cut) ? 0 : Math.max(0, ...divergence.map((pair) => pair.behind_ms));
  if (lag_ms > LAG_MAX_MS) add("warn", `Replication is ${formatDuration(lag_ms)} behind`, "Check the links below.");
  for (const { name, write_queue: queue } of nodes) {
    if (queue && queue.len > queue.max / 2) add("warn", `${name} writes too slowly`, "Check its disk.");
  }
  return problems;
}

function describe({ nodes, viewers }, cells) {
  const count = (number, word) => `${formatNumber(number)} ${word}${number === 1 ? "" : "s"}`;
  if (cells.length > 1 && !viewers) {
    const total = (field) => cells.reduce((sum, cell) => sum + cell[field], 0);
    return `${count(total("nodes"), "node")} in ${cells.length} cells, ${count(total("heartbeats_per_s"), "heartbeat")} per second`;
  }
  if (nodes.length === 1 && nodes[0].is_empty) return "1 node, no data yet";
  const regions = new Set(nodes.map((node) => node.region)).size;
  const size = `${count(nodes.length, "node")} in ${count(regions, "region")}`;
  if (viewers) return `${size}, ${count(viewers.watching, "viewer")}, ${formatNumber(viewers.wrong_resumes)} wrong resume points`;
  const rate = nodes.reduce((sum, node) => sum + (node.heartbeats_per_s ?? 0), 0);
  return `${size}, ${count(Math.round(rate), "heartbeat")} per second`;
}
