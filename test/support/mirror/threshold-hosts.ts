import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { ChangeLists } from "../../../src/app/host/content/index.ts";
import { ThresholdSigner } from "../../../src/app/host/signing/index.ts";
import type { SignerDeps } from "../../../src/app/host/signing/signer-deps.ts";
import { Archive } from "../../../src/app/host/store/index.ts";
import { Notifier } from "../../../src/app/shared/async/index.ts";
import { Author, type Digest, defined } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  DirectoryStore,
  decodeOutcome,
  encodeHeld,
  encodeTimeUp,
  type Leaf,
  leavesOf,
  lookup,
  type MirrorState,
  messageKinds,
  type OrderedMessage,
  type SignedUpdate,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { until } from "../until.ts";
import { ThresholdWorld } from "./threshold-world.ts";

type Writes = [string, Uint8Array | undefined][];

/** Content that the execution can read too: the writers publish updates of their own. */
class Blobs extends SimBlobStore {
  readonly #lists: Map<Digest, Uint8Array>;

  constructor(lists: Map<Digest, Uint8Array>) {
    super();
    this.#lists = lists;
  }

  override async putSmall(
    blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[],
  ): Promise<void> {
    for (const { digest, bytes } of blobs) this.#lists.set(digest, bytes);
    await super.putSmall(blobs);
  }
}

/** Data as a store has them, which also remembers what was written last. */
class Data extends Map<string, Uint8Array> {
  written: Writes = [];

  override set(key: string, value: Uint8Array): this {
    this.written?.push([key, value]);
    return super.set(key, value);
  }

  override delete(key: string): boolean {
    this.written.push([key, undefined]);
    return super.delete(key);
  }

  *range({ start = "", end = "~", reverse = false, limit = Number.POSITIVE_INFINITY }) {
    const keys = [...this.keys()].filter((key) => key >= start && key < end).sort();
    for (const key of (reverse ? keys.reverse() : keys).slice(0, limit))
      yield [key, this.get(key)] as const;
  }
}

interface Host {
  readonly data: Data;
  readonly news: Notifier;
  readonly end: AbortController;
  state: MirrorState;
}

/**
 * Four writers that sign together: the real parts of running hosts, over the real execution. They share the content, and
 * what they say is ordered every few milliseconds.
 */
export class ThresholdHosts {
  readonly #data = new Data();
  readonly world = new ThresholdWorld(4, 1, { data: this.#data });
  readonly blobs = new Blobs(this.world.lists);
  readonly complaints: string[] = [];
  /** Time that each writer needs to read a list of changes, milliseconds. */
  readMs: readonly number[] = [];
  readonly #hosts: Host[] = [];
  #directory = "";
  #said: OrderedMessage[] = [];
  #timer: NodeJS.Timeout | undefined;

  /** `silent`: writers that say nothing about signatures. */
  async start(silent: readonly number[] = [], everyMs = 25): Promise<void> {
    const { world, blobs } = this;
    world.isRestarting = false;
    this.#directory = await mkdtemp(join(tmpdir(), "smalti-joint-"));
    for (const [i, writer] of world.writers.entries()) {
      const keysDirectory = join(this.#directory, `${i}`);
      const [[, key] = []] = writer.keys;
      await writeKey(keysDirectory, defined(key, "a block key"));
      const host = {
        data: new Data(),
        news: new Notifier(),
        end: new AbortController(),
        state: world.state,
      };
      for (const [name, value] of this.#data) host.data.set(name, value);
      this.#hosts.push(host);
      const role = {
        get state() {
          return host.state;
        },
        order: (kind: number, bytes: Uint8Array) => {
          this.say(i, kind, bytes);
          return { ok: true, value: undefined };
        },
      };
      const complain = (about: unknown, why: string): void =>
        void this.complaints.push(`${why}: ${JSON.stringify(about)}`);
      const parts = {
        network: world.network,
        newest: world.network,
        role,
        writer: role,
        keysDirectory,
        nodeKey: writer.node,
        store: { state: host.data, blobs },
        archive: new Archive(host.data as never),
        fetcher: { lists: this.#slowly(new ChangeLists(blobs), i) },
        notifier: host.news,
        log: { warn: complain, error: complain, info: () => undefined },
      };
      if (!silent.includes(i))
        new ThresholdSigner(parts as unknown as SignerDeps).start(host.end.signal);
    }
    this.#timer = setInterval(() => this.#turn(everyMs), everyMs);
  }

  #slowly(lists: ChangeLists, i: number): Pick<ChangeLists, "add" | "read"> {
    return {
      add: (digest, list) => lists.add(digest, list),
      read: async (digest) => {
        await sleep(this.readMs[i] ?? 0);
        return lists.read(digest);
      },
    };
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    for (const { end, news } of this.#hosts.splice(0)) {
      end.abort();
      news.close();
    }
    await rm(this.#directory, { recursive: true });
  }

  say(by: number, kind: number, bytes: Uint8Array): void {
    this.#said.push({ author: Author(by), kind, bytes });
  }

  #turn(ms: number): void {
    this.world.nowMs += ms;
    if (this.#said.length > 0) this.world.order(...this.#said.splice(0));
    this.spread();
  }

  /** Shows the hosts what was executed. */
  spread(): void {
    const written = this.#data.written.splice(0);
    if (written.length === 0 && this.#hosts[0]?.state === this.world.state) return;
    for (const host of this.#hosts) {
      for (const [key, value] of written)
        if (value === undefined) host.data.delete(key);
        else host.data.set(key, value);
      host.data.written = [];
      host.state = this.world.state;
      host.news.notify();
    }
  }

  /** Lets the order's time pass. */
  pass(ms: number): void {
    this.world.nowMs += ms;
    this.say(0, messageKinds.timeUp, encodeTimeUp(0));
  }

  // ── people ──

  async makeKey(name: string): Promise<void> {
    this.world.change({ kind: "joint-key", name });
    const isThere = async () => this.world.state.thresholdKeys.get(name)?.publicKey !== undefined;
    await until(isThere, 20_000, "the writers have made the key");
  }

  rule(name: string, ...rules: readonly string[]): void {
    const key = defined(this.world.state.thresholdKeys.get(name)?.publicKey, "a key");
    this.world.change({ kind: "grant", publishers: [key], needs: 1, name, trees: rules });
  }

  async file(path: string, text: string): Promise<Change> {
    const bytes = Buffer.from(text);
    const digest = sha256(bytes);
    await this.blobs.putSmall([{ digest, bytes }]);
    return {
      path,
      leaf: { kind: "file", digest, size: bytes.length, executable: false },
      expect: "anything",
    };
  }

  /** Publishes changes, and returns the outcome. */
  async publish(...changes: readonly Change[]): Promise<string> {
    const update = this.world.update("files", changes);
    return this.outcomeOf(await this.submit(update, [0, 1, 2, 3]));
  }

  /** Submits an update that some writers have. */
  async submit(update: SignedUpdate, heldBy: readonly number[]): Promise<Digest> {
    const { digest } = update.record.changes;
    const bytes = defined(this.world.lists.get(digest), "a change list");
    await this.blobs.putSmall([{ digest, bytes }]);
    this.say(0, messageKinds.update, update.wire);
    for (const by of heldBy) this.say(by, messageKinds.held, encodeHeld([update.id]));
    return update.id;
  }

  async outcomeOf(id: Digest, waitMs = 30_000): Promise<string> {
    const stored = () => this.world.data.get(stateKeys.update(id));
    await until(async () => stored() !== undefined, waitMs, "the update is finished");
    const outcome = decodeOutcome(defined(stored(), "an outcome"));
    return outcome.ok ? `${outcome.value.outcome} ${outcome.value.conflicts.join(" ")}`.trim() : "";
  }

  get files(): ReadonlyMap<string, Leaf> {
    const get = (root: Digest) => this.world.data.get(stateKeys.node(root));
    const directories = new DirectoryStore(get, () => undefined);
    const found = lookup(directories, this.world.state.trees, ["files"]);
    if (found?.kind !== "directory") return new Map();
    return new Map([...leavesOf(directories, found.root)].map(({ path, leaf }) => [path, leaf]));
  }

  async textOf(path: string): Promise<string> {
    const leaf = this.files.get(path);
    return leaf?.kind === "file" ? Buffer.from(await this.blobs.read(leaf.digest)).toString() : "";
  }
}

async function writeKey(
  directory: string,
  { publicKey, seed }: { readonly publicKey: string; readonly seed: Uint8Array },
): Promise<void> {
  await mkdir(directory);
  const key = { version: 1, role: "block", publicKey, seed: Buffer.from(seed).toString("hex") };
  await writeFile(join(directory, "block.json"), JSON.stringify(key), { mode: 0o600 });
}
