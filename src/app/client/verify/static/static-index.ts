import { setMaxListeners } from "node:events";
import { type Digest, defined } from "../../../../core/base/index.ts";
import { type Trust, type VerifiedHead, verifyHead } from "../../../../core/proof/index.ts";
import { forEachConcurrent } from "../../../shared/async/index.ts";
import type { JsonObject } from "../../../shared/http/index.ts";
import { hasLocalCode } from "../../../shared/http/index.ts";
import {
  cachingNodeReader,
  findPath,
  layoutOf,
  type NamedSlot,
  nextHeadUrl,
  type PackReader,
  type ReadNode,
  type Ref,
  type StaticState,
} from "../../../shared/static-layout/index.ts";
import { type ChildPath, childPaths, type PathHints } from "./path-hints.ts";
import { fetchNextHead, openPacks } from "./plain-http.ts";

/** Requests that began before an update still need the state before it. */
const statesMax = 4;
const searchedAtOnce = 256;

/** A file in the tree of a mirror. */
export interface FoundFile extends NamedSlot {
  readonly path: string;
  readonly size: number;
}

interface Options {
  /** The URL of the metadata directory. */
  readonly directory: string;
  readonly trust: Trust;
  readonly hints: PathHints;
  readonly timeoutMs: number;
  /** Fetches the head again, and passes it to {@link StaticIndex.add}. */
  readonly refresh: () => Promise<unknown>;
}

/** Finds nodes and files by digest in the verified trees of one static mirror. */
export class StaticIndex {
  readonly directory: string;
  readonly packs: PackReader;
  readonly #options: Options;
  #readNode: ReadNode;
  /** Newest first. Bound: `statesMax`. */
  #states: readonly StaticState[] = [];
  #refreshing: Promise<unknown> | undefined;
  #users = 0;
  #cancel = new AbortController();

  constructor(options: Options) {
    this.#options = options;
    this.directory = options.directory;
    this.packs = openPacks(options.directory, () => ({
      timeoutMs: options.timeoutMs,
      signal: this.#cancel.signal,
    }));
    this.#readNode = cachingNodeReader(this.packs.read);
  }

  get newest(): StaticState {
    return defined(this.#states[0], "a state of the mirror");
  }

  /** Requests at once. Servers without `Range` are simple ones, with a short queue of connections. */
  get concurrency(): number {
    return this.packs.ignoresRange ? 5 : 16;
  }

  at(height: number): StaticState | undefined {
    return this.#states.find(({ head }) => head.height === height);
  }

  add(head: VerifiedHead, json: JsonObject): void {
    const others = this.#states.filter((state) => state.head.height !== head.height);
    this.#states = [this.#stateOf(head, json), ...others].slice(0, statesMax);
  }

  #stateOf(head: VerifiedHead, json: JsonObject): StaticState {
    const layout = layoutOf(json) ?? { nodes: null, log: null, hops: null };
    return { head, json, layout, readNode: (at) => this.#readNode(at) };
  }

  /**
   * Runs `work`, and once more if the mirror turns out to have a new head. Callers share the requests for packs, so
   * those are cancelled only when the last caller is.
   */
  async use<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    signal?.throwIfAborted();
    if (this.#users++ === 0 && this.#cancel.signal.aborted) this.#cancel = new AbortController();
    setMaxListeners(0, this.#cancel.signal);
    const onAbort = (): void => {
      if (--this.#users === 0) this.#cancel.abort();
    };
    signal?.addEventListener("abort", onAbort);
    try {
      return await this.#withRetry(work);
    } finally {
      signal?.removeEventListener("abort", onAbort);
      if (signal?.aborted !== true) this.#users--;
    }
  }

  async #withRetry<T>(work: () => Promise<T>): Promise<T> {
    const before = `${this.newest.layout.nodes}`;
    try {
      return await work();
    } catch (error) {
      if (hasLocalCode(error, "WRONG_BYTES")) this.#clear();
      if (!hasLocalCode(error, "MIRROR_LATE")) throw error;
      await this.#refresh();
      if (before === `${this.newest.layout.nodes}`) throw error;
      return work();
    }
  }

  #clear(): void {
    this.packs.clear();
    this.#readNode = cachingNodeReader(this.packs.read);
  }

  #refresh(): Promise<unknown> {
    this.#refreshing ??= this.#options
      .refresh()
      .catch(() => undefined)
      .finally(() => {
        this.#refreshing = undefined;
      });
    return this.#refreshing;
  }

  /** Returns a node; `undefined` if no hint leads to it. Throws NOT_MIRRORED. */
  async node(digest: Digest): Promise<Uint8Array | undefined> {
    const { hints } = this.#options;
    let refusal: unknown;
    for (const state of this.#states)
      for (const path of hints.ofNode(digest)) {
        const bytes = await nodeAt(state, path, digest).catch((error: unknown) => {
          refusal = error;
          return undefinedIfNotMirrored(error);
        });
        if (bytes === undefined) continue;
        hints.addNode(digest, path);
        return bytes;
      }
    if (refusal !== undefined) throw refusal;
    return undefined;
  }

  /** Yields the hinted paths that have this content, or had it until lately: deleted files stay for a while. */
  async *files(digest: Digest): AsyncGenerator<FoundFile> {
    const paths = new Set(this.#options.hints.ofFile(digest));
    for (const state of this.#states)
      for (const path of paths) {
        const slot = await findPath(state, path).catch(undefinedIfNotMirrored);
        if (slot?.entry.kind !== "file" || slot.entry.digest !== digest) continue;
        paths.delete(path);
        yield { ...slot, path, size: slot.entry.size };
      }
  }

  /** Reads the mirror's trees until it has a hint for each digest. */
  async search(digests: Iterable<Digest>): Promise<void> {
    const { head, layout, readNode } = this.newest;
    const { hints } = this.#options;
    const missing = new Set(digests);
    const stack = head.trees ? [{ root: head.trees, ref: layout.nodes, path: "" }] : [];
    const visit = (child: ChildPath, ref: Ref | null | undefined): void => {
      if (child.kind === "nodes") {
        if (!ref) return;
        stack.push({ root: child.digest, ref, path: child.path });
      }
      if (missing.delete(child.digest)) hints.addChild(child);
    };
    while (stack.length > 0 && missing.size > 0)
      await forEachConcurrent(stack.splice(-searchedAtOnce), this.concurrency, async (at) => {
        const { node, children } = await readNode(at);
        for (const child of childPaths(at.path, node)) visit(child, children[child.index]);
      });
  }

  /** Whether the mirror's current head, or the one that is on its way, has other content at a path. */
  async isReplaced(path: string, digest: Digest): Promise<boolean> {
    const { trust, timeoutMs } = this.#options;
    const [json] = await Promise.all([
      fetchNextHead(nextHeadUrl(this.directory, path), { timeoutMs }),
      this.#refresh(),
    ]);
    const next = verifyHead(trust, json);
    const isAhead = json !== undefined && next.ok && next.value.height > this.newest.head.height;
    for (const state of [this.newest, ...(isAhead ? [this.#stateOf(next.value, json)] : [])]) {
      const entry = (await findPath(state, path))?.entry;
      if (entry?.kind !== "file" || entry.digest !== digest) return true;
    }
    return !next.ok && next.error.code === "OTHER_EPOCH";
  }
}

function undefinedIfNotMirrored(error: unknown): undefined {
  if (!hasLocalCode(error, "NOT_MIRRORED")) throw error;
}

async function nodeAt(
  state: StaticState,
  path: string,
  digest: Digest,
): Promise<Uint8Array | undefined> {
  const split = path.lastIndexOf("/") + 1;
  const slot = await findPath(state, path.slice(0, split));
  if (slot?.entry.kind !== "directory") return undefined;
  let at = { root: slot.entry.root, ref: slot.ref };
  for (const digit of path.slice(split)) {
    const { node, children } = await state.readNode(at);
    const i = Number.parseInt(digit, 16);
    const child = node.kind === "inner" ? node.children[i] : undefined;
    if (!child) return undefined;
    at = { root: child.root, ref: children[i] ?? null };
  }
  return at.root === digest ? (await state.readNode(at)).data : undefined;
}
