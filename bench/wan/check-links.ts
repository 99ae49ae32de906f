import { spawn } from "node:child_process";
import { truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { median } from "../median.ts";
import { type Links, roundTripMs, usualMbits } from "./links.ts";
import { nginxUrl, type Peers } from "./peers.ts";

/** What TCP gets from a link: the round trip, and the payload rate in Mbit/s. */
export interface LinkQuality {
  readonly roundTripMs: number;
  readonly payloadMbits: number;
}

/** Share of a full packet that is not IP and TCP headers. */
export const payloadShare = 1448 / 1500;
const slowStartMs = 4000;
const sampleMs = 3000;

/** Measures the path from the first writer to the client. Throws if it is not as configured. */
export async function checkLinks(links: Links, peers: Peers): Promise<LinkQuality> {
  const file = join(peers.rootOf("w0"), "zeros");
  await links.shape();
  await writeFile(file, "");
  const handshakesMs: number[] = [];
  for (let i = 0; i < 7; i++)
    handshakesMs.push(await peers.curl(nginxUrl("w0", "zeros"), "/dev/null", "connect"));
  await truncate(file, (usualMbits * 125 * (slowStartMs + sampleMs)) << 1);
  const quality = { roundTripMs: median(handshakesMs), payloadMbits: await steadyMbits(links) };
  const isNear = (value: number, expected: number): boolean => Math.abs(value / expected - 1) < 0.1;
  if (
    !isNear(quality.roundTripMs, roundTripMs) ||
    !isNear(quality.payloadMbits, usualMbits * payloadShare)
  )
    throw new Error(
      `the links should have ${roundTripMs} ms and ${usualMbits} Mbit/s, but have ${quality.roundTripMs.toFixed(0)} ms and ${quality.payloadMbits.toFixed(1)} Mbit/s; is the machine busy?`,
    );
  return quality;
}

/** Returns the rate of one download after its slow start. */
async function steadyMbits(links: Links): Promise<number> {
  const limitS = String((slowStartMs + sampleMs) / 1000);
  const curl = ["curl", "-q", "-s", "--max-time", limitS, nginxUrl("w0", "zeros")];
  const [program = "", ...args] = links.on("client", curl);
  const { stdout } = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
  const steadyAtMs = performance.now() + slowStartMs;
  let bytes = 0;
  for await (const piece of stdout as AsyncIterable<Buffer>)
    if (performance.now() >= steadyAtMs) bytes += piece.length;
  return bytes / 125 / (performance.now() - steadyAtMs);
}
