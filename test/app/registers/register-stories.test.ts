// Tier: ci
// Random stories within the assumptions of docs/spec/registers.md. Stores and links are simulated; the files are real.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RegisterWorld } from "../../../sim/index.ts";
import { isLinearizable, type Operation } from "../../../sim/kernel/linearizable.ts";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import { type RegisterHost, registerLies } from "../../../sim/registers/register-host.ts";
import { RegisterReplica } from "../../../src/app/host/register-server/index.ts";
import {
  enterWithStore,
  stateOfStore,
} from "../../../src/app/host/register-service/enter-epoch.ts";
import { StorePlace } from "../../../src/app/host/register-service/store-place.ts";
import type { Log } from "../../../src/app/host/telemetry/index.ts";
import { draws } from "../../support/scope.ts";

const log = { warn: ({ err }: { err: Error }) => assert.fail(err) } as unknown as Log;
const role = { state: { protocol: Number.MAX_SAFE_INTEGER } };
const emptyStore = (): SimStateStore => new SimStateStore(() => undefined);
/** Virtual time stands still during file operations, so that a seed repeats. */
const files = { pending: 0, last: Promise.resolve<unknown>(undefined) };

function inTurn(place: StorePlace): StorePlace {
  const get =
    (_: StorePlace, key: keyof StorePlace) =>
    (...all: never[]) => {
      files.pending++;
      files.last = files.last.then(() => (place[key] as (...all: never[]) => unknown)(...all));
      return files.last.finally(() => files.pending--);
    };
  return new Proxy(place, { get });
}

async function run({ scheduler }: RegisterWorld, ms: number): Promise<void> {
  const untilMs = scheduler.nowMs + ms;
  do {
    do await files.last.then(() => setImmediate());
    while (files.pending > 0);
    await scheduler.run(untilMs, () => files.pending === 0);
  } while (scheduler.nowMs < untilMs || files.pending > 0);
}

/** Takes the place of a simulated host, and enters epochs as `RegisterService` does. */
class Host {
  readonly sim: RegisterHost;
  readonly #world: RegisterWorld;
  readonly #place: StorePlace;
  #entering = Promise.resolve();
  #hasAdvanced = false;
  store = emptyStore();
  /** The store that was lost last, and may return. */
  aside = emptyStore();
  replica: RegisterReplica | undefined;
  hasLost = false;

  constructor(world: RegisterWorld, sim: RegisterHost, root: string) {
    const [dataDirectory, keysDirectory] = [join(root, "data"), join(root, "keys")];
    for (const path of [dataDirectory, keysDirectory]) mkdirSync(path, { recursive: true });
    [this.sim, this.#world] = [sim, world];
    this.#place = inTurn(new StorePlace(world.newest.group, { dataDirectory, keysDirectory }));
    const lie = sim.respond.bind(sim);
    sim.advanceTo = (epoch) => (this.#entering = this.#entering.then(() => this.#advance(epoch)));
    sim.respond = async (wire) => {
      const response = await this.replica?.respond(wire);
      if (response === undefined) return lie(wire);
      return response.ok ? response.value : { refused: response.error.code };
    };
  }

  get isFaulty(): boolean {
    this.hasLost &&= this.replica?.isReady !== true;
    return this.hasLost || this.sim.isByzantine;
  }

  async #advance(epoch: number): Promise<void> {
    const { sim } = this;
    if (sim.isByzantine) sim.epoch = sim.erasedBelow.epoch = epoch;
    else if (this.replica === undefined) await this.#enter(sim.joined ?? 0, true);
    while (sim.epoch < epoch) await this.#enter(sim.epoch + 1, true);
  }

  async #enter(epoch: number, isIntact: boolean): Promise<void> {
    const [world, { sim, store }] = [this.#world, this];
    sim.epoch = sim.erasedBelow.epoch = epoch;
    this.replica ??= new RegisterReplica({
      store,
      verifier: world.verifier,
      node: world.signer(`${sim.name} node`),
      transport: world.createTransport(sim.name, () => sim.epoch, Number),
      nowMs: () => world.nowMs,
      mayWrite: () => true,
    });
    const network = world.network(epoch);
    const author = world.membersOf(network).indexOf(sim);
    const writer =
      author < 0 ? undefined : { author, signer: world.signer(`${sim.name} cosign ${epoch}`) };
    const facts = { writer, isMember: author >= 0, isIntact, hasAdvanced: this.#hasAdvanced };
    const parts = { place: this.#place, replica: this.replica, fatal: assert.ifError };
    const entry = { ...facts, ...parts, network, store, role, log };
    this.#hasAdvanced ||= author >= 0;
    await enterWithStore(entry, await stateOfStore(entry), (write) => write());
  }

  /** Cuts the power, and starts with a store. Without one, the host ends. */
  async restart(store: SimStateStore | undefined, isIntact = true): Promise<void> {
    await this.#entering;
    const stopping = this.replica?.stop();
    this.store.powerCut(this.#world.random);
    const next = emptyStore();
    next.restore(store?.backup() ?? new Map());
    [this.replica, this.store, this.#hasAdvanced] = [undefined, next, false];
    await Promise.all([stopping, run(this.#world, 0)]);
    if (store !== undefined) await this.#enter(this.sim.epoch, isIntact);
  }
}

async function tell(seed: number, root: string): Promise<void> {
  const world = new RegisterWorld(seed, { others: 4 });
  const hosts = world.hosts.map((sim) => new Host(world, sim, join(root, sim.name)));
  const pick = <T>(all: readonly T[]): T => all[world.random.below(all.length)] ?? assert.fail();
  const membersOf = (epoch = world.newest.epoch): Host[] =>
    hosts.filter(({ sim }) => world.membersOf(world.network(epoch)).includes(sim));
  const honest = (all: Host[]): Host[] => all.filter(({ replica }) => replica !== undefined);
  const isComplete = ({ sim, replica }: Host): boolean =>
    sim.isByzantine || (sim.epoch === world.newest.epoch && replica?.isComplete === true);
  const [history, story] = [[] as Operation[], [] as string[]];
  /** `reliedOn`: the first epoch whose committee a writer may still need. */
  let [clock, running, reliedOn] = [0, 0, 0];
  const check = (isTrue: boolean, what: string): void =>
    assert.ok(isTrue, `seed ${seed}: ${what}\n${story.join("\n")}`);
  const operate = async (kind: "read" | "write"): Promise<boolean> => {
    const [client, invoked, value] = [world.client(), ++clock, `v${clock}`];
    const open = { kind, value, invoked, responded: Number.POSITIVE_INFINITY, isDone: true };
    if (kind === "write") history.push(open);
    running++;
    try {
      if (kind === "write") await client.write("a", Buffer.from(value), world.signer(value));
      else {
        const read = (await client.read("a")).record?.value;
        history.push(Object.assign(open, { value: read && Buffer.from(read).toString() }));
      }
      open.responded = ++clock;
    } catch {
      // A write that fails may still take effect.
    }
    running--;
    return open.responded === clock;
  };
  const mayFail = (host: Host): boolean =>
    Array.from({ length: world.newest.epoch - reliedOn + 1 }, (_, i) => membersOf(reliedOn + i))
      .filter((members) => members.includes(host))
      .every((members) => members.every((other) => other === host || !other.isFaulty));
  /** A loss also counts for the operations that are running, so it waits until there are none. */
  const lose = async (host: Host, store: SimStateStore, isIntact = true): Promise<unknown> => {
    if (running > 0 || !mayFail(host)) return false;
    host.aside = host.store;
    await host.restart(store, isIntact);
    host.hasLost = true;
    return true;
  };
  /** A step returns false if the assumptions rule it out. */
  const steps: Record<string, (host: Host) => unknown> = {
    write: () => void operate("write"),
    read: () => void operate("read"),
    cutPower: (host) => host.restart(host.store),
    restart: async (host) => {
      const wasReady = host.replica?.isReady;
      await host.store.flushed().then(() => host.restart(host.store));
      check(!wasReady || host.replica?.isReady === true, "a restart discards a complete store");
    },
    loseStore: (host) => lose(host, emptyStore()),
    loseStoreAndData: (host) => lose(host, emptyStore(), false),
    loseData: async (host) => {
      // The store is on a volume of its own, and stays.
      const isLost = await lose(host, host.store, false);
      if (isLost) host.aside = emptyStore();
      return isLost;
    },
    putBack: (host) => lose(host, host.aside),
    loseAndLeave: async (host) => {
      for (const name of ["cutLinks", "loseStore", "replace"]) await take(name, host);
    },
    lie: async (host) => {
      if (!mayFail(host) || world.random.chance(0.6)) return false;
      host.sim.store.restore(host.store.backup());
      return host.restart(undefined).then(() => host.sim.corrupt(pick(registerLies)));
    },
    cutLinks: ({ sim }) => {
      for (const { name } of [{ name: "client" }, ...world.hosts])
        if (world.random.chance(0.5))
          for (const link of [`${sim.name} ${name}`, `${name} ${sim.name}`])
            world.heldUntilMs.set(link, world.nowMs + 2500);
    },
    replace: (host) => {
      const next = new Set(membersOf().filter((one) => one !== host && world.random.chance(0.7)));
      for (const size = pick([4, 4, 5]); next.size < size;) next.add(pick(hosts));
      if ([...next].filter(({ isFaulty }) => isFaulty).length > 1) return false;
      world.begin(
        [...next].map(({ sim }) => sim),
        pick([1, 300]),
      );
      return [...next].map(({ sim }) => sim.name).join(" ");
    },
    dropTransferred: ({ sim, replica }) =>
      sim.epoch === world.newest.epoch &&
      !world.membersOf(world.newest).includes(sim) &&
      membersOf().filter(isComplete).length >= world.newest.quorum &&
      replica?.removeAll(),
  };
  const take = async (name: string, host: Host): Promise<void> => {
    const line = story.push(`${world.nowMs} ${name} ${host.sim.name}`) - 1;
    const result = await steps[name]?.(host);
    story[line] += result === false ? " (ruled out)" : ` ${result ?? ""}`;
  };
  const deck = [...Object.keys(steps), "write", "read", "restart", "replace", "cutLinks"];
  for (const { sim } of membersOf()) await Object.assign(sim, { joined: 0 }).advanceTo(0);
  let host = pick(membersOf());
  for (let i = 0; i < 30; i++) {
    if (host.replica === undefined || world.random.chance(0.25)) host = pick(honest(hosts));
    if (membersOf().every(isComplete)) reliedOn = world.newest.epoch;
    await take(pick(deck), host);
    await run(world, pick([0, 10, 100, 400, 3000]));
  }
  for (let i = 0; i < 60 && (running > 0 || !membersOf().every(isComplete)); i++)
    await run(world, 1000);
  await run(world, 2500);
  const lacking = membersOf().filter((one) => !isComplete(one));
  check(lacking.length === 0, `${lacking.map(({ sim }) => sim.name)} never complete`);
  for (const one of honest(hosts)) await take("restart", one);
  for (const kind of ["read", "write", "read"] as const) {
    const done = operate(kind);
    while (running > 0) await run(world, 100);
    check(await done, `the last ${kind} fails`);
  }
  check(isLinearizable(history), `not linearizable: ${JSON.stringify(history)}`);
}

const seeds = draws(10, 40, 1000);

test(`${seeds} stories of lost stores and new writers lose no write, and end complete`, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "smalti-stories-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  for (let seed = 1; seed <= seeds; seed++) await tell(seed, join(root, String(seed)));
});
