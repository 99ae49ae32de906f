import { CodedError, type Digest, defined, type Result } from "../../../../core/base/index.ts";
import {
  type Difference,
  type DirectoryNode,
  type DirectoryStore,
  differences,
  type Entry,
  type Leaf,
  leavesOf,
  parsePath,
} from "../../../../core/mirror/index.ts";
import {
  checkConsistency,
  checkPathProof,
  lookupInNodes,
  proofText,
  readConsistency,
  readPathProof,
  type Trust,
  type VerifiedHead,
  writeConsistency,
  writePathProof,
} from "../../../../core/proof/index.ts";
import { call, consistencyEndpoint, heightAtEndpoint, urlAt } from "../../../shared/api/index.ts";
import { ServerError } from "../../../shared/http/index.ts";
import { additionsOf, rootOfLeaves } from "../../local/index.ts";
import { asEpochTrust, type EpochTrust, verifyAcrossEpochs } from "../trust/epoch-trust.ts";
import { isProofOf } from "../trust/witnessed-heads.ts";
import { ContentClient } from "./content-client.ts";
import { FetchedNodes } from "./fetched-nodes.ts";
import type { HeadOptions } from "./head-reader.ts";
import { HeadReader } from "./head-reader.ts";
import { heightPastResets } from "./height-past-resets.ts";
import { invalidResponse, type PoolOptions } from "./server-pool.ts";

/** The requested tree or path provably does not exist. */
export class AbsentError extends CodedError {
  override readonly name = "AbsentError";
  declare readonly code: "NOT_FOUND";
  constructor(message = "", options?: ErrorOptions) {
    super("NOT_FOUND", message, options);
  }
}

/** What other modules need of a client, and the library does not offer. */
interface ClientInternals {
  readonly nodes: FetchedNodes;
  readonly heads: HeadReader;
  readonly trust: EpochTrust;
}

/** Bound: one weak entry per client. */
const internals = new WeakMap<MirrorClient, ClientInternals>();

/** Returns the parts of a client that are not public. */
export function internalsOf(client: MirrorClient): ClientInternals {
  return defined(internals.get(client), "a client has been constructed");
}

/**
 * Reads trees from untrusted hosts and static mirrors.
 * Everything that it returns has been verified against the genesis. A server that
 * fails or sends invalid data is replaced by the next; methods throw {@link NoHonestServerError} if none is left.
 */
export class MirrorClient extends ContentClient {
  readonly #trust: EpochTrust;
  readonly #nodes: FetchedNodes;
  readonly #heads: HeadReader;

  constructor(
    options: PoolOptions &
      HeadOptions & {
        /** The network to verify against, from its genesis. */
        readonly trust: Trust;
      },
  ) {
    super(options);
    this.#nodes = new FetchedNodes(this.pool);
    const { trust } = options;
    this.#trust = asEpochTrust(trust);
    this.pool.sources.trust = this.#trust;
    this.#heads = new HeadReader(this.pool, this.#trust, options);
    internals.set(this, { nodes: this.#nodes, heads: this.#heads, trust: this.#trust });
  }

  /**
   * Returns the state at `height` or, by default, the newest state of the first server that responds. That state may be
   * old; {@link newestHead} checks its freshness.
   */
  head(height?: number): Promise<VerifiedHead> {
    return this.#heads.at(height);
  }

  /**
   * Returns the newest state that any server proves, so one stale server cannot hold a client back. It is never older
   * than a state seen before, nor than `maxAgeS`. Throws {@link StaleError}, {@link ForkError}, {@link
   * NoHonestServerError}. With `prefetch`, a `TREE/path`, it fetches the directories along that path while it checks
   * the state, which saves a round trip.
   */
  newestHead({ prefetch }: { readonly prefetch?: string | undefined } = {}): Promise<VerifiedHead> {
    const names = prefetch?.split("/").filter((name) => name !== "");
    return this.#heads.newest(({ trees }) => names && this.#nodes.expect(trees, names));
  }

  /**
   * Records the state in a verified receipt as seen, so that {@link newestHead} refuses older ones. Ignores a state that
   * is older than one seen before. Sends no request.
   */
  remember(state: VerifiedHead): Promise<void> {
    return this.#heads.remember(state);
  }

  /**
   * Returns the last height at or before a time (POSIX milliseconds), or 0. `known` is the newest state that the caller
   * knows; default: {@link newestHead}. Verifies the height and the next one.
   */
  async heightAt(tsMs: number, known?: VerifiedHead): Promise<number> {
    const newest = known ?? (await this.newestHead());
    if (newest.tsMs <= tsMs) return newest.height;
    return this.pool.small<number>("the height at a time", async (server, options) => {
      const height = await call(server, heightAtEndpoint, { tsMs }, options);
      if (height === undefined) return invalidResponse("returned no height");
      if (height >= newest.height || (height > 0 && (await this.head(height)).tsMs > tsMs))
        return invalidResponse("returned a later height");
      const next = await this.head(height + 1);
      const history = { network: this.#trust.network, newest, head: (at: number) => this.head(at) };
      if (next.tsMs > tsMs) return { ok: true, value: await heightPastResets(tsMs, next, history) };
      // An honest server that lags behind gives its own newest height.
      const url = urlAt(server, heightAtEndpoint, { tsMs });
      throw new ServerError(url, 404, "NOT_FOUND", "the server does not know the height yet");
    });
  }

  // ── proofs ──

  /** Returns a verified proof of the entry at `TREE/path` at a height. */
  async proof(path: string, height: number): Promise<string> {
    const witnessed = await this.#heads.witnessed?.at(height);
    return this.pool.small(`a proof of ${path}`, async (server, options) => {
      const text = proofText(await this.pool.sources.of(server).proof({ height, path }, options));
      if (!text.ok) return text;
      const check = () => checkPathProof(this.#trust, text.value);
      const proven = await verifyAcrossEpochs(this.#trust, server, check, options.signal);
      if (!proven.ok) return proven;
      if (proven.value.path !== path || proven.value.height !== height)
        return invalidResponse(
          `sent a proof of ${proven.value.path} at height ${proven.value.height}`,
        );
      const parsed = readPathProof(text.value);
      if (witnessed && parsed.ok && !isProofOf(witnessed, parsed.value))
        return invalidResponse("sent a proof of trees that the log witnesses have not cosigned");
      return this.#withHops(parsed, writePathProof);
    });
  }

  /**
   * Returns a verified proof that the transparency log of `from` leaves is a prefix of that of `to` (default: the
   * newest).
   */
  consistency(from: number, to?: number): Promise<string> {
    return this.pool.small(`a consistency proof from log size ${from}`, async (server, options) => {
      const text = proofText(await call(server, consistencyEndpoint, { from, to }, options));
      if (!text.ok) return text;
      const check = () => checkConsistency(this.#trust, text.value);
      const checked = await verifyAcrossEpochs(this.#trust, server, check, options.signal);
      if (!checked.ok) return checked;
      return this.#withHops(readConsistency(text.value), writeConsistency);
    });
  }

  /** Adds the hops (epoch-change proofs) to the current epoch, so that the genesis alone verifies the proof offline. */
  #withHops<T>(parsed: Result<T>, write: (proof: T) => string): Result<string> {
    const { hops } = this.#trust;
    return parsed.ok ? { ok: true, value: write({ ...parsed.value, hops }) } : parsed;
  }

  // ── trees ──

  /** Returns the entry at `path` of a tree. The empty path is the root directory. Throws {@link AbsentError}. */
  async entry(head: VerifiedHead, tree: string, path: string): Promise<Entry> {
    const trimmed = path.replace(/\/$/, "");
    const names = trimmed === "" ? { ok: true as const, value: [] } : parsePath(trimmed);
    if (!names.ok) throw new AbsentError(`${path} is not a valid path: ${names.error.detail}`);
    const list = names.value;
    const entry = await this.#nodes.entry(head.trees, [tree, ...list]);
    if (entry === undefined)
      throw new AbsentError(
        `${tree}/${path} does not exist at height ${head.height}${head.height === 0 ? ": nothing is published yet" : ""}`,
      );
    return entry;
  }

  /** Returns the entries of the directory whose digest is `root`; none for `undefined`. */
  async list(root: Digest | undefined): Promise<ReturnType<DirectoryStore["list"]>> {
    await this.#nodes.load(root, false);
    return this.#nodes.lookUp((store) => store.list(root));
  }

  /** Returns all leaves of a tree by path; none if the tree is absent. */
  async leaves(head: VerifiedHead, tree: string): Promise<ReadonlyMap<string, Leaf>> {
    const entry = await this.#nodes.entry(head.trees, [tree]);
    if (entry?.kind !== "directory") return new Map();
    return this.leavesBelow(entry.root);
  }

  /** Returns all leaves below a directory by path, including subdirectories. */
  async leavesBelow(root: Digest): Promise<ReadonlyMap<string, Leaf>> {
    await this.#nodes.load(root, true);
    const leaves = new Map<string, Leaf>();
    for (const { path, leaf } of leavesOf(this.#nodes.store, root)) leaves.set(path, leaf);
    return leaves;
  }

  /** Returns the root directory of a tree, `undefined` if the tree is absent. */
  async rootOf(head: VerifiedHead | undefined, tree: string): Promise<Digest | undefined> {
    const entry = head && (await this.#nodes.entry(head.trees, [tree]));
    return entry?.kind === "directory" ? entry.root : undefined;
  }

  /**
   * Returns the differences between a tree (`before`, may be absent) and local leaves (`after`), in path order. Fetches
   * only those directories of the tree that have no identical local one.
   */
  async differences(
    head: VerifiedHead | undefined,
    tree: string,
    local: ReadonlyMap<string, { readonly leaf: Leaf }>,
  ): Promise<readonly Difference[]> {
    const before = await this.rootOf(head, tree);
    if (before === undefined) return additionsOf(local);
    const localNodes = new Map<Digest, Uint8Array>();
    const after = rootOfLeaves(local, localNodes);
    for (const [digest, node] of localNodes) this.#nodes.add(digest, node);
    await this.#nodes.load(before, true, (digest) => localNodes.has(digest));
    return [...differences(this.#nodes.store, { before, after })];
  }

  /**
   * The directories fetched so far. A lookup throws `MissingNodeError` if it needs a node that has not been fetched.
   */
  get directories(): DirectoryStore {
    return this.#nodes.store;
  }

  /**
   * Fetches the directory nodes along `TREE/path` of a verified state, in one request. The nodes need no other proof:
   * their digests link them to the root of the state.
   */
  async fetchPathNodes(
    path: string,
    { height, trees }: Pick<VerifiedHead, "height" | "trees">,
  ): Promise<void> {
    await this.pool.small<undefined>(`the directories above ${path}`, async (server, options) => {
      const bytes = await this.pool.sources.of(server).proof({ height, path }, options);
      const text = proofText(bytes);
      const parsed = text.ok ? readPathProof(text.value) : text;
      if (!parsed.ok) return parsed;
      const entry = lookupInNodes(parsed.value.nodes, trees, { path: path.split("/") });
      if (!entry.ok) return entry;
      this.#nodes.addPath(parsed.value.nodes);
      this.pool.sources.hints.addLookup(path, entry.value);
      return { ok: true, value: undefined };
    });
  }

  /** @deprecated Use {@link fetchPathNodes}. */
  bringWay(path: string, head: Pick<VerifiedHead, "height" | "trees">): Promise<void> {
    return this.fetchPathNodes(path, head);
  }

  /** Fetches the directories below `root` breadth first, at most `nodesMax` nodes. */
  prefetch(root: Digest, nodesMax: number): Promise<void> {
    return this.#nodes.prefetch(root, nodesMax);
  }

  /** Fetches directory nodes together. Returns a function that reads them, until {@link trim} clears the cache. */
  fetchNodes(
    digests: Iterable<Digest>,
    options: {
      /** Whether only the returned function needs the nodes, so that the cache does not grow with a large tree. */
      readonly isTransient?: boolean;
      /** For transient nodes: whether the other nodes of their directories are needed next. */
      readonly isWhole?: boolean;
    } = {},
  ): Promise<(digest: Digest) => DirectoryNode> {
    if (options.isTransient !== true) return this.#nodes.loadAll(digests);
    return this.#nodes.loadTransient(digests, options.isWhole === true);
  }

  /** Fetches all nodes of one directory, without its subdirectories. */
  fetchDirectory(root: Digest): Promise<void> {
    return this.#nodes.load(root, false);
  }

  /** @deprecated Use {@link fetchDirectory}. */
  bringDirectory(root: Digest): Promise<void> {
    return this.fetchDirectory(root);
  }

  /** Clears the cache of directory nodes if it has more than `nodesMax`. A long-lived client must call it regularly. */
  trim(nodesMax: number): void {
    this.#nodes.trim(nodesMax);
  }
}
