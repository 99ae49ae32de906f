import { blockFromWire, leadersOf } from "../../src/core/dag/index.ts";
import { decodePbftMessage, isPbftMessage } from "../../src/core/pipelined-pbft/index.ts";
import { readMessage } from "../adversaries/pbft-adversaries.ts";
import { decodeMessage } from "../consensus/messages.ts";
import type { World } from "../consensus/world.ts";
import type { SimEvent } from "../consensus/world-context.ts";
import type { FrameEvent } from "../kernel/network.ts";

const width = 1600;
const rowPx = 56;
const leftPx = 70;
const topPx = 70;

const colours: Readonly<Record<string, string>> = {
  block: "#3465a4",
  blocks: "#729fcf",
  fetch: "#c4a000",
  range: "#5c3566",
  sync: "#ad7fa8",
  cosignature: "#4e9a06",
  hello: "#888a85",
  nudge: "#e9b96e",
  request: "#babdb6",
  propose: "#3465a4",
  proposal: "#3465a4",
  prepare: "#729fcf",
  commit: "#4e9a06",
  certificate: "#5c3566",
  "view-change": "#ce5c00",
  "round-change": "#ce5c00",
  decision: "#5c3566",
  opening: "#c4a000",
  garbage: "#cc0000",
};

const noteColours: Readonly<Record<SimEvent["kind"], string>> = {
  up: "#4e9a06",
  down: "#cc0000",
  commit: "#204a87",
  trouble: "#ce5c00",
  evidence: "#a40000",
  opinion: "#75507b",
  published: "#4e9a06",
};

interface DrawnFrame extends FrameEvent {
  readonly type: string;
}

/** A block at the time when its author first sends it. */
interface CreatedBlock {
  readonly atMs: number;
  readonly host: string;
  readonly round: number;
  /** Its author is the first leader of the round. */
  readonly isLeader: boolean;
}

const leaderColour = "#f57900";

/** A simpler picture: only some kinds of messages, without their details, and other names for hosts. */
export interface TimelineFilter {
  readonly kinds: readonly string[];
  readonly names: ReadonlyMap<string, string>;
}

/** Records a world and draws it: hosts as lines, time to the right, messages as arrows, faults as colours. */
export class Timeline {
  readonly #frames: DrawnFrame[] = [];
  readonly #blocks = new Map<string, CreatedBlock>();
  readonly notes: SimEvent[] = [];
  readonly #remarks = new Map<string | undefined, { readonly x: number; readonly isUp: boolean }>();
  readonly #window: { readonly fromMs: number; readonly toMs: number };
  #hosts: readonly { readonly id: string; readonly isHonest: boolean }[] = [];

  readonly #filter: TimelineFilter | undefined;

  constructor(window: { readonly fromMs: number; readonly toMs: number }, filter?: TimelineFilter) {
    this.#window = window;
    this.#filter = filter;
  }

  watch(world: World): void {
    this.#hosts = world.hosts.map(({ id, isHonest }) => ({ id, isHonest }));
    world.links.onFrame = (event) => {
      if (event.arrivesMs < this.#window.fromMs || event.sentMs > this.#window.toMs) return;
      const message = decodeMessage(event.frame);
      const type = votingTypeOf(event.frame) ?? (message.ok ? message.value.type : "garbage");
      if (this.#filter === undefined || this.#filter.kinds.includes(type))
        this.#frames.push({ ...event, type });
      if (message.ok && message.value.type === "block")
        this.#recordBlock(world, event, message.value.wire);
    };
    world.onNote = (note) => this.notes.push(note);
  }

  #recordBlock({ writers }: World, { from, sentMs }: FrameEvent, wire: Uint8Array): void {
    const block = blockFromWire(wire);
    if (!block.ok || writers[block.value.ref.author]?.id !== from) return;
    const { round, author, digest } = block.value.ref;
    const [leader] = leadersOf(round, writers.length, 1);
    const key = `${from} ${round} ${digest}`;
    if (!this.#blocks.has(key))
      this.#blocks.set(key, {
        atMs: sentMs,
        host: from,
        round,
        isLeader: leader?.author === author,
      });
  }

  /** Returns a whole SVG document. */
  svg(title: string): string {
    const height = topPx + rowPx * (this.#hosts.length + 1);
    const parts = [
      `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="11">`,
      `<rect width="${width}" height="${height}" fill="white"/>`,
      `<text x="10" y="18" font-size="14">${escapeXml(title)}</text>`,
      ...this.#legend(),
      ...this.#axis(height),
      ...this.#hosts.flatMap((host) => this.#line(host)),
      ...this.#frames.map((frame) => this.#arrow(frame)),
      ...[...this.#blocks.values()].flatMap((block) => this.#square(block)),
      ...this.notes
        .filter(({ atMs }) => this.#isInWindow(atMs))
        .flatMap((note) => this.#mark(note)),
      "</svg>",
    ];
    return `${parts.join("\n")}\n`;
  }

  #isInWindow(atMs: number): boolean {
    return atMs >= this.#window.fromMs && atMs <= this.#window.toMs;
  }

  #x(atMs: number): number {
    const { fromMs, toMs } = this.#window;
    const clampedMs = Math.min(toMs, Math.max(fromMs, atMs));
    return leftPx + ((clampedMs - fromMs) / (toMs - fromMs)) * (width - leftPx - 20);
  }

  #y(host: string): number {
    return topPx + rowPx * (this.#hosts.findIndex(({ id }) => id === host) + 0.5);
  }

  #legend(): string[] {
    const entry = (i: number, mark: string, name: string): string =>
      `<g transform="translate(${10 + i * 110} 32)">${mark}<text x="24">${name}</text></g>`;
    const marks = [
      [`<rect x="6" y="-9" width="8" height="8" fill="${colours["block"]}"/>`, "new block"],
      [`<rect x="6" y="-9" width="8" height="8" fill="${leaderColour}"/>`, "leader\u2019s block"],
      [`<rect x="9" y="-10" width="2" height="9" fill="${noteColours.commit}"/>`, "decision"],
      [`<circle cx="10" cy="-5" r="4" fill="${noteColours.trouble}"/>`, "fault"],
    ] as const;
    const drawn = new Set(this.#filter?.kinds ?? this.#frames.map(({ type }) => type));
    const visible = Object.entries(colours).filter(([name]) => drawn.has(name));
    return [
      ...visible.map(([name, colour], i) =>
        entry(i, `<line x2="18" y1="-4" y2="-4" stroke="${colour}" stroke-width="2"/>`, name),
      ),
      ...marks.map(([mark, name], i) => entry(visible.length + i, mark, name)),
    ];
  }

  /** Draws a block on its author's line, with the round if the author leads it. */
  #square({ atMs, host, round, isLeader }: CreatedBlock): string[] {
    if (!this.#isInWindow(atMs)) return [];
    const [x, y] = [this.#x(atMs), this.#y(host)];
    const fill = isLeader ? leaderColour : colours["block"];
    const title = `<title>${escapeXml(`round ${round} by ${host}, ${(atMs / 1000).toFixed(3)} s`)}</title>`;
    const square = `<rect x="${(x - 4).toFixed(1)}" y="${y - 4}" width="8" height="8" fill="${fill}">${title}</rect>`;
    if (!isLeader) return [square];
    return [square, `<text x="${x.toFixed(1)}" y="${y + 17}" text-anchor="middle">${round}</text>`];
  }

  #axis(height: number): string[] {
    const { fromMs, toMs } = this.#window;
    return Array.from({ length: 11 }, (_, i) => {
      const atMs = fromMs + ((toMs - fromMs) * i) / 10;
      const x = this.#x(atMs).toFixed(1);
      return `<line x1="${x}" x2="${x}" y1="46" y2="${height - 20}" stroke="#eee"/><text x="${x}" y="${height - 6}" text-anchor="middle">${(atMs / 1000).toFixed(2)} s</text>`;
    });
  }

  /** Draws a host: a line while it is up, dashes while it is down, red if it is Byzantine. */
  #line({ id, isHonest }: { readonly id: string; readonly isHonest: boolean }): string[] {
    const y = this.#y(id);
    const colour = isHonest ? "black" : "#cc0000";
    const parts = [
      `<text x="8" y="${y + 4}" fill="${colour}" font-size="13">${escapeXml(this.#filter?.names.get(id) ?? id)}</text>`,
    ];
    let sinceMs = this.#window.fromMs;
    let isUp = false;
    const drawSegment = (untilMs: number): void => {
      const dash = isUp ? "" : ' stroke-dasharray="2 6"';
      parts.push(
        `<line x1="${this.#x(sinceMs).toFixed(1)}" x2="${this.#x(untilMs).toFixed(1)}" y1="${y}" y2="${y}" stroke="${colour}" stroke-width="1.5"${dash}/>`,
      );
      sinceMs = untilMs;
    };
    for (const note of this.notes) {
      if (note.host !== id || (note.kind !== "up" && note.kind !== "down")) continue;
      if (note.atMs > this.#window.fromMs) drawSegment(Math.min(note.atMs, this.#window.toMs));
      isUp = note.kind === "up";
    }
    drawSegment(this.#window.toMs);
    return parts;
  }

  #arrow({ from, to, sentMs, arrivesMs, type }: DrawnFrame): string {
    const colour = colours[type] ?? "#888a85";
    const [x1, y1, x2, y2] = [this.#x(sentMs), this.#y(from), this.#x(arrivesMs), this.#y(to)];
    if (this.#filter !== undefined)
      return `<line x1="${x1.toFixed(0)}" y1="${y1}" x2="${x2.toFixed(0)}" y2="${y2}" stroke="${colour}" stroke-width="0.8" opacity="0.6"/><circle cx="${x2.toFixed(0)}" cy="${y2}" r="1.6" fill="${colour}"/>`;
    return `<line x1="${x1.toFixed(1)}" y1="${y1}" x2="${x2.toFixed(1)}" y2="${y2}" stroke="${colour}" stroke-width="0.8" opacity="0.6"><title>${escapeXml(`${type} ${from} to ${to}, ${(arrivesMs - sentMs).toFixed(1)} ms`)}</title></line><circle cx="${x2.toFixed(1)}" cy="${y2}" r="1.6" fill="${colour}"/>`;
  }

  #mark({ atMs, kind, host, text }: SimEvent): string[] {
    const x = this.#x(atMs).toFixed(1);
    const colour = noteColours[kind];
    const label = `<title>${escapeXml(`${(atMs / 1000).toFixed(3)} s: ${text}`)}</title>`;
    if (kind === "commit")
      return [
        `<rect x="${x}" y="${this.#y(host ?? "") - 9}" width="1.5" height="7" fill="${colour}">${label}</rect>`,
      ];
    const y = (host === undefined ? 58 : this.#y(host) - 14) - this.#shift(host, Number(x));
    return [
      `<g fill="${colour}"><circle cx="${x}" cy="${y}" r="4">${label}</circle><text x="${Number(x) + 6}" y="${y + 4}">${escapeXml(this.#withDisplayNames(text))}</text></g>`,
    ];
  }

  /** Height by which a remark is raised, so that it does not cover the previous one of its host. */
  #shift(host: string | undefined, x: number): number {
    const last = this.#remarks.get(host);
    const isUp = last !== undefined && x - last.x < 170 && !last.isUp;
    this.#remarks.set(host, { x, isUp });
    return isUp ? 12 : 0;
  }

  #withDisplayNames(text: string): string {
    return text.replace(/\bw\d+\b/g, (id) => this.#filter?.names.get(id) ?? id);
  }
}

/** Returns the type of a PBFT or collector message; for a vote, its phase. */
function votingTypeOf(frame: Uint8Array): string | undefined {
  const sequential = readMessage(frame);
  if (sequential !== undefined) return sequential.type;
  const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
  if (!message?.ok) return undefined;
  return message.value.type === "vote" ? message.value.vote.phase : message.value.type;
}

function escapeXml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}
