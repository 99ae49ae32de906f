import type { FastifyRequest } from "fastify";
import {
  BoundedMap,
  codeOf,
  type Digest,
  defined,
  encodePath,
  Height,
  InvariantError,
} from "../../../core/base/index.ts";
import {
  descend,
  type Entry,
  isInForce,
  type Leaf,
  lookup,
  type MissingNodeError,
  type Notice,
} from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import {
  AbsentError,
  isLocalIoError,
  locateContent,
  type MirrorClient,
  NoHonestServerError,
} from "../../client/verify/index.ts";
import { type DelayedView, VerifiedHistory } from "../../client/waiting-period/index.ts";
import { BusyError } from "../../shared/async/index.ts";
import type { TreeHost } from "../gateway/index.ts";
import type { PinnedTrees } from "../store/index.ts";
import type { CachedRange } from "./content-cache.ts";
import type { HeadCache } from "./head-cache.ts";

type File = Extract<Leaf, { kind: "file" }>;

/** The number of cached directory nodes. Each takes about a kilobyte. */
const nodesMax = 50_000;
/** The number of cached paths with the digest of their content. */
const pathsMax = 50_000;
/** The number of pairs of height and tree whose requested paths are counted. */
const countedTreesMax = 1000;

/**
 * Number of paths requested in a tree → the number of its directory nodes to prefetch at that point, at most. Bound:
 * two constant entries.
 */
const prefetchThresholds: ReadonlyMap<number, number> = new Map([
  [2, 500],
  [4, 5000],
]);

interface Located {
  readonly file: File;
  readonly height: number;
  /** `TREE/path`. */
  readonly path: string;
}

function refuseDigest(): never {
  throw new InvariantError("a proxy reads content by its leaf");
}

interface FirstSeen {
  readonly digest: Digest;
  readonly sinceMs: number;
}

/** Trees as a proxy serves them. It fetches everything on request from untrusted servers, and verifies it. */
export class LightHost implements TreeHost {
  readonly archive: TreeHost["archive"];
  readonly takedowns: TreeHost["takedowns"];
  readonly network: TreeHost["network"];
  readonly externalUrl: string | undefined;
  readonly enforcedPeriodMs: number | undefined;
  /** All content can be fetched, through {@link readerFor}. */
  readonly blobs: TreeHost["blobs"] = { has: () => true, stream: refuseDigest, lend: refuseDigest };
  readonly #client: MirrorClient;
  readonly #heads: HeadCache;
  readonly #history: VerifiedHistory;
  readonly #read: (range: CachedRange) => AsyncGenerator<Uint8Array>;
  /** Where each leaf was looked up. Bound: one weak entry per request or cached response. */
  readonly #located = new WeakMap<object, Located>();
  readonly #firstSeen = new BoundedMap<string, FirstSeen>(pathsMax, "all");
  /** Height and tree → number of paths whose directories were fetched one by one. */
  readonly #fetchedPaths = new BoundedMap<string, number>(countedTreesMax, "all");
  /**
   * Requests for which the directories on the path were fetched already. Bound: one weak entry per request in progress.
   */
  readonly #pathFetched = new WeakSet<FastifyRequest>();

  constructor(options: {
    readonly client: MirrorClient;
    readonly heads: HeadCache;
    /** Yields verified content. */
    readonly read: (range: CachedRange) => AsyncGenerator<Uint8Array>;
    readonly network?: TreeHost["network"];
    readonly externalUrl?: string | undefined;
    readonly periodMs?: number | undefined;
  }) {
    this.externalUrl = options.externalUrl;
    this.enforcedPeriodMs = options.periodMs;
    this.network = options.network;
    this.#client = options.client;
    this.#heads = options.heads;
    this.#history = new VerifiedHistory(options.client);
    this.#read = options.read;
    this.archive = this.#archive();
    const notices = (content: Digest): readonly Notice[] =>
      this.#heads.notices?.aboutFetched(content) ?? [];
    this.takedowns = {
      notices,
      followed: (content) => notices(content).filter(isInForce),
      localReason: () => undefined,
    };
  }

  get servedHeight(): number {
    return this.#heads.last?.height ?? 0;
  }

  get upstreamUrl(): string | undefined {
    return this.#client.servers[0];
  }

  status(): { readonly moniker: string } {
    return { moniker: "smalti light" };
  }

  readerFor(leaf: object): Pick<TreeHost["blobs"], "stream" | "lend"> {
    const { file, height, path } = defined(
      this.#located.get(leaf),
      "a file is looked up before it is read",
    );
    locateContent(this.#client, file.digest, path);
    const url = `/@${height}/${encodePath(path)}`;
    return {
      stream: (_, start, end) => this.#read({ file, url, start, end }),
      lend: (_, { start, end }) => this.#read({ file, url, start, end, isBorrowed: true }),
    };
  }

  #archive(): TreeHost["archive"] {
    const client = this.#client;
    const heads = this.#heads;
    const firstSeen = this.#firstSeen;
    return {
      get directories() {
        return client.directories;
      },
      height: (height) => {
        const head = heads.last?.height === height ? heads.last : heads.pinned(height);
        return head && { height: Height(head.height), trees: head.trees, tsMs: head.tsMs };
      },
      entry: (record, tree, names) => {
        const entry = lookup(client.directories, record.trees, [tree, ...names]);
        return this.#locate(entry, record, [tree, ...names].join("/"));
      },
      descend: (record, path) => {
        const { entry, depth } = descend(client.directories, record.trees, path);
        if (depth < path.length) this.#locate(undefined, record, path.join("/"));
        return { depth, entry: this.#locate(entry, record, path.slice(0, depth).join("/")) };
      },
      // A tree does not prove when a path last changed. The proxy gives the time of the state in which it first saw the
      // content. That is never before the change, so no client keeps an outdated file.
      changedMs: (tree, path, height) =>
        height === this.servedHeight
          ? (firstSeen.get(`${tree}/${path}`)?.sinceMs ?? heads.dateMs)
          : heads.pinned(height)?.tsMs,
    };
  }

  /** Notes what a path holds. A file is returned as a copy, since equal directories share their entries. */
  #locate(entry: Entry | undefined, { height }: PinnedTrees, path: string): Entry | undefined {
    // A past height counts too: under a waiting period, it is served at the same URL.
    if (entry?.kind !== "file" || this.#firstSeen.get(path)?.digest !== entry.digest)
      this.#firstSeen.delete(path);
    if (entry?.kind !== "file") return entry;
    if (height === this.servedHeight && !this.#firstSeen.has(path))
      this.#firstSeen.set(path, { digest: entry.digest, sinceMs: this.#heads.dateMs });
    const file = { ...entry };
    this.#located.set(file, { file, height, path });
    return file;
  }

  pin(height: number): Promise<void> {
    return height === this.servedHeight ? Promise.resolve() : this.#heads.pin(height);
  }

  async heightAt(tsMs: number): Promise<number> {
    const { last } = this.#heads;
    if (last === undefined || tsMs >= last.tsMs) return this.servedHeight;
    return this.#client.heightAt(tsMs, last);
  }

  delayed(periodMs: number): DelayedView | undefined {
    const { last } = this.#heads;
    return last && this.#history.view(last, periodMs);
  }

  async preparePath(height: number, tree: string, path: string): Promise<boolean> {
    try {
      await this.pin(height);
      await this.#client.entry(await this.#history.head(height), tree, path);
    } catch (error) {
      if (error instanceof NoHonestServerError) return false;
      if (!(error instanceof AbsentError)) throw error;
    }
    return true;
  }

  refetchBlob(): void {
    // Every request fetches its content itself.
  }

  mapError(error: unknown): { readonly status: number; readonly code: string } {
    if (error instanceof BusyError) return { status: 503, code: "BUSY" };
    if (isLocalIoError(error)) return { status: 500, code: "STORAGE_WRITE_FAILED" };
    return { status: 502, code: codeOf(error) || "NO_SERVER" };
  }

  /** Gets the newest state before a request is handled. */
  async prepare(): Promise<void> {
    this.#client.trim(nodesMax);
    await this.#heads.newest();
  }

  async fetchNode({ root }: MissingNodeError, request: FastifyRequest): Promise<void> {
    await this.#fetchBelow(root, request);
    await this.#heads.openNotices();
  }

  /**
   * The first call for a request fetches all nodes along its path at once. After that, only a directory listing and
   * the takedown notices can lack nodes.
   */
  async #fetchBelow(root: Digest, request: FastifyRequest): Promise<void> {
    const isFirst = !this.#pathFetched.has(request);
    this.#pathFetched.add(request);
    const location = isFirst ? parseLocation(request.raw.url ?? "/", this.servedHeight) : undefined;
    if (location === undefined) return this.#client.fetchDirectory(root);
    const { last } = this.#heads;
    const head = last?.height === location.height ? last : this.#heads.pinned(location.height);
    if (head === undefined) return this.#client.fetchDirectory(root);
    await this.#client.fetchPathNodes(location.path, head);
    this.#prefetchIfPopular(location.path, head);
  }

  /** Prefetches the directories of a tree once many of its paths were requested. */
  #prefetchIfPopular(path: string, head: PinnedTrees | VerifiedHead): void {
    const [tree = ""] = path.split("/");
    const key = `${head.height} ${tree}`;
    const count = (this.#fetchedPaths.get(key) ?? 0) + 1;
    this.#fetchedPaths.set(key, count);
    const nodesMax = prefetchThresholds.get(count);
    if (nodesMax === undefined) return;
    const entry = lookup(this.#client.directories, head.trees, [tree]);
    if (entry?.kind === "directory")
      void this.#client.prefetch(entry.root, nodesMax).catch(() => undefined);
  }
}

/** Returns the height and the `TREE/path` of a URL. `undefined` if it names no path in a tree. */
function parseLocation(
  url: string,
  servedHeight: number,
): { readonly height: number; readonly path: string } | undefined {
  try {
    const decoded = decodeURIComponent(url.split("?")[0] ?? "/");
    const [, pinned, rest = ""] = /^(?:\/@(\d{1,15}))?\/(.*?)\/?$/.exec(decoded) ?? [];
    return rest === "" || rest.startsWith("@")
      ? undefined
      : { height: pinned === undefined ? servedHeight : Number(pinned), path: rest };
  } catch {
    return undefined;
  }
}
