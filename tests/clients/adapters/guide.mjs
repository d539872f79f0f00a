// Connects the client in docs/examples/player.mjs to the conformance suite. It knows only the commands of the core.

import { createInterface } from "node:readline";
import { Client, Playback } from "../../../docs/examples/player.mjs";
import { installClocks } from "./clocks.mjs";

const [servers, profile, credential] = process.argv.slice(2);
const hangs = [];
const client = new Client(servers.split(","), profile, "TV", () => hangs.pop() ?? credential);
let playback;
let duration_ms;
let move_ms; // where the client has moved the film, until the suite knows it

function takeMove() {
  const position_ms = move_ms;
  move_ms = undefined;
  return position_ms;
}

const commands = {
  async load(content, length) {
    duration_ms = Number(length) || undefined;
    move_ms = 0;
    const loaded = new Playback(client, content, (position_ms) => {
      if (loaded === playback) move_ms = position_ms;
    });
    playback = loaded;
    return commands.unpause();
  },
  async unpause() {
    await playback.ask();
    return takeMove();
  },
  online: () => void (client.isUrgent = true),
  "credential-hangs": () => void hangs.push(new Promise(() => {})),
  ...installClocks(0),
};

/** A real player has moved when the client says so, but the suite's only moves with the next answer. */
function report(event, position) {
  if (event === "seeked" || event === "restarted") move_ms = undefined;
  playback.report(event, move_ms ?? Number(position), duration_ms);
  return takeMove();
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split(" ");
  const answer = name in commands ? await commands[name](...words) : report(name, ...words);
  console.log("ok", String(answer ?? ""));
}
process.exit();
