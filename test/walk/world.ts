import assert from "node:assert/strict";
import { appendFile, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { EpochTrust, MirrorClient } from "../../src/app/client/verify/index.ts";
import type { HostStatus } from "../../src/app/shared/api/index.ts";
import type { LoadedTrust } from "../../src/app/shared/genesis/index.ts";
import { defined, protocolVersions } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import { createKeyFile, loadKeyFile } from "../../src/io/files/index.ts";
import type { HostFault, TestHost } from "../../testing/network/index.ts";
import type { Ran } from "../support/hosts/net.ts";
import { MemoryBucket } from "../support/storage/memory-bucket.ts";
import { isShareLie, type Lie, type Model, type Publisher } from "./model.ts";
import type { Observer } from "./observer.ts";
import type { Obstruction } from "./obstructions.ts";
import { Pool } from "./pool.ts";
import type { SourceLiar } from "./source-lies.ts";
import type { Tap } from "./tap.ts";

/** Asks a host for its status; `undefined` if it does not answer. */
export async function statusOf(url: string): Promise<HostStatus | undefined> {
  const answer = await fetch(`${url}/.smalti/status.json`).catch(() => undefined);
  return answer?.ok === true ? ((await answer.json()) as HostStatus) : undefined;
}

/** What a walk begins with. */
export interface Setting {
  readonly seed: number;
  readonly consensus: string;
  /** How one of the four writers lies, if it does. */
  readonly lie?: Lie | undefined;
  /** Default: four. */
  readonly writers?: 1 | 3 | 4;
  /** Default: one. */
  readonly readers?: 1 | 2;
  /** Protocol version of the first epoch. Default: the newest. */
  readonly protocol?: number;
  /** The writer that commands try first while it is up. Default: the oldest. */
  readonly preferred?: string | undefined;
  /** Whether all steps use the same tree where they can. */
  readonly hasOneTree?: boolean;
}

/** A host that people start and stop. */
export type WalkHost = Pick<TestHost, "name" | "url" | "home" | "isRunning" | "start" | "kill">;

/** A new network, and the keys of its people. */
export interface Founded {
  readonly trust: LoadedTrust;
  readonly genesisFile: string;
  readonly publisherKey: string;
  readonly administratorKey: string;
  /** All of them run. The writers come first. */
  readonly hosts: readonly WalkHost[];
  close(): Promise<void>;
}

interface RunOptions {
  /** Kills the command after so long. */
  readonly killAfterMs?: number;
  /** How far the clock of the machine on which it runs is ahead, if that is possible here. */
  readonly clockMs?: number;
}

/** Where a walk takes place: on this machine, or on one in simulated time. */
export interface Ground {
  /** Takes a walk, on a new machine if there is a choice. Equal seeds give equal machines. */
  play<T>(seed: number, story: () => Promise<T>): Promise<T>;
  found(options: {
    readonly writers: number;
    readonly readers: number;
    readonly consensus: string;
    readonly protocol: number;
    readonly liars: Readonly<Record<string, HostFault>>;
  }): Promise<Founded>;
  /** Free ports. */
  ports(count: number): Promise<readonly number[]>;
  /** Takes a home that somebody made. */
  host(of: Pick<WalkHost, "name" | "url" | "home">): WalkHost;
  /** Runs `smalti …` until it exits, or kills it after some time. */
  run(args: readonly string[], options: { readonly home: string } & RunOptions): Promise<Ran>;
  /** Copies the data of a host that is stopped. Returns how to put them back. */
  backup(home: string): Promise<() => Promise<void>>;
  /** Makes the clock of a running host wrong, if that is possible here. */
  readonly setClock?: (host: string, aheadMs: number) => void;
  /** Accidents of the disk with a directory, if they are possible here. Each returns how to end it. */
  readonly disks?: Readonly<Record<"fill" | "unmount", (directory: string) => () => void>>;
  /** Cuts running hosts off from some others or from all until the returned function is called, or until the next cut. */
  readonly cutOff?: (hosts: readonly string[], from?: readonly string[]) => () => void;
  /** Gives a host faster lines than all others have, if that is possible here. */
  readonly favour?: (host: string) => void;
  /** The inside of the hosts, if it can be reached here. */
  readonly tap?: Tap;
  /** Makes a host lie to those that catch up, if that is possible here. */
  readonly sourceLiar?: SourceLiar;
  /** Makes a host hold up the requests that it gets, or none, if that is possible here. */
  readonly obstruct?: (obstruction: Obstruction | undefined) => void;
  /** Sends SIGTERM to a host, and waits until it has stopped cleanly, if that is possible here. */
  readonly terminate?: (host: string) => Promise<void>;
  /** Why hosts could not continue, if that is known here. */
  readonly failures?: readonly string[];
  /** Length of a quiet while, milliseconds. */
  readonly quietMs: number;
}

interface Parts
  extends Pick<World, "net" | "bucket">,
    Pick<Model, "liars" | "lie">,
    Pick<Setting, "preferred"> {
  /** The first one is that of the genesis. */
  readonly publishers: readonly [Publisher, ...Publisher[]];
}

async function publisherIn(file: string): Promise<Publisher> {
  return { file, signer: (await loadKeyFile(file, "publisher")).signer };
}

/** A network of hosts, a model of it, and people who use its commands. */
export class World {
  readonly net: Founded;
  readonly ground: Ground;
  readonly directory: string;
  readonly model: Model;
  readonly pool: Pool;
  /** A client that remembers the newest state that it has seen. */
  readonly remembering: MirrorClient;
  /** Commands as people would type them. */
  readonly typed: string[] = [];
  readonly hosts: WalkHost[];
  readonly bucket: MemoryBucket;
  /** Host → how to put back a copy of its data. */
  readonly backups = new Map<string, () => Promise<void>>();
  /** Updates in parts that have begun. Each function sends the rest of one, or abandons it. */
  readonly openStages: ((isFinished: boolean) => Promise<void>)[] = [];
  /** Set by a walk whose ground has a tap. */
  observer: Observer | undefined;
  readonly #preferred: string | undefined;
  #files = 0;

  private constructor(
    { net, bucket, publishers, preferred, ...lying }: Parts,
    directory: string,
    ground: Ground,
  ) {
    this.ground = ground;
    this.net = net;
    this.bucket = bucket;
    this.hosts = [...net.hosts];
    this.directory = directory;
    this.#preferred = preferred;
    this.model = {
      files: new Map(),
      offers: [],
      rights: new Map(),
      notices: [],
      noticed: new Map(),
      signedTrees: new Set(),
      signed: new Map(),
      embargoes: new Map(),
      log: new Map(),
      registers: new Map(),
      unsure: new Set(),
      epoch: 0,
      protocol: net.trust.network.genesis.protocol ?? protocolVersions.oldest,
      writers: net.trust.network.writers.map(({ name }) => name),
      administrators: [net.administratorKey],
      threshold: 1,
      planned: undefined,
      stopped: new Set(),
      wrongClocks: new Set(),
      hadWrongClock: false,
      culprits: new Set(),
      former: undefined,
      delayed: new Set(),
      lifted: new Set(),
      stuck: new Set(),
      hasKey: false,
      holdsKey: false,
      isOver: false,
      inBucket: new Map(),
      retention: new Map(),
      limitedLate: new Set(),
      lostOldest: new Set(),
      mayCollect: false,
      erasesAtOnce: false,
      unfinishedStages: 0,
      dropsHistory: false,
      named: new Map(),
      ...lying,
    };
    this.pool = new Pool(this.model, publishers);
    this.remembering = this.reader();
  }

  static async start(setting: Setting, ground: Ground): Promise<World> {
    const { consensus, lie, preferred, writers = 4, protocol = protocolVersions.newest } = setting;
    const { readers = 1 } = setting;
    const directory = await mkdtemp(join(tmpdir(), "smalti-walk-"));
    // If there are primaries, the first writer is the first one in each epoch.
    const liar = consensus === "dag" ? "w1" : "w0";
    const isHostFault =
      lie !== undefined &&
      !isShareLie(lie) &&
      lie !== "backdate" &&
      lie !== "sources" &&
      lie !== "obstructs";
    const liars = isHostFault ? { [liar]: lie } : {};
    if (lie === "backdate") ground.tap?.hidePauses(liar);
    if (lie === "sources") ground.sourceLiar?.appoint(liar, setting.seed);
    // These attacks are races: for each view, and for the clients' messages.
    if (lie === "reopen" || lie === "backdate") ground.favour?.(liar);
    const net = await ground.found({ writers, readers, consensus, protocol, liars });
    const bucket = await MemoryBucket.open();
    const lying = { liars: new Set(lie === undefined ? [] : [liar]), lie };
    const publishers: [Publisher, ...Publisher[]] = [await publisherIn(net.publisherKey)];
    for (const name of ["ann", "ben", "cem"]) {
      await createKeyFile(join(directory, `${name}.json`), "publisher");
      publishers.push(await publisherIn(join(directory, `${name}.json`)));
    }
    const world = new World({ net, bucket, publishers, preferred, ...lying }, directory, ground);
    world.pool.hasOneTree = setting.hasOneTree === true;
    const rules = `--protocol ${protocol} --embargoes --joint-keys`;
    world.typed.push(`smalti testnet --writers ${writers} --readers ${readers} ${rules}`);
    if (isHostFault) world.typed.push(`# ${liar} lies: --byzantine ${lie}@${liar}`);
    else if (lie !== undefined) world.typed.push(`# ${liar} lies: ${lie}`);
    return world;
  }

  async close(): Promise<void> {
    for (const end of this.openStages.splice(0)) await end(false);
    await Promise.all(this.hosts.map((host) => host.kill()));
    await this.net.close();
    await this.bucket.close();
    await rm(this.directory, { recursive: true, force: true });
  }

  host(name: string): WalkHost {
    return defined(
      this.hosts.find((one) => one.name === name),
      name,
    );
  }

  /** URLs of the hosts that are up, and of the writers among them. */
  get servers(): readonly string[] {
    return this.hosts.flatMap(({ isRunning, url }) => (isRunning ? [url] : []));
  }

  get writers(): readonly string[] {
    const { writers } = this.model;
    const up = this.hosts.filter(({ name, isRunning }) => isRunning && writers.includes(name));
    return up.map(({ url }) => url);
  }

  /** URLs of the writers that are up and do not lie. */
  get honest(): readonly string[] {
    const { liars } = this.model;
    const lying = this.hosts.filter(({ name }) => liars.has(name)).map(({ url }) => url);
    return this.writers.filter((url) => !lying.includes(url));
  }

  /** The writers and readers that are up and do not lie. */
  get honestHosts(): readonly WalkHost[] {
    return this.hosts.filter(({ name, isRunning }) => isRunning && !this.model.liars.has(name));
  }

  /** Makes a host that asks to become a writer. Returns the file of its request. */
  async joiner(
    name: string,
    { genesis = this.net.genesisFile, source = this.writers[0] ?? "" } = {},
  ): Promise<string> {
    const home = join(this.directory, name);
    const [http, net, admin] = (await this.ground.ports(3)).map((port) => `127.0.0.1:${port}`);
    const as = ["--role", "writer", "--moniker", name, "--home", home, "-o", "json"];
    const at = ["--listen", http ?? "", "--net", net ?? "", "--join", source];
    const made = await this.run(["init", ...as, ...at, "--genesis", genesis]);
    await appendFile(
      join(home, "config", "config.toml"),
      `\n[admin]\nlisten = "${admin}"\n[logging]\nlevel = "silent"\n`,
    );
    // As if a volume were mounted there afterwards.
    if (this.hosts.length % 3 > 0) await rm(join(home, "data"), { recursive: true });
    this.hosts.push(this.ground.host({ name, home, url: `http://${http}` }));
    const file = join(this.directory, `${name}.join`);
    await writeFile(file, made);
    return file;
  }

  /** A client that knows nothing but the genesis. */
  reader(servers: readonly string[] = this.hosts.map(({ url }) => url)): MirrorClient {
    const trust = new EpochTrust(this.net.trust);
    return new MirrorClient({ trust, servers, maxAgeS: 600 });
  }

  /** The network in its newest epoch, as a client finds it. */
  async newestNetwork(): Promise<Network> {
    const trust = new EpochTrust(this.net.trust);
    for (const server of this.honest) await trust.advance(server).catch(() => false);
    return trust.network;
  }

  /** Types a command to the hosts that are up. Throws what it says if it fails. */
  type(...args: readonly string[]): Promise<string> {
    return this.run(args, this.#target());
  }

  /** Types a command to the hosts that are up, and ends it after some time. Returns why it failed, if it did. */
  breakOff(ms: number, ...args: readonly string[]): Promise<string | undefined> {
    this.typed.push(`timeout -s KILL ${ms / 1000} \\`);
    return this.run(args, this.#target(), { killAfterMs: ms }).then(() => undefined, String);
  }

  #target(): readonly string[] {
    const first = this.hosts.find(({ name }) => name === this.#preferred)?.url;
    const writers = this.writers.toSorted((a, b) => Number(b === first) - Number(a === first));
    return ["--genesis", this.net.genesisFile, "--from", ...writers];
  }

  get quietMs(): number {
    return this.ground.quietMs;
  }

  /** Types a command as it is. `to` is left out of the report. */
  async run(
    args: readonly string[],
    to: readonly string[] = [],
    options: RunOptions = {},
  ): Promise<string> {
    this.typed.push(`smalti ${args.map((one) => one.replace(this.directory, ".")).join(" ")}`);
    const home = join(this.directory, "nobody");
    const ran = await this.ground.run([...args, ...to], { home, ...options });
    const { code, stdout, stderr } = ran;
    if (code !== 0) throw new Error(`smalti ${args.join(" ")}: exit ${code}: ${stderr}${stdout}`);
    return stdout;
  }

  /** Signs as many administrators as must sign. `others` sign too. */
  signing(others: readonly string[] = []): readonly string[] {
    const { administrators, threshold } = this.model;
    return ["--sign-with", ...new Set([...administrators.slice(0, threshold), ...others])];
  }

  async newKey(role: "administrator" | "publisher"): Promise<Publisher> {
    const file = join(this.directory, `${role}-${this.#files++}.json`);
    await createKeyFile(file, role);
    return { file, signer: (await loadKeyFile(file, role)).signer };
  }

  /** Writes a directory with these files. */
  async tree(files: ReadonlyMap<string, string>): Promise<string> {
    const directory = join(this.directory, `tree-${this.#files++}`);
    await mkdir(directory);
    for (const [path, text] of files) {
      await mkdir(dirname(join(directory, path)), { recursive: true });
      await writeFile(join(directory, path), text);
    }
    return directory;
  }
}

/** Writers sign an `InRelease` again each day, so only its own text is known. */
export function sameText(found: string, text: string, path: string): void {
  if (path.endsWith("/InRelease")) assert.ok(found.includes(text), path);
  else assert.equal(found, text, path);
}
