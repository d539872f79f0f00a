// The console: passes each cluster overview to its parts.

import { Cells } from "./cells.js";
import { checkHealth } from "./health.js";
import { Inspector } from "./inspector.js";
import { followOverview, hasCredential, setCredential } from "./live.js";
import { ClusterMap } from "./map.js";
import { Metrics } from "./metrics.js";
import { FIRST_PROFILE, Start } from "./start.js";
import { Links, Nodes } from "./tables.js";
import { announce, setText } from "./text.js";

const byId = (id) => document.getElementById(id);

let extension = null;
let announcedProblem = "";
let latestOverview = null;

// Adds to the page. The local cluster uses this for its demo. An extension has these members:
// - `update(overview)` gets each overview.
// - `handleLinkClick(from, to, state)` handles a click on a link of the map.
// - `isAnnouncing` is true while it speaks to screen readers. The console is then silent.
// - `remedy` says what to do if no overviews arrive.
export function extend(newExtension) {
  extension = newExtension;
  setText(byId("map-hint"), "Click a link to partition or heal it.");
}

const map = new ClusterMap(byId("map"), (from, to, state) => extension?.handleLinkClick(from, to, state));
const metrics = new Metrics(byId("plots"));
const start = new Start(byId("start"));
const cells = new Cells(byId("cells-section"), byId("cells"));
const statusParts = [new Nodes(byId("nodes")), map, new Links(byId("links"))];
const inspector = new Inspector(byId("inspect-form"), byId("inspect-profile"), byId("inspect-title"), byId("inspector"));
const parts = [cells, metrics, ...statusParts, inspector];

byId("access-form").addEventListener("submit", (event) => {
  event.preventDefault();
  setCredential(byId("credential").value);
});

function showOverview(overview) {
  latestOverview = overview;
  const { cluster, local_cluster, nodes, reported_by } = overview;
  // A node's overview has no URL for the node itself: it is the origin of this page.
  const reporter = nodes.find((node) => node.name === reported_by);
  if (reporter) {
    reporter.url ??= location.origin;
    start.update(reporter);
    if (start.isShown && reporter.is_empty) byId("inspect-profile").value = FIRST_PROFILE;
  }
  showSections(overview, reporter);
  setText(byId("cluster"), local_cluster ? "" : `${cluster}, ${reported_by}`);
  showHealth(checkHealth(overview, cells.list));
  // After the health, so that its announcement replaces that of the health.
  extension?.update(overview);
  for (const part of parts) part.update(overview);
}

// Without overviews, the last states may be long past.
function showUnknownStates() {
  if (!latestOverview) return;
  const nodes = latestOverview.nodes.map(({ name, region }) => ({ name, region, state: "unknown", lag: [] }));
  for (const part of statusParts) part.update({ ...latestOverview, nodes, links: [], conditions: [] });
}

// Shows only the sections that have content. `reporter` is absent in the local cluster.
function showSections({ nodes }, reporter) {
  const hasPeers = nodes.length > 1;
  byId("inspector-section").hidden = Boolean(reporter?.is_empty);
  byId("traffic").hidden = Boolean(reporter?.is_empty) && !metrics.hasRequests;
  byId("nodes-section").hidden = start.isShown && reporter.is_empty && !hasPeers;
  byId("network").hidden = !hasPeers;
}

function showHealth({ level, answer, detail }) {
  // The header of a phone has no room for the remedy, so the page repeats problems in full.
  byId("problem").hidden = level === "good";
  byId("problem").dataset.level = level;
  setText(byId("problem"), `${answer}. ${detail}`);
  byId("health").dataset.level = level;
  setText(byId("answer"), answer);
  setText(byId("detail"), detail);
  // A problem whose numbers change is still the same.
  const problem = answer.replace(/(?<!\S)[\d.,]+/g, "");
  if (extension?.isAnnouncing || problem === announcedProblem) return;
  announcedProblem = problem;
  announce(answer);
}

const themeButton = byId("theme");
const prefersDark = window.matchMedia("(prefers-color-scheme: dark)");
function setTheme(isDark) {
  document.documentElement.dataset.theme = isDark ? "dark" : "light";
  setText(themeButton, isDark ? "Light" : "Dark");
  themeButton.setAttribute("aria-label", `Switch to ${isDark ? "light" : "dark"}`);
}
setTheme(prefersDark.matches);
prefersDark.addEventListener("change", () => setTheme(prefersDark.matches));
themeButton.addEventListener("click", () => setTheme(document.documentElement.dataset.theme !== "dark"));

followOverview(showOverview, ({ message, status }) => {
  showUnknownStates();
  if (status === 401 || status === 403) {
    byId("access").hidden = false;
    const detail = hasCredential() ? `This one is not accepted: ${message}` : "Enter it below.";
    showHealth({ level: "warn", answer: "This node needs a credential", detail });
    return;
  }
  showHealth({ level: "bad", answer: `No data: ${message}`, detail: extension?.remedy ?? "Check that the node is running." });
});
