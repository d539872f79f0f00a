// The table of cells, and their problems. A service with one cluster has neither.

import { authHeaders } from "./live.js";
import { Table } from "./tables.js";
import { NO_VALUE, formatCount, formatNumber } from "./text.js";

const POLL_INTERVAL_MS = 2_000;
// The node waits up to 3 s for a cell. That is why the list is no part of the overview.
const REQUEST_TIMEOUT_MS = 10_000;
const STATE_LEVELS = { serving: "good", filling: "warn", retired: "warn" };

export class Cells {
  constructor(section, table) {
    this.section = section;
    this.table = new Table(table, [
      ["Cell"], ["Shards"], ["State"], ["Nodes up", "number"], ["Heartbeats/s", "number"], ["Busiest driver", "number"],
      ["Alarms", "text"],
    ]);
    // The cells as `GET /v1/admin/cells` has listed them last.
    this.list = [];
    this.next_ms = 0;
  }

  update({ has_cells }) {
    if (!has_cells) this.show([]);
    else if (Date.now() >= this.next_ms) this.load();
  }

  async load() {
    this.next_ms = Infinity;
    try {
      const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
      const response = await fetch("/v1/admin/cells", { headers: authHeaders(), signal });
      if (response.ok) this.show((await response.json()).cells);
    } catch {
      // The stream of overviews reports a node that does not answer.
    }
    this.next_ms = Date.now() + POLL_INTERVAL_MS;
  }

  show(cells) {
    this.list = cells;
    this.section.hidden = !cells.length;
    this.table.update(cells.map((cell) => ({
      key: cell.name,
      cells: [cell.name, cell.shards, ...formatFigures(cell), formatAlarms(cellProblems(cell, cells))],
    })));
  }
}

function formatFigures({ state, nodes, nodes_up, heartbeats_per_s, driver_percent }) {
  if (!state) return [{ text: "no response", level: "bad" }, NO_VALUE, NO_VALUE, NO_VALUE];
  return [
    { text: state, level: STATE_LEVELS[state] },
    { text: `${nodes_up} of ${nodes}`, level: nodes_up < nodes ? "warn" : undefined },
    formatNumber(heartbeats_per_s),
    `${driver_percent} %`,
  ];
}

function formatAlarms(problems) {
  if (!problems.length) return NO_VALUE;
  return { text: problems.map(({ alarm }) => alarm).join("; "), level: problems[0].level };
}

// Returns the problems of one of `cells`, the worst first. `alarm` is the text for its row.
export function cellProblems(cell, cells) {
  const { name, state, error, nodes, nodes_up, nodes_with_other_file: others } = cell;
  const index = cells.indexOf(cell);
  const predecessors = cells.slice(0, index).filter((other) => overlap(cell, other));
  const successors = cells.slice(index + 1).filter((other) => overlap(cell, other));
  const problems = [];
  const add = (level, answer, detail, alarm) => problems.push({ level, answer, detail, alarm });
  if (!state) {
    // A new cell gets no requests before the switch.
    const isInUse = !predecessors.length || predecessors.some((other) => other.state === "retired");
    const effect = isInUse ? "Requests for its profiles are failing." : "Viewers do not need it yet.";
    add(isInUse ? "bad" : "warn", `Cell ${name} is not responding`, `${effect} Check its nodes and its urls in cells_file.`, error);
  }
  for (const alarm of cell.alarms ?? []) {
    add("bad", `In cell ${name}, ${alarm.split(": ")[0]}`, "Open the console on one of its nodes for advice.", alarm);
  }
  if (nodes_up < nodes) {
    const missing = `${nodes - nodes_up} of ${formatCount(nodes, "node")}`;
    add("warn", `Cell ${name} is missing ${missing}`, "Open the console on one of its nodes to see which.", `${missing} down or catching up`);
  }
  if (others.length) {
    const alarm = `different or missing cells_file: ${others.join(", ")}`;
    add("warn", `Nodes in cell ${name} list different cells`, "List the same cells in every node's cells_file.", alarm);
  }
  if (state === "retired") {
    const isDone = successors.every((other) => other.state === "serving");
    const alarm = isDone ? "replaced, but still in cells_file" : "keep it until all its successors are serving";
    const detail = isDone
      ? "Once playmark reshard finishes, remove the cell from every cells_file and delete it."
      : "If playmark reshard has stopped, run it again.";
    add("warn", `Cell ${name} is retired`, detail, alarm);
  }
  return problems;
}

function overlap(one, other) {
  const range = ({ shards }) => shards.split("-").map(Number);
  return range(one)[0] <= range(other).at(-1) && range(other)[0] <= range(one).at(-1);
}
