// Runs commands of the local cluster, and shows their output.

const LOG_LINES_MAX = 200;

export class Commands {
  // `log` is the element for the output.
  constructor(log) {
    this.log = log;
  }

  // Returns the first line of output, which is the result.
  async run(command, commandLine) {
    const output = [];
    const onOutput = (text) => { output.push(text); this.append(text); };
    this.append(`> ${commandLine}`);
    try {
      await runCommand(command, onOutput);
    } catch (error) {
      onOutput(`the local cluster is not responding: ${error.message}`);
    }
    return output[0];
  }

  append(text) {
    const { log } = this;
    log.hidden = false;
    const lines = log.textContent.split("\n").filter(Boolean);
    lines.push(...text.split("\n"));
    log.textContent = lines.slice(-LOG_LINES_MAX).join("\n");
    log.scrollTop = log.scrollHeight;
  }
}

// Runs a command of the local cluster. Calls `onOutput` with each line of output.
async function runCommand(command, onOutput) {
  const response = await fetch("/local-cluster/commands", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(command),
  });
  if (!response.ok) return onOutput(`rejected: ${(await response.text()).trim() || response.status}`);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let buffer = ""; ; ) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (buffer + value).split("\n");
    buffer = lines.pop();
    for (const line of lines.filter(Boolean)) {
      const message = JSON.parse(line);
      if (message.output !== undefined) onOutput(message.output);
      if (message.outcome === "failed") onOutput("the command failed");
    }
  }
}
