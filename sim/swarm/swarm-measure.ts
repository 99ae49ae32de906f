import { Swarm } from "./swarm.ts";
import type { SwarmHost } from "./swarm-host.ts";

const roundMs = 5000;
const updates = 10;
const width = 640;
const height = 400;
const margin = { left: 70, right: 150, top: 30, bottom: 50 };

/** Cost of one update for a host, and the time until all readers have it. */
export interface SwarmRow {
  readonly readers: number;
  /** A fifth of the messages are lost, and a tenth of the readers lie or serve nothing. */
  readonly isHostile: boolean;
  /** Time until the last honest reader has it, milliseconds: the slowest of ten updates. */
  readonly lastMs: number;
  readonly rounds: number;
  /** Sent per update by the busiest writer and by an average reader. Updates are five seconds apart. */
  readonly writerMessages: number;
  readonly writerBytes: number;
  readonly readerMessages: number;
  readonly readerBytes: number;
}

/** Measures ten updates among `readers` readers. */
export async function measureSwarm({
  readers,
  isHostile,
}: Pick<SwarmRow, "readers" | "isHostile">): Promise<SwarmRow> {
  const faults = { loss: 0.2, kinds: { mute: 0.03, boaster: 0.03, idle: 0.04 } };
  const swarm = new Swarm({ seed: 1, readers, ...(isHostile ? faults : {}) });
  swarm.start(30_000);
  await swarm.run(90_000);
  for (let i = 0; i < 3; i++) {
    swarm.publish();
    await swarm.run(roundMs);
  }
  await swarm.run(60_000);
  const before = new Map(swarm.hosts.map((host) => [host, { ...host.sent }]));
  const startMs = swarm.nowMs;
  let [lastMs, rounds] = [0, 0];
  for (let i = 0; i < updates; i++) {
    const [commit, atMs] = [swarm.publish(), swarm.nowMs];
    let roundsTaken = 0;
    do {
      await swarm.run(roundMs);
      roundsTaken++;
    } while (swarm.spread(commit).missing > 0 && roundsTaken < 100);
    lastMs = Math.max(lastMs, swarm.spread(commit).lastMs - atMs);
    rounds = Math.max(rounds, roundsTaken);
  }
  // Scales the totals to one round per update: a slow update must not count more background traffic.
  const share = (updates * roundMs) / (swarm.nowMs - startMs) / updates;
  const sent = (host: SwarmHost, counter: "messages" | "bytes"): number =>
    (host.sent[counter] - (before.get(host)?.[counter] ?? 0)) * share;
  const writers = swarm.hosts.filter(({ kind }) => kind === "writer");
  const peak = (counter: "messages" | "bytes"): number =>
    Math.max(...writers.map((host) => sent(host, counter)));
  const average = (counter: "messages" | "bytes"): number =>
    swarm.honest.reduce((sum, host) => sum + sent(host, counter), 0) / swarm.honest.length;
  return {
    readers,
    isHostile,
    lastMs: Math.round(lastMs),
    rounds,
    writerMessages: peak("messages"),
    writerBytes: peak("bytes"),
    readerMessages: average("messages"),
    readerBytes: average("bytes"),
  };
}

/** Draws messages per update over the number of readers, both axes logarithmic. */
export function drawSwarm(rows: readonly SwarmRow[]): string {
  const counts = rows.map(({ readers }) => Math.log10(readers));
  const [low, high] = [Math.min(...counts), Math.max(...counts)];
  const x = (readers: number): number =>
    margin.left +
    ((Math.log10(readers) - low) / Math.max(1, high - low)) * (width - margin.left - margin.right);
  const y = (messages: number): number =>
    height - margin.bottom - (Math.log10(messages) / 3) * (height - margin.top - margin.bottom);
  const lines = [
    {
      name: "a writer",
      colour: "#3465a4",
      value: ({ writerMessages: n }: SwarmRow) => n,
      isHostile: false,
    },
    {
      name: "a reader",
      colour: "#4e9a06",
      value: ({ readerMessages: n }: SwarmRow) => n,
      isHostile: false,
    },
    {
      name: "a writer, under faults",
      colour: "#ce5c00",
      value: ({ writerMessages: n }: SwarmRow) => n,
      isHostile: true,
    },
    {
      name: "if all polled the writers",
      colour: "#a40000",
      value: ({ readers }: SwarmRow) => readers / 4,
      isHostile: false,
    },
  ];
  const drawn = lines.map(({ name, colour, value, isHostile }) => {
    const points = rows
      .filter((row) => row.isHostile === isHostile)
      .map((row) => [x(row.readers), y(value(row))] as const);
    const visible = points.filter(([, pointY]) => pointY >= margin.top);
    const [endX = 0, endY = 0] = visible.at(-1) ?? [];
    const path = visible
      .map((point) => point.map((coordinate) => coordinate.toFixed(1)).join(","))
      .join(" ");
    return `<polyline points="${path}" fill="none" stroke="${colour}" stroke-width="2"/><text x="${(endX + 8).toFixed(1)}" y="${(endY + 4).toFixed(1)}" fill="${colour}">${name}</text>`;
  });
  const ticks = [...new Set(rows.map(({ readers }) => readers))].map(
    (n) =>
      `<text x="${x(n).toFixed(1)}" y="${height - margin.bottom + 20}" text-bootstrapPeer="middle">${n}</text>`,
  );
  const levels = [1, 10, 100, 1000].map(
    (n) =>
      `<line x1="${margin.left}" x2="${width - margin.right}" y1="${y(n).toFixed(1)}" y2="${y(n).toFixed(1)}" stroke="#d3d7cf"/><text x="${margin.left - 8}" y="${(y(n) + 4).toFixed(1)}" text-bootstrapPeer="end">${n}</text>`,
  );
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="#fff"/><text x="${margin.left}" y="18">messages that a host sends for one update</text>${levels.join("")}${ticks.join("")}<text x="${width - margin.right}" y="${height - 10}" text-bootstrapPeer="end">readers</text>${drawn.join("")}</svg>\n`;
}
