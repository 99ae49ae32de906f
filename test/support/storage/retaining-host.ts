import assert from "node:assert/strict";
import { SimBlobStore, SimStateStore } from "../../../sim/index.ts";
import type { Config } from "../../../src/app/host/config/index.ts";
import { ChangeLists } from "../../../src/app/host/content/index.ts";
import { GarbageCollector, MirroredTrees } from "../../../src/app/host/retention/index.ts";
import type { PastOutcome } from "../../../src/app/host/retention/past-directories.ts";
import { Retainer } from "../../../src/app/host/retention/retainer.ts";
import { Archive } from "../../../src/app/host/store/index.ts";
import { createMetrics } from "../../../src/app/host/telemetry/index.ts";
import { type Digest, Height, runToEnd } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  type Change,
  DirectoryStore,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { encodeHeightRecord } from "../../../src/core/mirror/records.ts";
import { recordingHistory } from "../../../src/core/mirror/tree/path-history.ts";
import type { BlobStore, StateStore } from "../../../src/io/ports/index.ts";
import { noTakedowns } from "./no-takedowns.ts";

/** The digest of a file with this text. */
export const digestOfText = (text: string): Digest => sha256(Buffer.from(text));

/** The change that gives a path this text, or deletes it. */
export function changeTo(path: string, text: string | undefined): Change {
  if (text === undefined) return { path, leaf: undefined, expect: "anything" };
  const [digest, size] = [digestOfText(text), text.length];
  return { path, leaf: { kind: "file", digest, size, executable: false }, expect: "anything" };
}

interface HostOptions {
  readonly retain: Partial<Config["retain"]>;
  readonly trees?: readonly string[];
  readonly protocol?: number;
  readonly state?: StateStore;
  readonly blobs?: BlobStore;
}

/** The stores of a host, with heights that are written directly, and a garbage collector on them. */
export class RetainingHost {
  readonly state: StateStore;
  readonly blobs: BlobStore;
  readonly archive: Archive;
  /** The fields of the replicated state that garbage collection reads. */
  readonly executed = {
    height: Height(0),
    trees: undefined as Digest | undefined,
    tsMs: 0,
    protocol: 2,
    log: { size: 0 },
    commit: { index: 0 },
    pending: new Map(),
    stages: new Map(),
    embargoes: new Map(),
    signings: new Map(),
  };
  recoveredUntil = 0;
  /** Executed heights that are not served yet. */
  lag = 0;
  /** The result of fetching past directories. */
  past: PastOutcome = "complete";
  /** Directory nodes read through {@link archive}. */
  nodeReads = 0;
  readonly #options: HostOptions;

  constructor(options: HostOptions) {
    this.#options = options;
    this.executed.protocol = options.protocol ?? 2;
    const state = options.state ?? new SimStateStore((work) => queueMicrotask(work));
    this.state = state;
    this.blobs = options.blobs ?? new SimBlobStore();
    const get = (key: string): Uint8Array | undefined => {
      if (key.startsWith("n/")) this.nodeReads++;
      return state.get(key);
    };
    this.archive = new Archive({ get, range: (range) => state.range(range) } as StateStore);
  }

  store(texts: readonly string[]): Promise<void> {
    const blobs = texts.map((text) => ({ digest: digestOfText(text), bytes: Buffer.from(text) }));
    return this.blobs.putSmall(blobs);
  }

  has(text: string): boolean {
    return this.blobs.has(digestOfText(text));
  }

  /** Makes a height, a minute after the last. `files` maps paths to texts; `undefined` deletes. */
  async publish(tree: string, files: Readonly<Record<string, string | undefined>>): Promise<void> {
    await this.store(Object.values(files).filter((text) => text !== undefined));
    this.execute(tree, files);
  }

  /** Like {@link publish}, without the content. */
  execute(tree: string, files: Readonly<Record<string, string | undefined>>): void {
    const { state, executed } = this;
    const writes = new Map<string, Uint8Array>();
    const get = (key: string): Uint8Array | undefined => writes.get(key) ?? state.get(key);
    const directories = new DirectoryStore(
      (root) => get(stateKeys.node(root)),
      (root, node) => writes.set(stateKeys.node(root), node),
    );
    const changes = Object.entries(files).map(([path, text]) => changeTo(path, text));
    const inTree = changes.map((change) => ({ ...change, path: `${tree}/${change.path}` }));
    const applied = applyChanges(directories, executed.trees, inTree);
    assert.ok(applied.kind === "applied");
    executed.trees = applied.root;
    executed.height = Height(executed.height + 1);
    executed.tsMs += 60_000;
    const put = (key: string, value: Uint8Array): void => void writes.set(key, value);
    runToEnd(recordingHistory({ tree, baseHeight: 0, changes }, { get, put, at: executed }));
    const id = digestOfText(`update ${executed.height}`);
    const cause = { policy: id, leaf: 0, by: id, tree, changes: id, changesBytes: 1 };
    put(stateKeys.height(executed.height), encodeHeightRecord({ ...executed, ...cause }));
    state.write(writes);
  }

  /** Returns the collector of a host that has just started. */
  collector(): GarbageCollector {
    const { state, blobs, archive, executed, recoveredUntil, lag } = this;
    const defaults = { heights: "all", history: "all", daily: 0, monthly: 0, every_s: 3600 };
    const retain = { ...defaults, ...this.#options.retain } as Config["retain"];
    const options = { isNew: true, hasAdoptionQuota: false };
    const retainer = new Retainer({
      takedowns: noTakedowns,
      retain,
      holdings: new MirroredTrees(this.#options.trees ?? [], state, options),
      state,
      archive,
      newest: () => executed.height,
      fileLookup: () => () => undefined,
    });
    const deps = {
      config: { retain },
      store: { state, blobs, recoveredUntil },
      archive,
      heads: {
        get servedHeight() {
          return executed.height - lag;
        },
      },
      content: {
        height: Number.POSITIVE_INFINITY,
        retainer,
        fetchDirectories: async () => this.past,
      },
      role: { state: executed },
      fetcher: {
        lists: new ChangeLists(blobs),
        fetchAvailable: async (wanted: ReadonlyMap<Digest, number>) => wanted.size,
      },
      metrics: createMetrics(),
      log: { info: () => undefined },
    };
    return new GarbageCollector(deps as never, undefined);
  }
}
