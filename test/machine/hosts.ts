import assert from "node:assert/strict";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SimStateStore } from "../../sim/index.ts";
import {
  createServerMemory,
  serverMemory,
} from "../../src/app/client/verify/read/server-memory.ts";
import { defaultPorts, type HostPorts } from "../../src/app/host/node/index.ts";
import { run } from "../../src/cli/run.ts";
import { defined } from "../../src/core/base/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";
import type { Ran } from "../support/hosts/net.ts";
import { until } from "../support/until.ts";
import { Life, life, plan, within } from "./events.ts";
import { openMemoryLinks } from "./links.ts";
import { isHeldUp } from "./obstruction.ts";
import { equip, ownOf } from "./process.ts";
import { connectOnly } from "./sockets.ts";
import { chance, someMs } from "./time.ts";

/** Longest time until a write to a state store is durable, milliseconds. */
const writeBehindMs = 50;

/** Rounds at full speed would take most of the time, and show nothing new. */
const settings = { SMALTI_CONSENSUS_MIN_ROUND_MS: "40" };

/** Directory → the state store in it. */
const stores = new Map<string, SimStateStore>();

/** Opens the state store of a directory. If its process is killed, the newest writes are lost. */
async function openState(directory: string): Promise<StateStore> {
  const mark = join(directory, "store");
  const known = existsSync(mark) ? stores.get(directory) : undefined;
  const store = known ?? new SimStateStore((flush) => void plan(someMs(writeBehindMs), flush));
  mkdirSync(directory, { recursive: true });
  if (known === undefined) writeFileSync(mark, "");
  stores.set(directory, store);
  life().atEnd(() => store.powerCut(chance()));
  return store;
}

/** The state store in a directory, once a host has opened it. */
export const storeIn = (directory: string): StateStore | undefined => stores.get(directory);

/** Copies the state stores below a directory. Returns how to put them back. */
export function copyStores(directory: string): () => void {
  const isBelow = (path: string): boolean => path.startsWith(directory);
  const copies = [...stores].flatMap(([path, store]) =>
    isBelow(path) ? [[store, store.backup()] as const] : [],
  );
  return () => {
    for (const [path, store] of stores) if (isBelow(path)) store.clear();
    for (const [store, copy] of copies) store.restore(copy);
  };
}

// Hosts are unmodified otherwise: `smalti start` runs them.
Object.assign(defaultPorts, { openLinks: openMemoryLinks, openState } satisfies Partial<HostPorts>);

/** What each process has learned about servers. */
const memories = new WeakMap<Life, typeof serverMemory>();
for (const name of ["slow", "trials"] as const)
  Object.defineProperty(serverMemory, name, {
    get: () => {
      const memory = memories.get(life()) ?? createServerMemory();
      memories.set(life(), memory);
      return memory[name];
    },
  });

/** Interval at which a host that starts is asked whether it serves, milliseconds. */
const askEveryMs = 20;

/** A host on the simulated machine. */
export class MachineHost {
  readonly name: string;
  readonly url: string;
  readonly home: string;
  readonly #onFailure: (why: string) => void;
  #life: Life | undefined;

  constructor(
    { name, url, home }: Pick<MachineHost, "name" | "url" | "home">,
    onFailure: (why: string) => void,
  ) {
    this.name = name;
    this.url = url;
    this.home = home;
    this.#onFailure = onFailure;
  }

  get isRunning(): boolean {
    return this.#life !== undefined;
  }

  async start(): Promise<void> {
    const own = new Life(this.name);
    const about = equip(own, { ...process.env, ...settings });
    this.#life = own;
    running.set(this.name, own);
    let hasEnded = false;
    const main = async (): Promise<void> => {
      await run(["start", "--home", this.home]);
      exitCodes.set(own, Number(process.exitCode ?? 0));
      // All simulated processes share it.
      process.exitCode = undefined;
    };
    void within(own, main)
      .catch(() => undefined)
      .then(() => {
        hasEnded = true;
        if (this.#life === own && !terminated.has(own))
          this.#onFailure(`${this.name}: ${about.stderr}`);
      });
    while (!(await this.#isServing())) {
      if (hasEnded) throw new Error(`${this.name} does not start: ${about.stderr}`);
      await sleep(askEveryMs);
    }
  }

  #isServing(): Promise<boolean> {
    return fetch(`${this.url}/.smalti/status.json`).then(
      ({ ok }) => ok,
      () => false,
    );
  }

  /** Ends the process, as `kill -9` does. */
  async kill(): Promise<void> {
    const own = this.#life;
    this.#life = undefined;
    own?.end();
  }
}

const running = new Map<string, Life>();

/** The processes that were sent SIGTERM, and the exit codes of those that ended by themselves. */
const [terminated, exitCodes] = [new WeakSet<Life>(), new WeakMap<Life, number>()];
/** Time within which a host must stop after SIGTERM, milliseconds. */
const terminateMs = 30_000;

/** Sends SIGTERM to a running host, and waits until it has stopped without an error. */
export async function terminate(host: string): Promise<void> {
  const own = defined(running.get(host), host);
  const about = defined(ownOf(own), "a process");
  terminated.add(own);
  plan(0, defined(about.onTerminate, "a handler"), own);
  await until(() => exitCodes.has(own) || own.isOver, terminateMs, `${host} stops`);
  assert.equal(exitCodes.get(own), 0, `${host} stops without an error: ${about.stderr}`);
}

/** Makes the clock of a running host wrong. */
export function setClock(host: string, aheadMs: number): void {
  const own = running.get(host);
  if (own !== undefined) own.skewMs = aheadMs;
}

/** Cuts running hosts off from some others, or from everybody. Returns how to connect them again. */
export function cutOff(hosts: readonly string[], from?: readonly string[]): () => void {
  const livesOf = (names: readonly string[]) => new Set(names.map((name) => running.get(name)));
  const [near, far] = [livesOf(hosts), from && livesOf(from)];
  const isCut = (one: Life, other: Life): boolean => near.has(one) && (far?.has(other) ?? true);
  connectOnly((one, other) => !isCut(one, other) && !isCut(other, one));
  return () => connectOnly(() => true);
}

let commands = 0;

/** Begins with a new machine, which has no data. */
export function newDisks(): void {
  stores.clear();
  running.clear();
  commands = 0;
}

/** Runs `smalti …` as a process of its own. */
export async function smalti(
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  { killAfterMs = 0, clockMs = 0 }: { readonly killAfterMs?: number; readonly clockMs?: number },
): Promise<Ran> {
  const own = new Life(`command ${commands++}`);
  const about = equip(own, env);
  own.skewMs = clockMs;
  if (killAfterMs > 0) plan(killAfterMs, () => own.end());
  const code = await within(own, async () => {
    await run(args);
    const { exitCode } = process;
    process.exitCode = undefined;
    // A real process lasts as long as its requests.
    while (isHeldUp(own)) await sleep(100);
    return Number(exitCode ?? 0);
  });
  own.end();
  return { code, stdout: about.stdout, stderr: about.stderr };
}
