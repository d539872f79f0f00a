// Streams the cluster overview, which arrives every second.

const RETRY_DELAYS_MS = [500, 1_000, 2_000, 5_000];
// Timeout between overviews. A suspended server sends nothing, but keeps the connection open.
const IDLE_TIMEOUT_MS = 5_000;

const RECONNECT = new Error("the credential has changed");

let credential = "";
let retryNow = null;
let connection = null; // aborts the current stream

// Sets the credential of all further requests.
export function setCredential(text) {
  credential = text.trim();
  // The open stream has proved only the previous credential.
  connection?.abort(RECONNECT);
  retryNow?.();
}

export function hasCredential() {
  return Boolean(credential);
}

export function authHeaders() {
  return credential ? { authorization: `Bearer ${credential}` } : {};
}

// Calls `onOverview` with each overview, and `onError` if the connection fails. If the server
// refuses, the error has its `status`. An EventSource cannot send a credential, so this uses `fetch`.
export async function followOverview(onOverview, onError) {
  for (let failures = 0; ; ) {
    try {
      await readEvents((overview) => { failures = 0; onOverview(overview); });
      onError(new Error("the server closed the connection"));
    } catch (error) {
      if (connection.signal.reason === RECONNECT) continue;
      onError(error);
    }
    const delay_ms = RETRY_DELAYS_MS[Math.min(failures, RETRY_DELAYS_MS.length - 1)];
    await new Promise((resolve) => {
      retryNow = resolve;
      setTimeout(resolve, delay_ms);
    });
    failures += 1;
  }
}

async function readEvents(onEvent) {
  const timeout = new AbortController();
  connection = timeout;
  // A browser refuses to send such a header, which would look like a network error.
  const [stray] = credential.match(/[^ -~]/u) ?? [];
  if (stray) throw Object.assign(new Error(`it contains ${stray}, which no key or token has`), { status: 401 });
  let timer;
  const restartTimer = () => {
    clearTimeout(timer);
    timer = setTimeout(() => timeout.abort(new Error("the server is not responding")), IDLE_TIMEOUT_MS);
  };
  restartTimer();
  try {
    const { signal } = timeout;
    const response = await fetch("/v1/admin/overview/events", { headers: authHeaders(), signal });
    if (!response.ok) throw Object.assign(new Error(await errorText(response)), { status: response.status });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let buffer = ""; ; ) {
      const { done, value } = await reader.read();
      if (done) return;
      restartTimer();
      const events = (buffer + value).split("\n\n");
      buffer = events.pop();
      for (const event of events) {
        const lines = event.split("\n").filter((line) => line.startsWith("data:"));
        const data = lines.map((line) => line.slice(5)).join("\n");
        if (data) onEvent(JSON.parse(data));
      }
    }
  } finally {
    clearTimeout(timer);
  }
}

async function errorText(response) {
  const problem = await response.json().catch(() => null);
  return problem?.detail ?? problem?.title ?? `status ${response.status}`;
}
