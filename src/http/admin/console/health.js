// Answers whether all is well: the worst problem, with its reason and remedy.

import { cellProblems } from "./cells.js";
import { formatCount } from "./text.js";

// Returns the level (`good`, `warn` or `bad`), a short answer, and details or the remedy.
// `cells` is empty for a single cluster.
export function checkHealth(overview, cells = []) {
  const members = overview.nodes.flatMap((node) => nodeProblems(node, overview.local_cluster));
  const problems = [
    ...members.filter(({ level }) => level === "bad"),
    // Before the warnings of members, which a failed cell or a partition explains.
    ...cells.flatMap((cell) => cellProblems(cell, cells)), ...linkProblems(overview),
    ...members.filter(({ level }) => level !== "bad"),
    ...viewerProblems(overview),
  ];
  const worst = problems.find(({ level }) => level === "bad") ?? problems[0];
  if (!worst) return { level: "good", answer: "All is well", detail: describe(overview, cells) };
  const more = problems.length > 1 ? ` (${problems.length - 1} more below)` : "";
  return { ...worst, detail: worst.detail + more };
}

// Each node judges its own health. Only a local cluster knows more: the state of its processes.
function nodeProblems({ name, state, health }, local_cluster) {
  const start = `Run cluster/ctl start ${name}.`;
  if (state === "down") return [{ level: "bad", answer: `${name} is down`, detail: `Players are using other nodes. ${start}` }];
  if (state === "paused") return [{ level: "bad", answer: `${name} is paused`, detail: start }];
  if (!health && state === "starting") return [{ level: "warn", answer: `${name} is starting`, detail: "Wait a few seconds." }];
  if (!health) return [{ level: "warn", answer: `${name} is responding slowly`, detail: "This machine may be overloaded." }];
  // A local cluster knows why a node is isolated, and says that instead.
  const alarms = health.alarms.filter(({ text }) => !(local_cluster && text.startsWith("cannot reach any other")));
  return alarms.map(({ is_critical, text, remedy }) => ({
    level: is_critical ? "bad" : "warn",
    // The table has the rest, which can be a long error.
    answer: `${name} ${text.split(": ")[0]}`,
    detail: local_cluster && text.includes("clock") ? `Run cluster/ctl skew ${name} 0.` : remedy.replaceAll("`", ""),
  }));
}

function linkProblems({ links, conditions, local_cluster }) {
  const partitions = conditions.filter((link) => link.partitioned);
  const hidden = local_cluster?.isolated_from_players ?? [];
  if (hidden.length) {
    const detail = partitions.length ? "Players warn that resume points may be stale. Heal the link." : "They are using other regions.";
    return [{ level: "warn", answer: `Players cannot reach ${hidden.join(", ")}`, detail }];
  }
  if (partitions.length) {
    const detail = "Playback continues, and players with fallback reads resume correctly. Heal the link.";
    return [{ level: "warn", answer: describePartitions(partitions, conditions), detail }];
  }
  // A node has an alarm for each member that it cannot reach.
  if (!local_cluster) return [];
  return links.filter((link) => link.state !== "up").map(({ from, to, last_error }) => ({
    level: "warn",
    answer: `${from} cannot reach ${to}`,
    detail: `${last_error ?? "No response"}. Check that node and the network.`,
  }));
}

// Names the region that reaches no other one, or else all partitioned links.
function describePartitions(partitions, conditions) {
  const isIsolated = (region) => conditions.every((link) => link.partitioned || (link.from !== region && link.to !== region));
  const isolated = new Set(partitions.flatMap((link) => [link.from, link.to]).filter(isIsolated));
  if (isolated.size === 1) return `${[...isolated][0]} is isolated from the other regions`;
  const names = partitions.map(({ from, to }) => [from, to].sort().join("–"));
  return `Partitioned links: ${[...new Set(names)].join(", ")}`;
}

function viewerProblems({ viewers }) {
  const problems = [];
  const add = (level, answer, detail) => problems.push({ level, answer, detail });
  const { wrong_resumes, acknowledged_lost } = viewers ?? {};
  if (wrong_resumes) add("bad", formatCount(wrong_resumes, "wrong resume point"), "Run cluster/ctl diagnostics and open an issue.");
  if (acknowledged_lost) add("bad", `${formatCount(acknowledged_lost, "acknowledged heartbeat")} lost`, "Expected only after cluster/ctl wipe.");
  return problems;
}

function describe({ nodes, viewers }, cells) {
  if (cells.length > 1 && !viewers) {
    const total = (field) => cells.reduce((sum, cell) => sum + cell[field], 0);
    return `${formatCount(total("nodes"), "node")} in ${cells.length} cells, ${formatCount(total("heartbeats_per_s"), "heartbeat")} per second`;
  }
  if (nodes.length === 1 && nodes[0].is_empty) return "1 node, no data yet";
  const regions = new Set(nodes.map((node) => node.region)).size;
  const size = `${formatCount(nodes.length, "node")} in ${formatCount(regions, "region")}`;
  if (viewers) return `${size}, ${formatCount(viewers.watching, "viewer")}, ${formatCount(viewers.wrong_resumes, "wrong resume point")}`;
  const rate = nodes.reduce((sum, node) => sum + (node.health?.heartbeats_per_s ?? 0), 0);
  return `${size}, ${formatCount(Math.round(rate), "heartbeat")} per second`;
}
