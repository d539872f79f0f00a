// Runs BrightScript files in brs-engine, an interpreter that simulates Roku's components.
//
//   node roku.cjs FOLDER_OF_BRS_ENGINE FILE.brs… SERVERS PROFILE CREDENTIAL FOLDER CLOCK_OFFSET_MS
//
// The engine is made for a Web Worker. This file gives it what it needs of one: messages, which carry the
// output and the registry, and a synchronous XMLHttpRequest.

const { spawnSync } = require("node:child_process");
const fs = require("node:fs");
const { runInThisContext } = require("node:vm");

const [engine, ...files] = process.argv.slice(2, -5);
const [servers, profile, credential, folder, firstOffset] = process.argv.slice(-5);
const registryFile = `${folder}/registry.json`;

let clockOffset_ms = Number(firstOffset);
globalThis.Date = class extends Date {
  constructor(...time) {
    super(...(time.length ? time : [Date.now()]));
  }

  static now() {
    return super.now() + clockOffset_ms;
  }
};

// Creating this stream makes reads return at once if there is no input.
const input = process.stdin.fd;

/** Returns the next command, or "" after a short time, so that the client can send. */
function readCommand() {
  const buffer = Buffer.alloc(4_096);
  try {
    const length = fs.readSync(input, buffer);
    if (length === 0) process.exit();
    const line = buffer.toString("utf8", 0, length).trim();
    if (line.startsWith("clock ")) clockOffset_ms = Number(line.split(" ")[1]);
    return line;
  } catch (error) {
    if (error.code !== "EAGAIN") throw error;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
    return "";
  }
}

globalThis.XMLHttpRequest = class {
  open(method, url) {
    Object.assign(this, { method, url, headers: [], head: "", status: 0, responseText: "" });
  }

  setRequestHeader(name, value) {
    this.headers.push("--header", `${name}: ${value}`);
  }

  getAllResponseHeaders() {
    return this.head;
  }

  send(body) {
    if (this.url === "kit:command") return Object.assign(this, { status: 200, responseText: readCommand() });
    // The engine ignores the timeout of `Wait` while a request runs. So curl applies that of the client.
    const options = ["--silent", "--include", "--noproxy", "*", "--max-time", "4", ...this.headers];
    if (this.method === "POST") options.push("--data-binary", "@-");
    const curl = spawnSync("curl", [...options, this.url], { input: body ?? "", encoding: "utf8" });
    if (curl.status !== 0) throw new Error(`curl has failed with status ${curl.status}`);
    [, this.status, this.head, this.responseText] = curl.stdout.match(/^\S+ (\d+).*?\r\n(.*?)\r\n\r\n(.*)$/s);
    this.status = Number(this.status);
  }
};

globalThis.postMessage = (message) => {
  if (message.current instanceof Map) {
    fs.writeFileSync(`${registryFile}.new`, JSON.stringify([...message.current]));
    fs.renameSync(`${registryFile}.new`, registryFile);
  } else if (typeof message === "string") {
    const [, kind, text] = message.match(/^(\w+),(.*)$/s) ?? [];
    if (kind === "print") fs.writeSync(1, text);
    if (kind === "error" || kind === "warning") fs.writeSync(2, `${text}\n`);
    if (kind === "end") process.exit(1);
  }
};

// Node.js would print the line of an error, which is the whole engine.
process.on("uncaughtException", (error) => {
  console.error(error.stack);
  process.exit(1);
});

globalThis.self = globalThis;
globalThis.onmessage = null;
runInThisContext(fs.readFileSync(`${engine}/lib/brs.worker.js`, "utf8"), { displayErrors: false });
onmessage({ data: new SharedArrayBuffer(4_096) });
onmessage({
  data: {
    device: {
      assets: Uint8Array.from(fs.readFileSync(`${engine}/assets/common.zip`)).buffer,
      registry: new Map(fs.existsSync(registryFile) ? JSON.parse(fs.readFileSync(registryFile, "utf8")) : []),
    },
    launchTime: Date.now(),
    manifest: new Map(),
    deepLink: new Map(Object.entries({ servers, profile, credential })),
    paths: files.map((_, id) => ({ id, url: `source/${id}.brs`, type: "source" })),
    source: files.map((file) => fs.readFileSync(file, "utf8")),
  },
});
