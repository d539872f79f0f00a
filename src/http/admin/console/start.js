// The first steps on a node without data: two requests to paste into a terminal.

import { hasCredential } from "./live.js";
import { announce, setText } from "./text.js";

export const FIRST_PROFILE = "ada";
const CONTENT = "metropolis";
// Hosts that stand for all addresses of a machine.
const UNSPECIFIED_HOSTS = ["0.0.0.0", "[::]"];

export class Start {
  constructor(section) {
    this.section = section;
    for (const button of section.querySelectorAll(".command button")) {
      // Browsers offer the clipboard only on loopback and with TLS.
      button.hidden = !navigator.clipboard;
      button.addEventListener("click", () => copy(button));
      button.addEventListener("blur", () => setText(button, "Copy"));
    }
  }

  get isShown() {
    return !this.section.hidden;
  }

  // `node` is the node that serves this page.
  update(node) {
    // A node listens for players only after it has caught up. The steps stay after the first write,
    // because the reader still needs the second request.
    if (node.is_empty && node.players_url && node.state === "up") this.section.hidden = false;
    if (!this.isShown) return;
    const find = (id) => this.section.querySelector(`#${id}`);
    const url = reachableOrigin(node.players_url);
    const keyHint = hasCredential() ? " First set KEY to a credential with the play scope." : "";
    const state = node.is_empty
      ? `Playmark remembers where each viewer stopped. This node has no data yet.${keyHint}`
      : "✓ The node has data now. Look up a profile in the inspector below.";
    setText(find("start-state"), state);
    find("start-state").className = node.is_empty ? "muted" : "good";
    setText(find("first-write"), formatWrite(url));
    setText(find("first-read"), formatCurl(`${url}/v1/profiles/${FIRST_PROFILE}/resume-points/${CONTENT}`));
  }
}

// If a node listens on all addresses, the host of this page is one of them.
function reachableOrigin(players_url) {
  const url = new URL(players_url);
  if (UNSPECIFIED_HOSTS.includes(url.hostname)) url.hostname = location.hostname;
  return url.origin;
}

function formatWrite(url) {
  const body = `{"profile": "${FIRST_PROFILE}", "content": "${CONTENT}", "device": "TV",
       "event": "playing", "position_ms": 2467000, "played_ms": 60000}`;
  return formatCurl(`-i ${url}/v1/heartbeats`, "-H 'Content-Type: application/json'", `-d '${body}'`);
}

function formatCurl(...lines) {
  if (hasCredential()) lines.push('-H "Authorization: Bearer $KEY"');
  return `curl ${lines.join(" \\\n  ")}`;
}

async function copy(button) {
  await navigator.clipboard.writeText(button.previousElementSibling.textContent);
  setText(button, "Copied");
  announce("Copied.");
}
