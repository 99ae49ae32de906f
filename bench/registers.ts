import { cp, mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import {
  HttpRegisterTransport,
  type RegisterServerAddress,
} from "../src/app/client/registers/index.ts";
import { EpochTrust } from "../src/app/client/verify/index.ts";
import { createTestnet } from "../src/app/host/setup/index.ts";
import { defined } from "../src/core/base/index.ts";
import type { Network } from "../src/core/committee/index.ts";
import type { Signer } from "../src/core/crypto/index.ts";
import { signBatch } from "../src/core/register/batch-signature.ts";
import { statementBytes } from "../src/core/register/certificate.ts";
import {
  decodeReply,
  encodeRequest,
  type Proposal,
  type RegisterRequest,
  RegisterStore,
  signProposal,
} from "../src/core/register/index.ts";
import { loadKeyFile } from "../src/io/files/index.ts";
import { openStateStore } from "../src/io/storage/index.ts";
import { joinerOf } from "../test/support/hosts/joiner.ts";
import { Net, startNet, until } from "../test/support/hosts/net.ts";
import { type Publisher, publisherOf } from "../test/support/mirror/publisher.ts";
import { RegisterLoad } from "../test/support/registers/register-load.ts";
import { hasEtcd, startEtcd } from "./etcd.ts";

/** Result of one task. `expectedMs` is what `phaseMs` predicts for its phases. */
export interface RegisterRow {
  readonly task: string;
  readonly writers: number;
  readonly perS?: number | undefined;
  readonly p50Ms?: number | undefined;
  readonly p99Ms?: number | undefined;
  readonly expectedMs?: number | undefined;
  readonly registers?: number | undefined;
  readonly seconds?: number | undefined;
}

interface Size {
  readonly runMs: number;
  readonly isSmall: boolean;
  readonly registers: readonly number[];
}

const cores = 2;

/**
 * Measures one client against the model, 64 clients beside etcd, and how long a new writer takes to get all registers.
 */
export async function benchRegisters({
  runMs,
  isSmall,
  registers,
}: Size): Promise<readonly RegisterRow[]> {
  const rows: RegisterRow[] = [];
  for (const writers of isSmall ? [4] : [4, 7, 10]) {
    const net = await startNet({ writers, readers: 0 });
    try {
      const publisher = await publisherOf(net);
      await measureLoad(publisher, { clients: 64, writes: 0.5, runMs: 2 * runMs });
      rows.push(...(await measureAlone(publisher, writers, runMs)));
      if (writers > 4) continue;
      for (const writes of [0, 1])
        rows.push({ writers, ...(await measureLoad(publisher, { clients: 64, writes, runMs })) });
    } finally {
      await net.stop();
    }
  }
  if (hasEtcd()) rows.push(...(await measureEtcd(runMs)));
  for (const count of registers) rows.push(await measureHandOver(count));
  return rows;
}

async function measureLoad(
  { trust, key }: Publisher,
  {
    clients,
    writes,
    runMs,
  }: { readonly clients: number; readonly writes: number; readonly runMs: number },
): Promise<Omit<RegisterRow, "writers">> {
  const signers = Array<Signer>(clients).fill(key.signer);
  const load = new RegisterLoad({ trust, signers, names: ["a", "b", "c"], writes, isApart: true });
  load.start();
  await sleep(runMs / 4);
  const [before, fromMs] = [load.done.length, performance.now()];
  await sleep(runMs);
  const perS = ((load.done.length - before) / (performance.now() - fromMs)) * 1000;
  await load.stop();
  const kind = writes > 0 ? "write" : "read";
  const [p50Ms, p99Ms] = [0.5, 0.99].map((share) => load.quantile(kind, share, fromMs));
  return { task: `${clients} clients ${kind}`, perS, p50Ms, p99Ms };
}

// ── the model ──

/** Cost of one exchange with one server, milliseconds: the whole, and the client's CPU time. */
interface Exchange {
  readonly wholeMs: number;
  readonly clientMs: number;
}

/**
 * Predicts the time of a phase that waits for `wait` of `asked` servers. The client works on one exchange after the
 * other; the servers share the cores of this machine.
 */
function phaseMs({ wholeMs, clientMs }: Exchange, wait: number, asked = wait): number {
  return Math.max(wait * clientMs + wholeMs - clientMs, (asked * wholeMs) / cores);
}

async function measureAlone(
  publisher: Publisher,
  writers: number,
  runMs: number,
): Promise<readonly RegisterRow[]> {
  const exchanges = await measureExchanges(publisher, runMs);
  const { quorum } = publisher.trust.network;
  const expected = {
    read: phaseMs(exchanges.read, quorum),
    write:
      phaseMs(exchanges.read, quorum) +
      phaseMs(exchanges.prepare, quorum) +
      phaseMs(exchanges.write, quorum, writers),
  };
  const rows: RegisterRow[] = [];
  for (const [kind, writes] of [
    ["read", 0],
    ["write", 1],
  ] as const) {
    const { task: _, ...row } = await measureLoad(publisher, { clients: 1, writes, runMs });
    rows.push({ task: `one client ${kind}s`, writers, ...row, expectedMs: expected[kind] });
  }
  return rows;
}

/** Measures exchanges with single servers, one after the other: the parts of a phase. */
async function measureExchanges(
  { trust, key }: Publisher,
  runMs: number,
): Promise<Readonly<Record<"read" | "prepare" | "write", Exchange>>> {
  const way = new HttpRegisterTransport(new EpochTrust(trust));
  const { network, verifier } = trust;
  const { signal } = new AbortController();
  const spent = { read: [0, 0, 0], prepare: [0, 0, 0], write: [0, 0, 0] };
  const ask = async (
    kind: keyof typeof spent,
    server: RegisterServerAddress,
    what: object,
  ): Promise<Uint8Array> => {
    const cpu = process.cpuUsage();
    const startedMs = performance.now();
    const tag = { epoch: network.epoch, nonce: way.nonce(), kind };
    const wire = await way.ask(server, encodeRequest({ ...tag, ...what } as RegisterRequest), {
      signal,
    });
    const reply = decodeReply(wire);
    const signature = reply.ok ? reply.value.signature : new Uint8Array(64);
    verifier.verify(key.publicKey, wire, signature.subarray(0, 64));
    const { user, system } = process.cpuUsage(cpu);
    const sums = spent[kind];
    sums[0] = (sums[0] ?? 0) + 1;
    sums[1] = (sums[1] ?? 0) + performance.now() - startedMs;
    sums[2] = (sums[2] ?? 0) + (user + system) / 1000;
    return signature;
  };
  const endMs = performance.now() + runMs;
  for (let i = 0; performance.now() < endMs; i++) {
    const proposal = proposalOf(network, `model/${i}`, key.signer);
    const votes: (readonly [number, Uint8Array])[] = [];
    for (const server of network.writers.slice(0, network.quorum))
      votes.push([
        server.index,
        await ask("prepare", server, { proposal, isGuess: true, base: undefined, rivals: [] }),
      ]);
    const record = { ...proposal, consents: { epoch: network.epoch, votes } };
    for (const server of network.writers) {
      await ask("write", server, { record });
      await ask("read", server, { name: proposal.name });
    }
  }
  const exchange = ([count = 1, wholeMs = 0, clientMs = 0]: readonly number[]): Exchange => ({
    wholeMs: wholeMs / count,
    clientMs: clientMs / count,
  });
  return {
    read: exchange(spent.read),
    prepare: exchange(spent.prepare),
    write: exchange(spent.write),
  };
}

function proposalOf({ group }: Network, name: string, signer: Signer): Proposal {
  const at = { n: 1, client: signer.publicKey };
  return signProposal({ group, name, at, value: Buffer.from("4711") }, signer);
}

// ── etcd ──

async function measureEtcd(runMs: number): Promise<readonly RegisterRow[]> {
  const etcd = await startEtcd();
  const rows: RegisterRow[] = [];
  try {
    for (const clients of [1, 64])
      for (const kind of ["get", "put"] as const) {
        const took: number[] = [];
        const endMs = performance.now() + runMs;
        const run = async (client: number): Promise<void> => {
          for (let i = 0; performance.now() < endMs; i++) {
            const startedMs = performance.now();
            await (kind === "get" ? etcd.get(`a/${client}`) : etcd.put(`a/${client}`, `${i}`));
            took.push(performance.now() - startedMs);
          }
        };
        await Promise.all(Array.from({ length: clients }, (_, i) => run(i)));
        took.sort((a, b) => a - b);
        const [p50Ms, p99Ms] = [0.5, 0.99].map((share) => took[Math.floor(share * took.length)]);
        const task = `etcd, 3 nodes: ${clients} client${clients > 1 ? "s" : ""} ${kind}`;
        rows.push({ task, writers: 3, perS: (took.length / runMs) * 1000, p50Ms, p99Ms });
      }
  } finally {
    await etcd.stop();
  }
  return rows;
}

// ── a new writer ──

const valueGroup = 8;

/** Writes `count` registers to the disks of all writers, as if clients had written them. */
async function fill(net: Net, network: Network, count: number): Promise<void> {
  const { signer } = await loadKeyFile(net.testnet.publisherKey, "publisher");
  const keys = (name: string): string =>
    join(net.host(name).host.home, "config", "keys", "cosign.json");
  const cosigners = await Promise.all(
    network.writers.slice(0, network.quorum).map(({ name }) => loadKeyFile(keys(name), "cosign")),
  );
  const place = join("data", "registers", network.group.slice(0, 16));
  const directory = (name: string): string => join(net.host(name).host.home, place);
  const store = await openStateStore(directory("w0"));
  for (let i = 0; i < count; i += valueGroup) {
    const some = Array.from({ length: Math.min(valueGroup, count - i) }, (_, k) =>
      proposalOf(network, `full/${String(i + k).padStart(8, "0")}`, signer),
    );
    const messages = some.map(({ id }) => statementBytes("register-consent", { epoch: 0, id }));
    const votes = cosigners.map((one) => signBatch(messages, one.signer));
    for (const [k, proposal] of some.entries()) {
      const own = votes.map((of, author) => [author, defined(of[k], "a vote")] as const);
      const shelf = new RegisterStore(store);
      shelf.putRecord({ ...proposal, consents: { epoch: 0, votes: own } });
      store.write(shelf.writes);
    }
    if (i % 4096 === 0) await store.flushed();
  }
  await store.close();
  for (const { name } of network.writers.slice(1))
    await cp(directory("w0"), directory(name), { recursive: true });
}

/**
 * Replaces one of four writers, and measures the time until the new one serves all registers, while clients read from
 * the others.
 */
async function measureHandOver(registers: number): Promise<RegisterRow> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
  const net = new Net(await createTestnet({ writers: 4, readers: 0, directory }), directory);
  const publisher = await publisherOf(net);
  await fill(net, publisher.trust.network, registers);
  await Promise.all(net.writers.map((host) => host.start()));
  const { host, request } = await joinerOf(net, "w4", { from: net.host("w0").http });
  const sign = ["--sign-with", net.testnet.administratorKey];
  const names = Array.from({ length: 100 }, (_, i) => `full/${String(i).padStart(8, "0")}`);
  const signers = Array<Signer>(4).fill(publisher.key.signer);
  const load = new RegisterLoad({ trust: publisher.trust, signers, names, writes: 0 });
  try {
    await host.start();
    await net.must("member", "replace", "w3", request, ...sign);
    load.start();
    await sleep(3000);
    const usual = load.quantile("read", 0.99);
    await net.must("epoch", "end", ...sign);
    await until(async () => (await host.tryStatus())?.epoch === 1, 60_000, "the next epoch begins");
    const startedMs = performance.now();
    const isThere = async (): Promise<boolean> =>
      !/registers/.test((await host.status()).note ?? "");
    await until(isThere, 600_000, "the new writer has all registers");
    const seconds = (performance.now() - startedMs) / 1000;
    const p99Ms = load.quantile("read", 0.99, startedMs);
    return {
      task: `a new writer (reads meanwhile, before: ${usual.toFixed(0)} ms)`,
      writers: 4,
      registers,
      seconds,
      p99Ms,
    };
  } finally {
    await load.stop();
    await host.end("SIGKILL");
    await net.stop();
  }
}
