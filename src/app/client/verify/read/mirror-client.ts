import { CodedError, type Digest, defined, type Result } from "../../../../core/base/index.ts";
import {
  type Difference,
  type DirectoryNode,
  type DirectoryStore,
  differences,
  type Entry,
  type Leaf,
  leavesOf,
  noticesTree,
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
import { fanOut, OrderedSelector, ServerError } from "../../../shared/http/index.ts";
import { additionsOf, rootOfLeaves } from "../../local/index.ts";
import { EpochTrust, verifyAcrossEpochs } from "../trust/epoch-trust.ts";
import { findConvicted } from "../trust/evidence.ts";
import { checkAge } from "../trust/head-age.ts";
import {
  advanceMark,
  compareWithMark,
  type HighWaterMark,
  isNewer,
  type MarkStore,
  MemoryMarkStore,
  pastEpochError,
  refoundingAfter,
  retryWhileBehind,
  withSeen,
} from "../trust/high-water.ts";
import { consistencyFromTiles } from "../trust/tiles.ts";
import { isProofOf, type LogWitnessOptions, WitnessedHeads } from "../trust/witnessed-heads.ts";
import type { WritersClock } from "../trust/writers-clock.ts";
import { ContentClient } from "./content-client.ts";
import { FetchedNodes } from "./fetched-nodes.ts";
import { invalidResponse, type PoolOptions, quorumOf, smallHedgeMs } from "./server-pool.ts";
import type { ReceivedHead } from "./sources.ts";

/** The requested tree or path provably does not exist. */
export class AbsentError extends CodedError {
  override readonly name = "AbsentError";
  declare readonly code: "NOT_FOUND";
  constructor(message = "", options?: ErrorOptions) {
    super("NOT_FOUND", message, options);
  }
}

/**
 * Milliseconds to wait for further heads after the first one (`first` or `patient`) and after those of a quorum (`quorum`): a
 * multiple of the time that the first head took, within bounds.
 */
const grace = {
  first: { minMs: 300, maxMs: 1500, factor: 4 },
  patient: { minMs: 5000, maxMs: 10_000, factor: 4 },
  quorum: { minMs: 50, maxMs: 500, factor: 2 },
};

function graceFor(firstMs: number, { minMs, maxMs, factor }: (typeof grace)["first"]): number {
  return Math.min(maxMs, Math.max(minMs, factor * firstMs));
}

const dayS = 86_400;

interface SmallRequestOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly onProgress: () => void;
}

type Clock = Pick<WritersClock, "nowMs">;

/** What other modules need of a client, and the library does not offer. */
interface ClientInternals {
  readonly nodes: FetchedNodes;
  /** Returns the newest state that any server proves, however old it is. */
  latestHead(): Promise<VerifiedHead>;
  /** Returns the root of the takedown notices at a state or, if this client has read later ones, of those. */
  noticesRoot(head: VerifiedHead): Promise<Digest | undefined>;
  /** The time by this client's clock, POSIX milliseconds. */
  nowMs(): Promise<number>;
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
  readonly #marks: MarkStore | undefined;
  readonly #witnessed: WitnessedHeads | undefined;
  readonly #maxAgeS: number;
  readonly #clock: Clock | undefined;
  readonly #firstGrace: (typeof grace)["first"];
  /** Newest lease seen before, POSIX seconds. */
  #seenS = 0;
  readonly #nodes: FetchedNodes;
  /** Resolves once the heads so far are compared and stored. */
  #markUpdates: Promise<unknown> = Promise.resolve();

  constructor(
    options: PoolOptions & {
      /** The network to verify against, from its genesis. */
      readonly trust: Trust;
      /**
       * Where the client remembers the newest head that it has seen, to detect a rollback to an older certified state.
       * Default: in memory. A `MarkFile` persists it. `none` disables the check.
       */
      readonly marks?: MarkStore | "none";
      /** Maximum age in seconds of the lease of the newest head. Default: one day. `Infinity` accepts any age. */
      readonly maxAgeS?: number;
      /** Whether {@link newestHead} waits seconds for a quorum of the servers, so that a quick stale one cannot win. */
      readonly isPatient?: boolean;
      /** The time source for `maxAgeS`. Default: the clock of this machine. */
      readonly clock?: Clock | undefined;
      /** Restricts all states to those that outside witnesses have cosigned. Others throw LOG_NOT_COSIGNED. */
      readonly logWitnesses?: LogWitnessOptions | undefined;
    },
  ) {
    super(options);
    this.#nodes = new FetchedNodes(this.pool);
    const { trust } = options;
    this.#trust = trust instanceof EpochTrust ? trust : new EpochTrust(trust);
    this.pool.sources.trust = this.#trust;
    const { marks = new MemoryMarkStore() } = options;
    this.#marks = marks === "none" ? undefined : marks;
    this.#maxAgeS = options.maxAgeS ?? dayS;
    this.#clock = options.clock;
    this.#firstGrace = options.isPatient === true ? grace.patient : grace.first;
    const { logWitnesses } = options;
    if (logWitnesses !== undefined && logWitnesses.policy.quorum !== "none")
      this.#witnessed = new WitnessedHeads(logWitnesses, this.pool, this.#trust);
    internals.set(this, {
      nodes: this.#nodes,
      latestHead: () => this.#latestHead(),
      noticesRoot: (head) => this.#noticesRoot(head),
      nowMs: async () => this.#clock?.nowMs() ?? Date.now(),
    });
  }

  /** Sends a hedged request for a small response, so that a hanging server does not delay the result. */
  #requestSmall<T>(
    description: string,
    attempt: (server: string, options: SmallRequestOptions) => Promise<Result<T>>,
  ): Promise<T> {
    const { timeoutMs } = this.pool;
    return this.pool.first(
      description,
      (server, signal) =>
        attempt(server, { timeoutMs, signal, onProgress: this.pool.timeRequest(server) }),
      {
        hedgeMs: smallHedgeMs,
      },
    );
  }

  /**
   * Returns the state at `height` or, by default, the newest state of the first server that responds. That state may be
   * old; {@link newestHead} checks its freshness.
   */
  async head(height?: number): Promise<VerifiedHead> {
    if (this.#witnessed === undefined) return this.#certifiedHead(height);
    if (height !== undefined) return this.#witnessed.at(height);
    return this.#witnessed.upTo(await this.#certifiedHead());
  }

  #certifiedHead(height?: number): Promise<VerifiedHead> {
    const description = height === undefined ? "the newest state" : `the state at height ${height}`;
    return this.#requestSmall(description, async (server, options) => {
      const head = await this.pool.sources.head(server, height, options);
      return head.ok ? { ok: true, value: head.value.verified } : head;
    });
  }

  /**
   * Returns the newest state that any server proves, so one stale server cannot hold a client back. It is never older
   * than a state seen before, nor than `maxAgeS`. Throws {@link StaleError}, {@link ForkError}, {@link
   * NoHonestServerError}. With `prefetch`, a `TREE/path`, it fetches the directories along that path while it checks
   * the state, which saves a round trip.
   */
  newestHead({ prefetch }: { readonly prefetch?: string | undefined } = {}): Promise<VerifiedHead> {
    return retryWhileBehind(() => this.#tryNewestHead(prefetch));
  }

  async #tryNewestHead(prefetch: string | undefined): Promise<VerifiedHead> {
    const acceptsAnyAge = this.#maxAgeS === Number.POSITIVE_INFINITY;
    const now = acceptsAnyAge ? undefined : this.#clock?.nowMs();
    const newest = (await this.#newestReported()) ?? (await this.#certifiedHead());
    // A state from before the current epoch cannot be the newest.
    const { network } = this.#trust;
    const isFromPastEpoch = newest.logSize < (network.parent?.at.size ?? 0);
    if (isFromPastEpoch) throw pastEpochError(newest.height, network.epoch);
    const witnessed = this.#witnessed && (await this.#witnessed.upTo(newest));
    const names = prefetch?.split("/").filter((name) => name !== "");
    if (names !== undefined) this.#nodes.expect((witnessed ?? newest).trees, names);
    await this.#serialise(() => this.#checkAndStoreMark(newest, witnessed?.height));
    const age = { maxAgeS: this.#maxAgeS, seenS: this.#seenS, nowMs: await now };
    checkAge(newest, age);
    if (witnessed !== undefined) checkAge(witnessed, { ...age, confirmers: "the log witnesses" });
    return witnessed ?? newest;
  }

  async #newestReported(): Promise<VerifiedHead | undefined> {
    let newest: VerifiedHead | undefined;
    const heads = new Map<string, unknown>();
    for (const [server, { verified, json }] of await this.#collectHeads()) {
      heads.set(server, json);
      if (newest === undefined || isNewer(verified, newest)) newest = verified;
    }
    for (const [server, detail] of await findConvicted(this.#trust, heads))
      this.pool.lie(server, "CONVICTED", detail);
    return newest;
  }

  /** Collects the heads of all servers that respond within a grace period after the first response. */
  async #collectHeads(): Promise<ReadonlyMap<string, ReceivedHead>> {
    const { servers, pool } = this;
    const startedMs = performance.now();
    let firstMs: number | undefined;
    const { responses, silent } = await fanOut<string, ReceivedHead>({
      selector: new OrderedSelector(servers, { atOnce: servers.length }),
      request: (server, { signal }) =>
        this.#fetchHead(server, signal).catch((error: unknown) => {
          if (!signal.aborted) pool.rememberFailure(server, error);
          throw error;
        }),
      graceMs: ({ size }) => {
        firstMs ??= performance.now() - startedMs;
        return graceFor(firstMs, size < quorumOf(servers.length) ? this.#firstGrace : grace.quorum);
      },
    });
    for (const server of silent) pool.rememberLate(server);
    return responses;
  }

  /**
   * Records the state in a verified receipt as seen, so that {@link newestHead} refuses older ones. Ignores a state that
   * is older than one seen before. Sends no request.
   */
  remember(state: VerifiedHead): Promise<void> {
    return this.#serialise(async () => {
      const mark = await this.#marks?.read();
      const next = withSeen(mark, state);
      if (next !== mark) await this.#marks?.write(next);
    });
  }

  async #latestHead(): Promise<VerifiedHead> {
    const latest = (await this.#newestReported()) ?? (await this.#certifiedHead());
    return this.#witnessed?.upTo(latest) ?? latest;
  }

  async #noticesRoot(head: VerifiedHead): Promise<Digest | undefined> {
    const root = await this.rootOf(head, noticesTree);
    // A committee that has ended could have invented the state.
    const isFromPastEpoch = head.logSize < (this.#trust.network.parent?.at.size ?? 0);
    return this.#serialise(async () => {
      const stored = await this.#marks?.read();
      // The heights of a lost history say nothing about those of the new one.
      if ([stored, stored?.receipt].some((one) => one && refoundingAfter(this.#trust, one)))
        return root;
      const mark = withSeen(stored, head);
      const seen = mark.notices;
      if (seen !== undefined && seen.height >= head.height) return seen.root;
      if (root !== undefined && root !== seen?.root && !isFromPastEpoch)
        await this.#marks?.write({ ...mark, notices: { root, height: head.height } });
      return root ?? seen?.root;
    });
  }

  /** Runs one change of the mark at a time: a concurrent call with an older head must not replace a newer mark. */
  #serialise<T>(change: () => Promise<T>): Promise<T> {
    const changed = this.#markUpdates.then(change);
    this.#markUpdates = changed.catch(() => undefined);
    return changed;
  }

  /** Checks a head against the high-water mark, and stores it before it is used. */
  async #checkAndStoreMark(head: VerifiedHead, witnessed: number | undefined): Promise<void> {
    if (this.#marks === undefined) return;
    const mark = await this.#marks.read();
    this.#seenS = Math.max(this.#seenS, mark?.leaseS ?? 0);
    const compare = (mark: HighWaterMark): Promise<void> =>
      this.#requestSmall<void>("a consistency proof for the transparency log", (server, options) =>
        compareWithMark(this.#trust, { mark, head }, (from, to) =>
          consistencyFromTiles((tile) => this.pool.sources.of(server).tile(tile, options), {
            from,
            to,
          }),
        ),
      );
    await Promise.all([mark?.receipt ?? [], mark ?? []].flat().map(compare));
    // Another program may have advanced the mark meanwhile.
    const stored = await this.#marks.read();
    const next = advanceMark(stored, head, witnessed);
    if (next !== stored) await this.#marks.write(next);
  }

  async #fetchHead(server: string, signal: AbortSignal): Promise<ReceivedHead> {
    const timeoutMs = this.pool.timeoutMs / 3;
    const onProgress = this.pool.timeRequest(server);
    const head = await this.pool.sources.head(server, undefined, { timeoutMs, signal, onProgress });
    if (head.ok) return head.value;
    const { code, detail } = head.error;
    this.pool.lie(server, code, detail);
    throw new CodedError(code, detail);
  }

  /**
   * Returns the last height at or before a time (POSIX milliseconds), or 0. `known` is the newest state that the caller
   * knows; default: {@link newestHead}. Verifies the height and the next one.
   */
  async heightAt(tsMs: number, known?: VerifiedHead): Promise<number> {
    const newest = known ?? (await this.newestHead());
    if (newest.tsMs <= tsMs) return newest.height;
    return this.#requestSmall<number>("the height at a time", async (server, options) => {
      const height = await call(server, heightAtEndpoint, { tsMs }, options);
      if (height === undefined) return invalidResponse("returned no height");
      if (height >= newest.height || (height > 0 && (await this.head(height)).tsMs > tsMs))
        return invalidResponse("returned a later height");
      if ((await this.head(height + 1)).tsMs > tsMs) return { ok: true, value: height };
      // An honest server that lags behind gives its own newest height.
      const url = urlAt(server, heightAtEndpoint, { tsMs });
      throw new ServerError(url, 404, "NOT_FOUND", "the server does not know the height yet");
    });
  }

  // ── proofs ──

  /** Returns a verified proof of the entry at `TREE/path` at a height. */
  async proof(path: string, height: number): Promise<string> {
    const witnessed = this.#witnessed && (await this.#witnessed.at(height));
    return this.#requestSmall(`a proof of ${path}`, async (server, options) => {
      const text = proofText(await this.pool.sources.of(server).proof({ height, path }, options));
      if (!text.ok) return text;
      const check = () => checkPathProof(this.#trust, text.value);
      const proven = await verifyAcrossEpochs(this.#trust, server, check);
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
    return this.#requestSmall(
      `a consistency proof from log size ${from}`,
      async (server, options) => {
        const text = proofText(await call(server, consistencyEndpoint, { from, to }, options));
        if (!text.ok) return text;
        const check = () => checkConsistency(this.#trust, text.value);
        const checked = await verifyAcrossEpochs(this.#trust, server, check);
        if (!checked.ok) return checked;
        return this.#withHops(readConsistency(text.value), writeConsistency);
      },
    );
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
      throw new AbsentError(`${tree}/${path} does not exist at height ${head.height}`);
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
    await this.#requestSmall<undefined>(
      `the directories above ${path}`,
      async (server, options) => {
        const bytes = await this.pool.sources.of(server).proof({ height, path }, options);
        const text = proofText(bytes);
        const parsed = text.ok ? readPathProof(text.value) : text;
        if (!parsed.ok) return parsed;
        const entry = lookupInNodes(parsed.value.nodes, trees, { path: path.split("/") });
        if (!entry.ok) return entry;
        this.#nodes.addPath(parsed.value.nodes);
        this.pool.sources.hints.addLookup(path, entry.value);
        return { ok: true, value: undefined };
      },
    );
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
