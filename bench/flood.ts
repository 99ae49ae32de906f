import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { get, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { createTestnet } from "../src/app/host/setup/index.ts";
import { type Digest, limits } from "../src/core/base/index.ts";
import { sha256 } from "../src/core/crypto/index.ts";
import { type HostProcess, Net } from "../test/support/hosts/net.ts";
import { publisherOf } from "../test/support/mirror/publisher.ts";
import type { FlooderData } from "./flooder.ts";
import { median } from "./median.ts";

/** How one client's flood of expensive requests delays the small requests of another client. */
export interface FloodRow {
  readonly flood: string;
  /** Response time of the other client, with a new connection for each request. */
  readonly medianMs: number;
  readonly longestMs: number;
  /** Responses to the flooding client: those with status 200 per second, and all others. */
  readonly servedPerS: number;
  readonly refused: number;
}

interface FloodOptions {
  readonly connections: number;
  readonly heights: number;
  readonly files: number;
  readonly runMs: number;
  /** The `main.js` of the build to measure; `undefined` for this one. */
  readonly program: string | undefined;
}

interface Flood {
  readonly name: string;
  readonly request: string;
  readonly depth?: number;
}

const publishersAtOnce = 20;
/** A small request is given up after this time, and counts with it, milliseconds. */
const timeoutMs = 10_000;

function requestFor(path: string, ...headers: readonly string[]): string {
  return [`GET ${path} HTTP/1.1`, "host: bench", ...headers, "", ""].join("\r\n");
}

function floodsFor(blob: Digest, smallBlobs: readonly Digest[]): readonly Flood[] {
  const signed = requestFor("/files/0", 'accept-signature: sig=();nonce="bench"');
  const possession = requestFor(`/.smalti/v1/possession/${blob}?nonce=${blob}`);
  const heights = "/.smalti/v1/heights?limit=1000";
  const body = JSON.stringify({ digests: smallBlobs.slice(0, limits.bulkDigestsMax) });
  const head = ["content-type: application/json", `content-length: ${body.length}`];
  const bulk = requestFor("/.smalti/v1/blobs", ...head).replace("GET", "POST") + body;
  return [
    { name: "signed responses", request: signed },
    { name: "signed responses, 64 pipelined", request: signed, depth: 64 },
    { name: "possession proofs", request: possession },
    { name: "possession proofs, 64 pipelined", request: possession, depth: 64 },
    { name: "heights", request: requestFor(heights) },
    { name: "heights, 8 pipelined", request: requestFor(heights), depth: 8 },
    { name: "heights, new connections", request: requestFor(heights, "connection: close") },
    { name: "searches in a listing", request: requestFor("/files/?find=99") },
    { name: "many small files", request: bulk },
  ];
}

/** Publishes the files and heights that the floods request. */
async function prepare(net: Net, { files, heights }: FloodOptions): Promise<readonly Flood[]> {
  const publisher = await publisherOf(net);
  const source = join(net.directory, "source");
  await mkdir(source);
  const blob = randomBytes(limits.packedBlobBytesMax);
  await writeFile(join(source, "blob"), blob);
  const contents = Array.from({ length: files }, () => randomBytes(100));
  for (const [i, content] of contents.entries()) await writeFile(join(source, String(i)), content);
  await publisher.publish(source, "files");
  let height = 1;
  const addHeights = async (tree: string): Promise<void> => {
    await mkdir(join(net.directory, tree));
    while (height++ < heights) {
      await writeFile(join(net.directory, tree, "file"), randomBytes(16));
      await publisher.publish(join(net.directory, tree), tree);
    }
  };
  await Promise.all(Array.from({ length: publishersAtOnce }, (_, i) => addHeights(`tree-${i}`)));
  const smallBlobs = contents.map((content) => sha256(content));
  return floodsFor(sha256(blob), smallBlobs);
}

/** Requests a small file in a way that no cache of responses answers, and returns the time that it took. */
async function timeSmallRequest({ http }: HostProcess): Promise<number> {
  const startMs = performance.now();
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const request = get(`${http}/files/1?uncached`, { agent: false, signal });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    await once(response.resume(), "end");
    assert.equal(response.statusCode, 200, "the small file is served");
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return performance.now() - startMs;
}

async function measure(host: HostProcess, flood: Flood, options: FloodOptions): Promise<FloodRow> {
  const { request, depth = 1 } = flood;
  const { connections, runMs } = options;
  const counts = new Int32Array(new SharedArrayBuffer(8));
  const port = Number(new URL(host.http).port);
  const workerData: FlooderData = { port, request, connections, depth, counts };
  const flooder = new Worker(new URL("./flooder.js", import.meta.url), { workerData });
  try {
    await once(flooder, "message");
    const startMs = performance.now();
    const times: number[] = [];
    // On a busy machine, a short run can end before the flood's first response.
    while (performance.now() < startMs + (Atomics.load(counts, 0) > 0 ? runMs : timeoutMs)) {
      await sleep(20);
      times.push(await timeSmallRequest(host));
    }
    const [served = 0, refused = 0] = counts;
    const servedPerS = (1000 * served) / (performance.now() - startMs);
    const longestMs = Math.max(...times);
    return { flood: flood.name, medianMs: median(times), longestMs, servedPerS, refused };
  } finally {
    await flooder.terminate();
  }
}

/** Floods a host of its own test network from 127.0.0.2, and times small requests from 127.0.0.1 meanwhile. */
export async function benchFlood(options: FloodOptions): Promise<readonly FloodRow[]> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-flood-"));
  const testnet = await createTestnet({ directory, writers: 1, readers: 0, logLevel: "silent" });
  const net = new Net(testnet, directory);
  const host = net.host("w0");
  host.program = options.program ?? host.program;
  try {
    await host.start();
    const rows: FloodRow[] = [];
    for (const flood of await prepare(net, options)) {
      rows.push(await measure(host, flood, options));
      // What is left of one flood must not count for the next.
      await host.end("SIGKILL");
      await host.start();
    }
    return rows;
  } finally {
    await net.stop();
  }
}
