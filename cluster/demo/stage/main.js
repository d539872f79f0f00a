// Adds the demo to the console of the nodes: the stage, commands, and statistics of the viewers.

import { extend } from "/console/main.js";
import { announce } from "/console/text.js";
import { Commands } from "./commands.js";
import { Stage } from "./stage.js";
import { Viewers } from "./viewers.js";

const byId = (id) => document.getElementById(id);

byId("theme").before(byId("header-link").content);
byId("nodes-section").after(byId("statistics").content);
byId("map").after(byId("commands").content);
byId("map").parentElement.after(byId("output").content);
// It says that the page shows only one node and its cell. The local cluster shows all nodes.
document.querySelector("#cells-section .muted")?.remove();

const commands = new Commands(byId("log"));
const run = (command, commandLine) => commands.run(command, commandLine);
const viewers = new Viewers(byId("viewers"));
let stage = null;

byId("heal").addEventListener("click", () => run({ heal: {} }, "heal"));
byId("check").addEventListener("click", async () => announce(await run("check", "check")));

extend({
  remedy: "Restart the cluster with cluster/up.",

  // The story announces its own steps.
  get isAnnouncing() {
    return Boolean(stage?.story.isPlaying);
  },

  update(overview) {
    stage ??= new Stage(byId("stage"), overview, run, (profile) => { byId("inspect-profile").value = profile; });
    stage.update(overview);
    viewers.update(overview);
  },

  handleLinkClick(from, to, state) {
    const isPartitioned = state === "partitioned" || state === "partitioned-one-way";
    if (isPartitioned) run({ heal: { from, to } }, `heal ${from} ${to}`);
    else run({ partition: { from, to, one_way: false } }, `partition ${from} ${to}`);
  },
});
