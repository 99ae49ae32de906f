import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { appendMessages, tailMessages } from "../src/app/client/broadcast/index.ts";
import { fetchHops } from "../src/app/client/verify/index.ts";
import { encode } from "../src/core/codec/index.ts";
import { sha256Text } from "../src/core/crypto/index.ts";
import { openStateStore } from "../src/io/storage/index.ts";
import { joinerOf } from "../test/support/hosts/joiner.ts";
import { type HostProcess, type Net, startNet, until } from "../test/support/hosts/net.ts";
import { startTuned } from "../test/support/hosts/repute.ts";
import { hopChain } from "../test/support/mirror/hop-chain.ts";

/** Effect of an epoch's end on clients that send messages meanwhile. */
export interface BoundaryRow {
  readonly task: string;
  readonly messages: number;
  readonly lost: number;
  readonly repeated: number;
  /** Longest time without an acknowledgement, before and across the end, milliseconds. */
  readonly usualPauseMs: number;
  readonly pauseMs: number;
  readonly workHash: string;
}

/** Time to catch up with the others. */
export interface ArrivalRow {
  readonly task: string;
  readonly entries: number;
  readonly seconds: number;
  readonly workHash: string;
}

const clients = 8;

/** Clients that append batches of distinct messages through all writers in turn. */
class Appenders {
  readonly acknowledged: number[] = [];
  #next = 0;
  #lastMs = performance.now();
  #pauseMs = 0;
  #isOver = false;
  readonly #writers: () => readonly HostProcess[];
  readonly #batch: number;
  #done: Promise<unknown> = Promise.resolve();

  constructor(writers: () => readonly HostProcess[], batch: number) {
    this.#writers = writers;
    this.#batch = batch;
  }

  start(): void {
    this.#done = Promise.all(Array.from({ length: clients }, (_, i) => this.#run(i)));
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#done;
  }

  /** Returns the longest time without an acknowledgement since the last call, milliseconds. */
  takePause(): number {
    const pauseMs = Math.max(this.#pauseMs, performance.now() - this.#lastMs);
    this.#pauseMs = 0;
    return pauseMs;
  }

  async #run(client: number): Promise<void> {
    for (let turn = client; !this.#isOver; turn++) {
      const writers = this.#writers();
      const writer = writers[turn % writers.length];
      const first = this.#next;
      this.#next += this.#batch;
      const texts = Array.from({ length: this.#batch }, (_, i) => Buffer.from(String(first + i)));
      const isTaken = await appendMessages(writer?.http ?? "", texts).then(
        () => true,
        () => sleep(5, false),
      );
      if (!isTaken) continue;
      this.acknowledged.push(first);
      const nowMs = performance.now();
      this.#pauseMs = Math.max(this.#pauseMs, nowMs - this.#lastMs);
      this.#lastMs = nowMs;
    }
  }

  /** Reads the whole order back, and counts how often each acknowledged message is there. */
  async check(host: HostProcess): Promise<Omit<BoundaryRow, "task" | "usualPauseMs" | "pauseMs">> {
    const count = (await host.status()).messages;
    const times = new Uint8Array(this.#next);
    const work = createHash("sha256");
    const stop = new AbortController();
    for await (const { index, bytes } of tailMessages(host.http, 0, stop.signal)) {
      const text = Buffer.from(bytes).toString();
      const number = Number(text);
      times[number] = (times[number] ?? 0) + 1;
      work.update(text);
      if (index + 1 >= count) break;
    }
    stop.abort();
    const acknowledged = this.acknowledged.flatMap((first) =>
      Array.from({ length: this.#batch }, (_, i) => first + i),
    );
    return {
      messages: acknowledged.length,
      lost: acknowledged.filter((number) => times[number] === 0).length,
      repeated: times.filter((one) => one > 1).length,
      workHash: work.digest("hex").slice(0, 16),
    };
  }
}

const isIn = async (host: HostProcess, epoch: number): Promise<boolean> => {
  const status = await host.tryStatus();
  return status?.epoch === epoch && status.isSigning === true;
};

async function allIn(hosts: readonly HostProcess[], epoch: number): Promise<void> {
  const are = async (): Promise<boolean> =>
    (await Promise.all(hosts.map((host) => isIn(host, epoch)))).every(Boolean);
  await until(are, 60_000, `all order in epoch ${epoch}`);
}

interface LoadSize {
  readonly batch: number;
  readonly loadMs: number;
}

/** Measures two ends of an epoch under load: one with new keys, and one at which a writer is replaced. */
export async function benchBoundaries(size: LoadSize): Promise<readonly BoundaryRow[]> {
  return [await boundary("new keys", size), await boundary("a writer is replaced", size)];
}

async function boundary(
  task: "new keys" | "a writer is replaced",
  { batch, loadMs }: LoadSize,
): Promise<BoundaryRow> {
  const net = await startNet({ writers: 4, readers: 0, logLevel: "silent" });
  const admin = ["--sign-with", net.testnet.administratorKey];
  let joined: HostProcess | undefined;
  let members = net.writers;
  try {
    const appenders = new Appenders(() => members, batch);
    appenders.start();
    if (task === "a writer is replaced") {
      const { host, request } = await joinerOf(net, "w4", { from: net.host("w1").http });
      joined = host;
      await host.start();
      await net.must("member", "replace", "w0", request, ...admin);
      const isReady = async (): Promise<boolean> =>
        /is ready/.test(await net.must("member", "plan"));
      await until(isReady, 60_000, "it is ready");
    }
    await sleep(loadMs);
    appenders.takePause();
    await sleep(loadMs);
    const usualPauseMs = appenders.takePause();
    await net.must("epoch", "end", ...admin);
    const next = joined === undefined ? net.writers : [...net.writers.slice(1), joined];
    await allIn(next, 1);
    members = next;
    await sleep(loadMs);
    const pauseMs = appenders.takePause();
    await appenders.stop();
    const last = members.at(-1);
    assert.ok(last !== undefined);
    return { task, usualPauseMs, pauseMs, ...(await appenders.check(last)) };
  } finally {
    await joined?.end("SIGKILL");
    await net.stop();
  }
}

/** Measures a client that knows only the genesis and catches up with `epochs` epochs. */
async function catchUp(epochs: number): Promise<ArrivalRow> {
  const { trust, hops } = hopChain(epochs);
  const server = createServer((request, response) => {
    const from = Number(new URL(request.url ?? "/", "http://x").searchParams.get("from"));
    response.end(Buffer.from(encode(hops.slice(from, from + 256).map((hop) => Buffer.from(hop)))));
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  await fetchHops(url, { ...trust, network: trust.network });
  const startedMs = performance.now();
  const found = await fetchHops(url, trust);
  const seconds = (performance.now() - startedMs) / 1000;
  server.closeAllConnections();
  server.close();
  assert.equal(found.length, epochs);
  const workHash = found.at(-1)?.to.configurationDigest?.slice(0, 16) ?? "";
  return { task: "a client goes through so many epochs", entries: epochs, seconds, workHash };
}

/** Writes the same meaningless entries to the store of every writer, for a state as large as after years. */
async function fill(net: Net, entries: number): Promise<void> {
  const value = Buffer.alloc(40, 7);
  for (const { host } of net.writers) {
    const state = await openStateStore(join(host.home, "data", "state"));
    for (let i = 0; i < entries; i += 10_000) {
      const some = Array.from({ length: Math.min(10_000, entries - i) }, (_, k) => {
        const id = Buffer.from(sha256Text(`${i + k}`)).toString("hex");
        return [`u/${id}`, value] as const;
      });
      state.write(some);
      await state.flushed();
    }
    await state.close();
  }
}

/** Measures how a new reader starts from the snapshot of a state with `entries` entries. */
async function arrive(entries: number): Promise<readonly ArrivalRow[]> {
  const net = await startTuned({ writers: 4, readers: 1, logLevel: "info" }, ({ host }) =>
    host.role === "reader" ? "\n[sync]\nreplay_max = 0\n" : "",
  );
  try {
    await net.host("r0").end();
    await appendMessages(net.host("w0").http, [Buffer.from("one")]);
    await Promise.all(net.writers.map((host) => host.end()));
    await fill(net, entries);
    await Promise.all(net.writers.map((host) => host.start()));
    const endedMs = performance.now();
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    const offers = async (http: string): Promise<boolean> =>
      (await fetch(`${http}/.smalti/state`)).ok;
    await until(() => offers(net.host("w0").http), 300_000, "the snapshot is named");
    const madeS = (performance.now() - endedMs) / 1000;
    // A writer that has no snapshot yet would let the reader replay the few batches instead.
    for (const { http } of net.writers) await until(() => offers(http), 300_000, "all offer it");
    const reader = net.host("r0");
    const startedMs = performance.now();
    reader.spawn();
    const isThere = async (): Promise<boolean> => (await reader.tryStatus())?.epoch === 1;
    await until(isThere, 300_000, "the reader is there");
    const seconds = (performance.now() - startedMs) / 1000;
    const [mine, theirs] = [await reader.status(), await net.host("w0").status()];
    assert.equal(mine.group, theirs.group);
    assert.match(reader.log, /beginning with a snapshot of the state/);
    const workHash = mine.group.slice(0, 16);
    return [
      { task: "until a quorum has named its snapshot", entries, seconds: madeS, workHash },
      { task: "a new reader begins with it", entries, seconds, workHash },
    ];
  } finally {
    await net.stop();
  }
}

/** Measures how long a late client and a late reader take to catch up. */
export async function benchArrivals(size: {
  readonly epochs: number;
  readonly entries: number;
}): Promise<readonly ArrivalRow[]> {
  return [await catchUp(size.epochs), ...(await arrive(size.entries))];
}
