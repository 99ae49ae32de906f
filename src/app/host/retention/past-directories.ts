import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { type DirectoryNode, nodeDigest, readNode, stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { getBulk } from "../../shared/api/index.ts";
import { type Attempt, failOver, longResponse, TrialSchedule } from "../../shared/http/index.ts";
import type { Archive } from "../store/index.ts";
import { HeightWalker } from "./height-walker.ts";

/** Heights whose nodes are requested together. */
const heightsPerGroup = 256;
/** Nodes in one request. Even the largest ones fit into one response. */
const nodesPerRequest = 256;
/** Milliseconds without progress after which a further source is asked. */
const stallMs = 2000;

/** Requests nodes from one source. The caller verifies them. */
export type NodeRequest = (
  source: string,
  roots: ReadonlySet<Digest>,
  attempt: Attempt,
) => AsyncIterable<{ readonly bytes: Uint8Array }>;

/**
 * The result of a pass: this host has all directories (`complete`), or it lacks some, and all, some or none of the
 * sources responded.
 */
export type PastOutcome = "complete" | "all-responded" | "some-responded" | "none-responded";

interface PastDirectoriesDeps {
  readonly state: StateStore;
  readonly archive: Pick<Archive, "nodes" | "height" | "directoriesFrom">;
  readonly sources: () => readonly string[];
  readonly request: NodeRequest;
  readonly isStopped: () => boolean;
  /** Aborts the running requests. */
  readonly signal?: AbortSignal;
}

/** Requests nodes over HTTP. */
export const httpNodeRequest: NodeRequest = (source, roots, attempt) =>
  getBulk(source, "nodes", roots, { ...longResponse, ...attempt });

/**
 * Fetches the directory nodes of past heights, as far as other hosts have them. A host lacks them if it dropped those
 * heights, or if it began with a snapshot, which has only the newest trees. Each object serves one pass.
 */
export class PastDirectories {
  readonly #deps: PastDirectoriesDeps;
  /** Sources that failed or sent a wrong node. Bound: the sources of this host. */
  readonly #failed = new Set<string>();
  /** Sources that another one has outpaced. Bound: the same. */
  readonly #slow = new Set<string>();
  readonly #trials = new TrialSchedule();

  constructor(deps: PastDirectoriesDeps) {
    this.#deps = deps;
  }

  /** `heights` are in descending order. */
  async fetch(heights: Iterable<number>): Promise<PastOutcome> {
    if (await this.#fetchHeights(heights)) return "complete";
    if (this.#deps.isStopped()) return "none-responded";
    if (this.#failed.size === 0) return "all-responded";
    const haveAllFailed = this.#deps.sources().every((source) => this.#failed.has(source));
    return haveAllFailed ? "none-responded" : "some-responded";
  }

  async #fetchHeights(heights: Iterable<number>): Promise<boolean> {
    const { archive, isStopped } = this.#deps;
    const { directoriesFrom } = archive;
    const walker = new HeightWalker(archive.nodes, { isStopped });
    let group = [] as Digest[];
    let isComplete = true;
    for (const height of heights) {
      const trees = height < directoriesFrom ? archive.height(height)?.trees : undefined;
      if (trees === undefined || group.push(trees) < heightsPerGroup) continue;
      isComplete = (await this.#fetchGroup(group, walker)) && isComplete;
      group = [];
    }
    return (await this.#fetchGroup(group, walker)) && isComplete;
  }

  /** A stored node may lack children, so the trees are walked until nothing is missing or nothing more arrives. */
  async #fetchGroup(roots: readonly Digest[], walker: HeightWalker): Promise<boolean> {
    while (!this.#deps.isStopped()) {
      const missing: Digest[] = [];
      for (const root of roots)
        await walker.walk(root, (item) => {
          if (item.kind === "missing" && missing.length < limits.bulkDigestsMax)
            missing.push(item.root);
          return undefined;
        });
      if (missing.length === 0) return !this.#deps.isStopped();
      if ((await this.#fetchBelow(missing)) === 0) break;
    }
    return false;
  }

  /** Fetches the nodes on `stack` and their missing descendants, depth first. Returns how many it stored. */
  async #fetchBelow(stack: Digest[]): Promise<number> {
    const { isStopped } = this.#deps;
    let stored = 0;
    while (stack.length > 0 && !isStopped()) {
      const roots = stack.splice(-nodesPerRequest);
      const wanted = new Set(roots.filter((root) => !this.#isIntact(root)));
      const count = wanted.size;
      if (count > 0) await this.#fetchFromAny(wanted, stack);
      stored += count - wanted.size;
    }
    return stored;
  }

  async #fetchFromAny(wanted: Set<Digest>, stack: Digest[]): Promise<void> {
    const { sources, state, signal } = this.#deps;
    const usable = sources().filter((source) => !this.#failed.has(source));
    await failOver(
      usable.toSorted((a, b) => Number(this.#slow.has(a)) - Number(this.#slow.has(b))),
      {
        request: async (source, attempt) => {
          await this.#fetchFrom(source, attempt, { wanted, stack });
          if (wanted.size > 0) throw new CodedError("NOT_FOUND", "it lacks some nodes");
        },
        stallMs,
        trials: this.#trials,
        onSlow: (source) => this.#slow.add(source),
        signal,
        // Only a stop rejects.
      },
    ).catch(() => undefined);
    await state.drained();
  }

  #isIntact(root: Digest): boolean {
    const bytes = this.#deps.archive.nodes(root);
    return bytes !== undefined && nodeDigest(bytes) === root;
  }

  /** Stores the nodes that a source sends, removes them from `wanted`, and pushes their missing children. */
  async #fetchFrom(
    source: string,
    attempt: Attempt,
    { wanted, stack }: { readonly wanted: Set<Digest>; readonly stack: Digest[] },
  ): Promise<void> {
    const { state, archive, request, isStopped } = this.#deps;
    const requested = new Set(wanted);
    try {
      for await (const { bytes } of request(source, requested, attempt)) {
        const root = nodeDigest(bytes);
        const node = readNode(bytes);
        if (!node.ok || !requested.has(root)) return void this.#failed.add(source);
        // Another attempt may have stored it.
        if (isStopped() || !wanted.delete(root)) continue;
        state.write([[stateKeys.node(root), Buffer.from(bytes)]]);
        stack.push(...childrenOf(node.value).filter((child) => !archive.nodes(child)));
      }
    } catch {
      if (!attempt.signal.aborted) this.#failed.add(source);
    }
  }
}

function childrenOf(node: DirectoryNode): Digest[] {
  if (node.kind === "inner") return node.children.flatMap((child) => child?.root ?? []);
  return node.entries.flatMap(({ entry }) => (entry.kind === "directory" ? entry.root : []));
}
