// Plays a story on the first screen: a partition, a fallback read, blocked players, and the heal.

import { setText } from "/console/text.js";

const POLL_INTERVAL_MS = 100;
// Position at which the link breaks. Nodes store positions from 3 s.
const PARTITION_AT_MS = 4_500;
// Time for which the viewer then watches on each device.
const WATCH_MS = 7_000;
// Using any of these stops the story. Scrolling and reading do not.
const CONTROLS = "button, [role=button]";

export class Story {
  constructor(stage, button) {
    [this.stage, this.button, this.controller] = [stage, button, null];
    button.addEventListener("click", () => (this.isPlaying ? this.interrupt() : this.start()));
  }

  get isPlaying() {
    return Boolean(this.controller);
  }

  async start() {
    this.controller = new AbortController();
    this.sayOnceHealed = null;
    const { signal } = this.controller;
    const handleClick = ({ target }) => {
      if (target.closest(CONTROLS) && !this.button.contains(target)) this.interrupt();
    };
    document.addEventListener("click", handleClick, { signal, capture: true });
    document.addEventListener("keydown", ({ key }) => key === "Escape" && this.interrupt(), { signal });
    this.showState("Stop the demo");
    try {
      await this.play(signal);
      this.stop();
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  // Ends the story if a node of its regions has stopped, because it would wait for ever.
  update() {
    const [node] = this.stage.stoppedNodes;
    if (node && this.needsNodes) this.interrupt(`The demo has stopped, because ${node.name} is ${node.state}.`);
    if (this.sayOnceHealed && this.stage.isConnected && !this.stage.isIsolated) {
      this.stage.say(this.sayOnceHealed);
      this.sayOnceHealed = null;
    }
  }

  // Stops the story before its end, and heals what it has broken. The players stay as they are.
  interrupt(reason = "The demo has stopped.") {
    const { stage } = this;
    const isBroken = !stage.isConnected || stage.isIsolated;
    this.stop();
    if (isBroken) stage.setLink(true);
    // Otherwise the hint about the healed link would replace the reason at once.
    if (isBroken) this.sayOnceHealed = `${reason} Its partition is healed.`;
    stage.say(isBroken ? `${reason} Its partition is being healed.` : reason);
  }

  stop() {
    this.controller?.abort();
    this.controller = null;
    this.needsNodes = false;
    this.showState("Watch the demo (45 s)");
  }

  showState(text) {
    setText(this.button, text);
    this.button.classList.toggle("playing", this.isPlaying);
  }

  async play(signal) {
    const { stage } = this;
    const { phone, television } = stage;
    for (const { name } of stage.stoppedNodes) {
      stage.say(`Starting ${name} first …`);
      stage.run({ start: { name } }, `start ${name}`);
    }
    await until(() => stage.isReady, signal);
    this.needsNodes = true;
    if (!stage.isConnected || stage.isIsolated) await setLink(stage, true, signal);
    await until(() => !stage.isIsolated, signal);
    stage.reset();
    stage.say(`Watch on the phone. It reports its position to ${phone.city} every second.`);
    await stage.play(phone);
    await until(() => phone.position_ms >= PARTITION_AT_MS, signal);

    stage.say(`The link goes down. The phone keeps playing, but ${television.city} stops getting updates.`);
    await setLink(stage, false, signal);
    await watch(phone, signal);
    await until(() => stage.isPartitionNoticed, signal);
    stage.say(`Resume on the TV. ${television.city} says it may be out of date, so the TV asks ${phone.city} directly.`);
    await stage.play(television);
    await watch(television, signal);

    stage.say(`Now ${television.city} is cut off from the players too.`);
    stage.blockPlayers();
    await until(() => stage.isIsolated, signal);
    await wait(2_500, signal);
    stage.say(`Resume on the phone. It warns you that ${television.city} is unreachable, so you wait.`);
    await stage.play(phone);
    // If the viewer watched on, this would be the latest position.
    phone.pause();
    await wait(6_000, signal);

    stage.say(`The partition heals and the regions converge: ${phone.city} receives the TV's position.`);
    await setLink(stage, true, signal);
    await until(() => stage.answers.isRight && !stage.isPartitionNoticed, signal);
    await wait(3_000, signal);
    stage.say("Resume on the phone. Playmark picks up where the TV left off.");
    await stage.play(phone);
    stage.answers.hold(Infinity);
    await wait(3_500, signal);
    stage.say("Playmark resumed where you stopped. The simpler rules would replay part of the film.");
  }
}

// Plays on for a while, then pauses.
async function watch(player, signal) {
  const stop_ms = Math.max(player.position_ms, Number(player.element.dataset.resumedMs)) + WATCH_MS;
  await until(() => player.position_ms >= stop_ms, signal);
  await player.finishReport();
  signal.throwIfAborted();
}

// Does not wait until the command ends, because it also compares all answers.
async function setLink(stage, isUp, signal) {
  stage.setLink(isUp);
  await until(() => stage.isConnected === isUp, signal);
}

async function until(condition, signal) {
  while (!condition()) await wait(POLL_INTERVAL_MS, signal);
}

async function wait(duration_ms, signal) {
  await new Promise((resolve) => setTimeout(resolve, duration_ms));
  signal.throwIfAborted();
}
