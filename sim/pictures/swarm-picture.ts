import { Swarm } from "../swarm/swarm.ts";

const readers = 64;
const rowPx = 9;
const [left, top, width] = [60, 40, 820] as const;

/**
 * Draws how one update reaches 64 readers: a line for each host from the moment it has the update, and the path that
 * the update took.
 */
export async function drawSpread(): Promise<string> {
  const swarm = new Swarm({ seed: 4, readers });
  swarm.start(10_000);
  await swarm.run(60_000);
  for (let i = 0; i < 2; i++) {
    swarm.publish();
    await swarm.run(10_000);
  }
  const [startMs, commit] = [swarm.nowMs, swarm.publish()];
  await swarm.run(5000);
  const deliveries = swarm.deliveries.filter((delivery) => delivery.commit === commit);
  const receivedMs = (host: (typeof swarm.hosts)[number]): number =>
    host.receivedMs.get(commit) ?? 0;
  const hosts = swarm.hosts.toSorted((a, b) => receivedMs(a) - receivedMs(b));
  const lastMs = Math.max(...hosts.map(receivedMs)) - startMs;
  const x = (ms: number): string =>
    (left + ((ms - startMs) / lastMs) * (width - left - 20)).toFixed(1);
  const y = (host: (typeof hosts)[number]): number => top + rowPx * hosts.indexOf(host);
  const rows = hosts.map((host) => {
    const colour = host.kind === "writer" ? "#3465a4" : "#4e9a06";
    const line = `<line x1="${x(receivedMs(host))}" x2="${width - 20}" y1="${y(host)}" y2="${y(host)}" stroke="${colour}" stroke-opacity="0.35"/>`;
    return `${line}<circle cx="${x(receivedMs(host))}" cy="${y(host)}" r="2.5" fill="${colour}"/>`;
  });
  const lines = deliveries.map(
    ({ from, to, sentMs, atMs }) =>
      `<line x1="${x(sentMs)}" y1="${y(from)}" x2="${x(atMs)}" y2="${y(to)}" stroke="#555753" stroke-width="0.8"/>`,
  );
  const height = top + rowPx * hosts.length + 30;
  const step = 100;
  const ticks = Array.from({ length: Math.floor(lastMs / step) + 1 }, (_, i) => {
    const tickX = x(startMs + i * step);
    return `<line x1="${tickX}" x2="${tickX}" y1="${top - 8}" y2="${height - 30}" stroke="#eeeeec"/><text x="${tickX}" y="${height - 14}" text-anchor="middle">${i * step}</text>`;
  });
  const title =
    "propagation of one commit from 4 writers (blue) to 64 readers (green), milliseconds";
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="11"><rect width="100%" height="100%" fill="#fff"/><text x="${left}" y="18">${title}</text>${ticks.join("")}${lines.join("")}${rows.join("")}</svg>\n`;
}
