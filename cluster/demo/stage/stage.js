// The first screen of a local cluster: a viewer with a phone and a television in two regions.

import { Answers } from "./answers.js";
import { FallbackArrow } from "./arrow.js";
import { isEngaged } from "./baselines.js";
import { authHeaders } from "/console/live.js";
import { blockNodes } from "./network.js";
import { Player } from "./players.js";
import { Story } from "./story.js";
import { announce, formatPosition, setText } from "/console/text.js";
import { World } from "./world.js";

const CONTENT = "moon-flight";
// Regions of the built-in topologies that are where the map shows the devices.
const CITIES = { us: "Virginia", virginia: "Virginia", eu: "Frankfurt", frankfurt: "Frankfurt" };
const WEST = ["us", "virginia"];
const EAST = ["eu", "frankfurt"];
// Time after a report or a change of the link in which answers can change.
const ACTIVE_MS = 15_000;
// Time after which a report has usually arrived in the other region.
const REPLICATION_MS = 300;
// Time for which the answers to a player that resumes stay visible.
const HOLD_MS = 6_000;
// Share of its length from which the film is over, and starts again. The simpler rules get this for free.
const COMPLETED_SHARE = 0.95;

export class Stage {
  // `run` runs a command of the local cluster. `onProfile` gets the name of each new profile.
  constructor(element, overview, run, onProfile) {
    const find = (id) => element.querySelector(`#${id}`);
    Object.assign(this, { run, onProfile, caption: find("caption"), linkButton: find("link"), active_until_ms: 0 });
    this.world = new World(find("world"));
    this.arrow = new FallbackArrow(find("devices"));
    this.answers = new Answers(find("question"), find("answers"));
    const handlers = {
      onToggle: (player) => (player.isPlaying ? player.pause() : this.play(player)),
      onReports: (player, samples) => this.handleReports(player, samples),
      onResume: (player, position_ms) => this.handleResume(player, position_ms),
    };
    this.phone = new Player(find("west"), "phone", "phone", handlers);
    this.television = new Player(find("east"), "television", "TV", handlers);
    this.linkButton.addEventListener("click", () => this.setLink(!this.isConnected));
    this.playersButton = find("players");
    this.playersButton.addEventListener("click", () => (this.isIsolated ? this.admitPlayers() : this.blockPlayers()));
    this.story = new Story(this, find("story"));
    this.regions = describeRegions(overview.nodes);
    this.places = choosePlaces(this.regions);
    this.reset();
    element.hidden = false;
  }

  update(overview) {
    this.overview = overview;
    const wasConnected = this.isConnected;
    const [west, east] = [this.phone.region, this.television.region];
    this.isConnected = areConnected(overview, west, east) && areConnected(overview, east, west);
    const wasIsolated = this.isIsolated;
    this.isolatedFromPlayers = overview.local_cluster.isolated_from_players;
    this.isIsolated = this.isolatedFromPlayers.includes(east);
    blockNodes(overview.nodes.filter((node) => this.isolatedFromPlayers.includes(node.region)).map((node) => node.url));
    this.world.update(this.places, this.isConnected, this.isolatedFromPlayers);
    this.linkButton.hidden = west === east;
    this.playersButton.hidden = west === east;
    setText(this.playersButton, this.isIsolated ? "Allow players" : "Block players");
    setText(this.linkButton, this.isConnected ? "Partition regions" : "Heal the link");
    if (wasConnected !== this.isConnected) this.handleLinkChange(wasConnected === undefined);
    else if (wasIsolated !== this.isIsolated) this.handlePlayersChange();
    this.story.update();
    this.refresh();
  }

  // The nodes of the two regions on the stage.
  get nodes() {
    return this.overview.nodes.filter((node) => this.places.some(({ region }) => region === node.region));
  }

  get stoppedNodes() {
    return this.nodes.filter(({ state }) => state === "down" || state === "paused");
  }

  get isReady() {
    return this.nodes.every(({ health }) => health?.is_ready);
  }

  // Starts again with a new viewer.
  reset() {
    this.profile = `viewer-${Math.random().toString(36).slice(2, 8)}`;
    this.current = null; // the device on which the viewer has pressed Play last
    this.stop = null; // the device and the position of the viewer's latest report
    this.isPartitionNoticed = false;
    this.arrow.hide();
    this.phone.connect(this.profile, this.places[0], this.regions);
    this.television.connect(this.profile, this.places[1], this.regions);
    this.answers.reset();
    this.onProfile(this.profile);
  }

  // Explains what happens. Outside the story, `hint` also says what to try next.
  say(text) {
    setText(this.caption, text);
    announce(text);
  }

  hint(text) {
    if (!this.story.isPlaying) this.say(text);
  }

  // Plays on one device, and pauses the other.
  async play(player) {
    await this.other(player).finishReport();
    // A second viewing would count only from 90 s, so another viewer takes over.
    if (this.stop?.isOver) this.reset();
    this.answers.hold(0);
    this.hideFallbackRead();
    this.current = player;
    this.expected_ms = this.stop?.position_ms;
    await player.play(CONTENT);
    this.hint(this.describeStart(player));
  }

  describeStart(player) {
    const other = this.other(player);
    if (player.fallbackRead === "moved") return `The ${player.label} asked ${other.city} directly and resumed where you stopped.`;
    if (player.fallbackRead === "failed") return `The ${player.label} warns that a region is unreachable. Pause, then heal the link.`;
    const start_ms = Number(player.element.dataset.resumedMs);
    const start = start_ms ? `resumed at ${formatPosition(start_ms)}` : "started at 0:00";
    return `The ${player.label} ${start}. Now resume on the ${other.label}.`;
  }

  hideFallbackRead() {
    this.phone.hideNotice();
    this.television.hideNotice();
    this.arrow.hide();
  }

  // Isolates the region of the television from all others, or heals all partitions.
  async setLink(isUp) {
    this.answers.hold(0);
    if (isUp) return this.run({ heal: {} }, "heal");
    const others = this.regions.filter(({ region }) => region !== this.television.region);
    return Promise.all(others.map(({ region }) => this.partitionFromTelevisionRegion(region)));
  }

  blockPlayers() {
    return this.partitionFromTelevisionRegion("players");
  }

  admitPlayers() {
    const { region } = this.television;
    return this.run({ heal: { from: region, to: "players" } }, `heal ${region} players`);
  }

  partitionFromTelevisionRegion(to) {
    const { region } = this.television;
    return this.run({ partition: { from: region, to, one_way: false } }, `partition ${region} ${to}`);
  }

  other(player) {
    return player === this.phone ? this.television : this.phone;
  }

  handleReports(player, reported) {
    const isOver = (sample) => sample.position_ms >= COMPLETED_SHARE * player.video.duration * 1_000;
    const samples = reported.map((sample) => (isOver(sample) ? { ...sample, position_ms: 0, isOver: true } : sample));
    this.answers.accept(player.region, player.name, samples);
    // A late report of a closed film, or a second of it, is not where the viewer stopped.
    const isWatched = (sample) => sample.session === player.session?.id && isEngaged(sample);
    const report = player === this.current && samples.findLast(isWatched);
    if (report) this.stop = { player, ...report };
    if (report?.event === "ended") this.hint("The film is over, so it would start again at 0:00.");
    this.world.showReport(player === this.phone);
    this.keepActive();
    setTimeout(() => this.refresh(), REPLICATION_MS);
  }

  handleResume(player, position_ms) {
    const [west, east] = this.world.regions;
    this.arrow.show(player.fallbackRead, player.element, player === this.phone ? east : west);
    if (this.expected_ms === undefined) return;
    const network = { isConnected: this.isConnected, hasWarning: player.fallbackRead === "failed" };
    const question = `Where the ${player.label} resumed, compared with two simpler rules:`;
    const regions = this.askedRegions(player, this.isPartitionNoticed || Boolean(player.fallbackRead));
    this.answers.show(question, regions, position_ms, this.expected_ms, network);
    this.answers.hold(HOLD_MS);
  }

  handleLinkChange(isFirst) {
    this.keepActive();
    if (isFirst) return;
    this.hideFallbackRead();
    this.hint(this.isConnected
      ? "The regions are catching up. Now press Play on the phone: its last heartbeat arrives late."
      : "The regions cannot reach each other. Watch for ten seconds, then resume on the other device.");
  }

  handlePlayersChange() {
    this.keepActive();
    this.answers.hold(0);
    this.hideFallbackRead();
    const { city } = this.television;
    this.hint(this.isIsolated ? `No player can reach ${city}. Now resume on the phone.` : `Players can reach ${city} again.`);
  }

  keepActive() {
    this.active_until_ms = Date.now() + ACTIVE_MS;
  }

  replicate() {
    if (this.isConnected) this.answers.replicate(this.phone.region, this.television.region);
  }

  // Shows where the other device would resume now.
  async refresh() {
    this.replicate();
    const { stop, profile } = this;
    // During a partition, answers also change without a report: nodes notice it after some seconds.
    // They also report it for a while after it has healed.
    if (!stop || (this.isConnected && !this.isPartitionNoticed && Date.now() > this.active_until_ms)) return;
    const next = this.other(stop.player);
    const first = await this.read(next.region);
    if (!first) return;
    const { position_ms, hasWarning } = await this.predictFallbackRead(first);
    if (stop.player !== this.stop?.player || profile !== this.profile) return;
    this.isPartitionNoticed = Boolean(first.unreachable);
    // She has only glanced at an old position, so her place is still the one from before.
    const isGlance = (each) => each.session === stop.session && each.position_ms === stop.position_ms;
    if (stop.deliberate === false && first.alternatives.some(isGlance)) stop.position_ms = position_ms;
    this.replicate();
    let question = `Where the ${next.label} would resume now, compared with two simpler rules:`;
    if (this.isPartitionNoticed && !hasWarning) question = `Where the ${next.label} would resume now. All three make a fallback read:`;
    const network = { isConnected: this.isConnected, hasWarning, isOver: this.stop.isOver };
    this.answers.show(question, this.askedRegions(next, this.isPartitionNoticed), position_ms, this.stop.position_ms, network);
    // The answers for a paused film are final, unless there is another report.
    const isFinal = !stop.player.isPlaying && !this.isPartitionNoticed && !this.answers.isHeld && this.answers.isRight;
    if (isFinal) this.active_until_ms = 0;
  }

  // The player's own region, and the other one if a fallback read reaches it.
  askedRegions(player, makesFallbackRead) {
    const { region } = this.other(player);
    return makesFallbackRead && !this.isolatedFromPlayers.includes(region) ? [player.region, region] : [player.region];
  }

  // Where a player would be after the answer `first` and its fallback read. It only reads, and opens no
  // session.
  async predictFallbackRead(first) {
    const ask = ({ region }) => (this.isolatedFromPlayers.includes(region) ? null : this.read(region));
    const answers = await Promise.all((first.unreachable ?? []).map(ask));
    let latest = first;
    for (const answer of answers) {
      if (answer && answer.version > latest.version) latest = answer;
    }
    return { position_ms: latest.resume_position_ms, hasWarning: answers.includes(null) };
  }

  // The resume point in a region, or `null` if no node responds.
  async read(region) {
    // On a busy machine, a node that still serves may have missed the overview.
    const node = this.overview.nodes.find((each) => each.region === region && ["up", "unknown"].includes(each.state));
    if (!node) return null;
    const url = `${node.url}/v1/profiles/${this.profile}/resume-points/${CONTENT}`;
    const response = await fetch(url, { headers: authHeaders() }).catch(() => null);
    return response?.ok ? response.json() : null;
  }
}

// All regions, with their names on the map and their nodes.
function describeRegions(nodes) {
  const regions = [...new Set(nodes.map((node) => node.region))];
  return regions.map((region) => {
    const urls = nodes.filter((node) => node.region === region).map((node) => node.url);
    return { region, city: CITIES[region] ?? region, urls };
  });
}

// The regions of the phone and the television.
function choosePlaces(regions) {
  const east = regions.find(({ region }) => EAST.includes(region)) ?? regions[0];
  const others = regions.filter((place) => place !== east);
  const west = others.find(({ region }) => WEST.includes(region)) ?? others[0] ?? east;
  return [west, east];
}

// Whether data can travel from one region to the other, directly or through others.
function areConnected({ conditions }, from, to) {
  const reached = new Set([from]);
  for (const region of reached) {
    for (const link of conditions) if (link.from === region && !link.partitioned) reached.add(link.to);
  }
  return reached.has(to);
}
