import { type Author, defined } from "../../src/core/base/index.ts";
import type { EpochConfiguration } from "../../src/core/committee/index.ts";
import type { AcceptedBatch, messagesOf } from "../../src/core/consensus/index.ts";
import { type DueRecord, messageKinds } from "../../src/core/mirror/index.ts";
import { EpochWorld } from "../epochs/epoch-world.ts";
import type { EpochNode } from "../epochs/epoch-world-context.ts";

const width = 1200;
const leftPx = 90;
const topPx = 96;
const rowPx = 64;
const colours = { before: "#3465a4", after: "#4e9a06", follows: "#babdb6", mark: "#ce5c00" };

/** Kind of an ordered message about epochs → its label. */
const labels: ReadonlyMap<number, string> = new Map([
  [messageKinds.ready, "ready"],
  [messageKinds.freshKeys, "new keys"],
  [messageKinds.erased, "erased"],
  [messageKinds.transferred, "has snapshot"],
]);

interface Mark {
  readonly atMs: number;
  readonly lane: string;
  readonly text: string;
}

/** A world that records what the picture shows. */
class RecordingWorld extends EpochWorld {
  readonly marks: Mark[] = [];
  /** Times at which a first host accepted new application messages. */
  readonly messages: number[] = [];
  /** When each host became a writer of an epoch. */
  readonly memberships: { readonly atMs: number; readonly host: string; readonly epoch: number }[] =
    [];
  readonly #seen = new Set<string>();

  mark(lane: string, text: string): void {
    if (this.#seen.has(`${lane} ${text}`)) return;
    this.#seen.add(`${lane} ${text}`);
    this.marks.push({ atMs: this.scheduler.nowMs, lane, text });
  }

  override startWriter(node: EpochNode): void {
    super.startWriter(node);
    const isKnown = this.memberships.some(
      ({ host, epoch }) => host === node.name && epoch === node.epoch,
    );
    if (!isKnown)
      this.memberships.push({ atMs: this.scheduler.nowMs, host: node.name, epoch: node.epoch });
  }

  override executed(host: EpochNode, batch: AcceptedBatch): void {
    const before = this.executedTexts;
    super.executed(host, batch);
    if (this.executedTexts > before) this.messages.push(this.scheduler.nowMs);
    for (const { author, segments } of batch.payloads)
      for (const segment of segments) this.#onSegment(host, author, segment);
  }

  #onSegment(
    { network }: EpochNode,
    author: Author,
    segment: Parameters<typeof messagesOf>[0],
  ): void {
    const text = labels.get(segment.kind);
    const name = defined(network.writers[author], "a writer").name;
    if (text === undefined) return;
    this.mark(segment.kind === messageKinds.ready ? "h4" : name, text);
  }

  override ended(host: EpochNode, next: EpochConfiguration): void {
    super.ended(host, next);
    this.mark("order", "last commit");
  }

  override certified(host: EpochNode, due: DueRecord, note: string): void {
    super.certified(host, due, note);
    if (host.epoch === 1) this.mark("order", "first checkpoint of epoch 1");
    else if (host.writer?.state.membership.next !== undefined)
      this.mark("order", "closing checkpoint");
  }
}

/** Replaces a writer while messages flow, and draws the change between the two epochs. */
export async function drawEpoch(seed = 3): Promise<string> {
  const world = new RecordingWorld(seed);
  await world.boot();
  const load = (): void => {
    world.send();
    world.scheduler.after(25, load);
  };
  load();
  const joiner = world.host("h4");
  void joiner.boot();
  await world.run(600);
  const nodeKey = world.host("h0").member.nodeKey;
  const fromMs = world.scheduler.nowMs;
  world.mark("order", "replace h0 by h4");
  world.change({ kind: "replace", nodeKey, join: world.joinRequestFor(joiner) });
  while (world.newest.machine?.state.membership.ready.size === 0) await world.run(20);
  await world.run(250);
  world.mark("order", "end the epoch");
  world.change({ kind: "end-epoch" });
  while (world.newest.epoch < 1) await world.run(20);
  await world.run(900);
  if (world.failed.length > 0) throw new Error(world.failed[0]);
  return render(world, { fromMs: fromMs - 60, toMs: world.scheduler.nowMs });
}

interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

function render(world: RecordingWorld, span: Span): string {
  const lanes = ["order", "h0", "h1", "h2", "h3", "h4"];
  const height = topPx + rowPx * lanes.length;
  const x = (atMs: number): number =>
    leftPx + ((atMs - span.fromMs) / (span.toMs - span.fromMs)) * (width - leftPx - 30);
  const y = (lane: string): number => topPx + rowPx * lanes.indexOf(lane);
  const legend = [
    ["writer in epoch 0", colours.before],
    ["writer in epoch 1", colours.after],
    ["follows", colours.follows],
  ].map(
    ([name, colour], i) =>
      `<g transform="translate(${leftPx + i * 150} 40)"><line x2="24" stroke="${colour}" stroke-width="6"/><text x="30" y="4">${name}</text></g>`,
  );
  const parts = [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${width}" height="${height}" fill="white"/>`,
    `<text x="10" y="20" font-size="15">Epoch change: h4 replaces h0 while messages are ordered (grey ticks)</text>`,
    ...legend,
    ...world.messages
      .filter((atMs) => atMs >= span.fromMs)
      .map((atMs) => line([x(atMs), y("order") - 6], [x(atMs), y("order") + 6], "#babdb6", 1)),
    ...lanes.flatMap((lane) => drawLane(world, lane, { span, x, y: y(lane) })),
    ...lanes.flatMap((lane) => drawMarks(world, lane, { span, x, y: y(lane) })),
    "</svg>",
  ];
  return `${parts.join("\n")}\n`;
}

interface LaneLayout {
  readonly span: Span;
  readonly x: (atMs: number) => number;
  readonly y: number;
}

type Point = readonly [number, number];

function line([x1, y1]: Point, [x2, y2]: Point, colour: string, thickness: number): string {
  return `<line x1="${x1.toFixed(1)}" y1="${y1}" x2="${x2.toFixed(1)}" y2="${y2}" stroke="${colour}" stroke-width="${thickness}"/>`;
}

function drawLane(world: RecordingWorld, lane: string, { span, x, y }: LaneLayout): string[] {
  const label = `<text x="8" y="${y + 4}" font-size="14">${lane === "order" ? "consensus" : lane}</text>`;
  const baseline = line(
    [x(span.fromMs), y],
    [x(span.toMs), y],
    colours.follows,
    lane === "order" ? 1 : 3,
  );
  const memberships = world.memberships.filter(({ host }) => host === lane);
  const drawn = memberships.map(({ atMs, epoch }) => {
    const until = epoch === 0 ? leaveTimeMs(world, lane) : span.toMs;
    const colour = epoch === 0 ? colours.before : colours.after;
    return line([x(Math.max(atMs, span.fromMs)), y], [x(until), y], colour, 6);
  });
  return [label, baseline, ...drawn];
}

/** Returns when a writer of the first epoch left it. */
function leaveTimeMs(world: RecordingWorld, lane: string): number {
  const next = world.memberships.find(({ host, epoch }) => host === lane && epoch === 1);
  const closed = world.marks.find(({ text }) => text === "closing checkpoint");
  return next?.atMs ?? closed?.atMs ?? world.scheduler.nowMs;
}

/** Draws the marks of a lane. Labels that would overlap are spread over three rows. */
function drawMarks(world: RecordingWorld, lane: string, { x, y }: LaneLayout): string[] {
  let last = Number.NEGATIVE_INFINITY;
  let row = 0;
  return world.marks
    .filter((mark) => mark.lane === lane)
    .map(({ atMs, text }) => {
      const markX = x(atMs);
      row = markX - last < 7 * text.length + 30 ? (row + 1) % 3 : 0;
      last = markX;
      const label = `<text x="${(markX + 6).toFixed(1)}" y="${y - 12 - 13 * row}">${text}</text>`;
      return `<g fill="${colours.mark}"><circle cx="${markX.toFixed(1)}" cy="${y}" r="4.5"/>${label}</g>`;
    });
}
