import { isAvoided } from "../../../core/accountability/index.ts";
import {
  assert,
  BoundedMap,
  type Digest,
  type Height,
  type PublicKey,
  readBigEndian,
  toBase64,
  toHex,
} from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { type HashReader, inclusionProof } from "../../../core/crypto/index.ts";
import {
  type ConvictionRecord,
  correctedMs,
  type Descent,
  DirectoryStore,
  type DueRecord,
  decodeConviction,
  decodeDue,
  decodeHeightRecord,
  decodeLeaf,
  decodeOutcome,
  descend,
  type Entry,
  encodeStateBody,
  findAppended,
  type HeightRecord,
  lookup,
  type NodeReader,
  type OutcomeRecord,
  PathHistory,
  policyDigest,
  type SkipLeaf,
  stateDigest,
  stateKeys,
  timeResets,
} from "../../../core/mirror/index.ts";
import { nodesAlongPath, type PathProof, type Refounding } from "../../../core/proof/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { HeadProof } from "../../shared/api/index.ts";
import { decodeSkip } from "./known-skips.ts";
import { readMirrorState } from "./stored-state.ts";

/** A certified checkpoint of this host's own transparency log. */
export interface CertifiedHead {
  readonly due: DueRecord;
  readonly note: string;
}

/** The last commit under a checkpoint. A network that lost its committee can be refounded from there. */
type LastCommit = Pick<Refounding, "note" | "leafIndex" | "leaf" | "hashes">;

/** All trees at one height. */
export type PinnedTrees = Pick<HeightRecord, "height" | "trees" | "tsMs">;

/** The fields that a state leaf commits to, and the time at which its height was published. */
type StateFields = Pick<HeightRecord, "height" | "trees" | "policy" | "tsMs">;
type StateAtLeaf = StateFields & { readonly leafIndex: number };

/** Returns the last number up to `to` that passes a test, or `from`. All numbers before one that passes must pass. */
function lastWhere(from: number, to: number, passes: (n: number) => boolean): number {
  let [low, high] = [from, to];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (passes(middle)) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Reads history from the state store: heights, checkpoints, proofs, outcomes of updates and convictions. */
export class Archive {
  readonly #state: StateStore;
  readonly #network: Network | undefined;
  /** By height and tree. */
  readonly #lastChanges = new BoundedMap<string, ReturnType<PathHistory["lastUpTo"]>>(64, "oldest");
  /** Why recent administrators' changes were refused. The state records only a code, so a restart forgets these. */
  readonly refusalCauses: BoundedMap<Digest, string> = new BoundedMap(256, "oldest");

  /** `network` is needed only for proofs of states, because a state names the configuration of its epoch. */
  constructor(state: StateStore, network?: Network) {
    this.#state = state;
    this.#network = network;
  }

  /** The digest of the configuration that the state at a leaf names. */
  #configurationAt(leaf: number): Digest | undefined {
    const lineage = this.#network === undefined ? [] : lineageOf(this.#network);
    const index = lineage.findIndex((_, i) => leaf < (lineage[i + 1]?.parent?.at.size ?? Infinity));
    return lineage[index]?.configurationDigest;
  }

  /** The newest certified checkpoint. */
  certified(): CertifiedHead | undefined {
    for (const head of this.checkpoints()) return head;
    return undefined;
  }

  /** Yields the stored certified checkpoints, newest first. */
  *checkpoints(): Generator<CertifiedHead> {
    const start = stateKeys.checkpoint(0);
    const end = stateKeys.checkpoint(2 ** 47);
    for (const [key, value] of this.#state.range({ start, end, reverse: true })) {
      const stored = this.#state.get(stateKeys.due(Number.parseInt(key.slice(2), 16)));
      const due = stored === undefined ? undefined : decodeDue(stored);
      if (due?.ok) yield { due: due.value, note: Buffer.from(value).toString() };
    }
  }

  /** Returns the newest due checkpoint whose height is at most `height`. */
  dueUpTo(height: number): DueRecord | undefined {
    const start = stateKeys.due(0);
    const end = stateKeys.due(2 ** 47);
    for (const [, value] of this.#state.range({ start, end, reverse: true })) {
      const due = decodeDue(value);
      if (due.ok && due.value.height <= height) return due.value;
    }
    return undefined;
  }

  storeCheckpoint(size: number, note: string): void {
    this.#state.write([[stateKeys.checkpoint(size), Buffer.from(note)]]);
  }

  height(height: number): HeightRecord | undefined {
    const stored = this.#state.get(stateKeys.height(height));
    const record = stored === undefined ? undefined : decodeHeightRecord(stored);
    return record?.ok ? record.value : undefined;
  }

  /** Yields the heights below `below`, newest first. */
  *heights(below: number): Generator<HeightRecord> {
    const range = { start: stateKeys.height(0), end: stateKeys.height(below), reverse: true };
    for (const [, value] of this.#state.range(range)) {
      const record = decodeHeightRecord(value);
      if (record.ok) yield record.value;
    }
  }

  outcome(id: Digest): OutcomeRecord | undefined {
    const stored = this.#state.get(stateKeys.update(id));
    const record = stored === undefined ? undefined : decodeOutcome(stored);
    return record?.ok ? record.value : undefined;
  }

  /** Returns a host's conviction, if it has one. */
  conviction(key: PublicKey): ConvictionRecord | undefined {
    const stored = this.#state.get(stateKeys.conviction(key));
    const record = stored === undefined ? undefined : decodeConviction(stored);
    return record?.ok ? record.value : undefined;
  }

  /** Whether a host is convicted, of more than a false share, and was not pardoned. */
  isAvoided(key: PublicKey): boolean {
    return isAvoided(this.conviction(key));
  }

  *convictions(): Generator<readonly [PublicKey, ConvictionRecord]> {
    for (const [key, value] of this.#state.range({ start: "x/", end: "x0" })) {
      const record = decodeConviction(value);
      if (record.ok) yield [key.slice(2) as PublicKey, record.value];
    }
  }

  /** Yields all ordered proofs of misbehaviour with their ids. */
  *evidence(): Generator<readonly [Digest, Uint8Array]> {
    for (const [key, value] of this.#state.range({ start: "e/", end: "e0" }))
      yield [key.slice(2) as Digest, value];
  }

  evidenceIds(): readonly Digest[] {
    return this.#state.keys({ start: "e/", end: "e0" }).map((key) => key.slice(2) as Digest);
  }

  evidenceById(id: Digest): Uint8Array | undefined {
    return this.#state.get(stateKeys.evidence(id));
  }

  /** Returns the skips with leaf indexes from `from` up to but excluding `to`, as pairs of index and skip. */
  skips({
    from,
    to,
    limit,
  }: Readonly<Record<"from" | "to" | "limit", number>>): (readonly [number, SkipLeaf])[] {
    if (from >= to) return [];
    const range = { start: stateKeys.skip(from), end: stateKeys.skip(to), limit };
    return Array.from(this.#state.range(range), ([key, value]) => [
      Number.parseInt(key.slice(2), 16),
      decodeSkip(value),
    ]);
  }

  leaf(index: number): Uint8Array | undefined {
    return this.#state.get(stateKeys.leaf(index));
  }

  /** Reads the hash of the complete subtree number `index` of 2^`level` leaves. Throws if it is not stored. */
  get hashes(): HashReader {
    return (level, index) => {
      const hash = this.#state.get(stateKeys.hash(level, index));
      assert(hash !== undefined, `log hash ${level}/${index} is stored`);
      return hash;
    };
  }

  /** Returns the base64 hashes from a leaf to the root of the log of `size` leaves. */
  inclusion(leaf: number, size: number): readonly string[] {
    return inclusionProof(leaf, size, this.hashes).map(toBase64);
  }

  /** Returns the note of the certified checkpoint of exactly `size` leaves, if it is stored. */
  checkpoint(size: number): string | undefined {
    const note = this.#state.get(stateKeys.checkpoint(size));
    return note === undefined ? undefined : Buffer.from(note).toString();
  }

  /** Returns the last commit under a checkpoint: its leaf, and the hashes up to the root. */
  lastCommit({ due, note }: CertifiedHead): LastCommit | undefined {
    const { size } = due;
    for (let index = size - 1; index >= 0; index--) {
      const leaf = this.leaf(index);
      const decoded = leaf && decodeLeaf(leaf);
      if (leaf === undefined || decoded?.ok !== true) return undefined;
      if (decoded.value.kind !== "commit") continue;
      return { note, leafIndex: index, leaf, hashes: inclusionProof(index, size, this.hashes) };
    }
    return undefined;
  }

  /**
   * Returns a proof of what is at `TREE/path` at a height, which can be verified offline; `undefined` if the height is
   * not under the checkpoint.
   */
  pathProof(height: number, path: string, head: CertifiedHead): PathProof | undefined {
    const record = this.height(height);
    return record && this.#pathProofAt(path, { ...record, leafIndex: record.leaf }, head);
  }

  /** Like {@link pathProof}, for the newest state under a checkpoint. The proof's leaf is the last one of that log. */
  newestPathProof(path: string, head: CertifiedHead): PathProof | undefined {
    const state = this.#newestState(head);
    return state && this.#pathProofAt(path, state, head);
  }

  #pathProofAt(
    path: string,
    { leafIndex, height, trees, policy }: Omit<StateAtLeaf, "tsMs">,
    head: CertifiedHead,
  ): PathProof | undefined {
    const leaf = this.leaf(leafIndex);
    if (leaf === undefined || leafIndex >= head.due.size) return undefined;
    const configuration = this.#configurationAt(leafIndex);
    return {
      path,
      leaf,
      leafIndex,
      hashes: inclusionProof(leafIndex, head.due.size, this.hashes),
      body: encodeStateBody({ height, trees, policy, configuration }),
      nodes: nodesAlongPath(this.nodes, trees, path.split("/")),
      note: head.note,
    };
  }

  /** Returns what a client needs to trust a height; `undefined` if the height is not under the checkpoint. */
  proof(height: number, head: CertifiedHead): HeadProof | undefined {
    const record = this.height(height);
    return record && this.#proofAt(record.leaf, record, head);
  }

  /**
   * Like {@link proof}, for the newest state under a checkpoint. Every certified log ends with the leaf of its state.
   */
  newestProof(head: CertifiedHead): HeadProof | undefined {
    const state = this.#newestState(head);
    return state && this.#proofAt(state.leafIndex, state, head);
  }

  #newestState(head: CertifiedHead): StateAtLeaf | undefined {
    const leafIndex = head.due.size - 1;
    const leaf = this.leaf(leafIndex);
    const decoded = leaf === undefined ? undefined : decodeLeaf(leaf);
    if (!decoded?.ok || decoded.value.kind !== "state") return undefined;
    const { state, height, tsMs } = decoded.value;
    const record = this.height(height);
    if (record === undefined && height > 0) return undefined;
    for (const policy of this.#policiesAt(height)) {
      const candidate = { height, trees: record?.trees, policy, tsMs: record?.tsMs ?? tsMs };
      const configuration = this.#configurationAt(leafIndex);
      if (stateDigest({ ...candidate, configuration }) === state)
        return { ...candidate, leafIndex };
    }
    return undefined;
  }

  /**
   * Yields the digests of the policies that applied while a height was the newest. A change of administrators changes
   * the policy.
   */
  *#policiesAt(height: Height): Generator<Digest> {
    const latest = this.#state.get(stateKeys.latestPolicy(height));
    if (latest !== undefined) yield toHex(latest) as Digest;
    const record = this.height(height);
    if (record !== undefined) yield record.policy;
    // Earlier releases did not store the latest policy of a height.
    const certified = readMirrorState(this.#state, stateKeys.certifiedState);
    if (certified !== undefined) yield policyDigest(certified.policy);
  }

  #proofAt(
    leafIndex: number,
    { height, trees, policy, tsMs }: StateFields,
    head: CertifiedHead,
  ): HeadProof | undefined {
    const leaf = this.leaf(leafIndex);
    if (leaf === undefined || leafIndex >= head.due.size) return undefined;
    const configuration = this.#configurationAt(leafIndex);
    return {
      height,
      body: toBase64(encodeStateBody({ height, trees, policy, configuration })),
      tsMs,
      leafIndex,
      leaf: toBase64(leaf),
      proof: this.inclusion(leafIndex, head.due.size),
      checkpoint: head.note,
    };
  }

  /** The height from which on this host has all directories. Of earlier heights, it may have some or none. */
  get directoriesFrom(): number {
    const stored = this.#state.get(stateKeys.directoriesFrom);
    return stored === undefined ? 0 : readBigEndian(stored);
  }

  /** Whether earlier directories may be missing by accident, while their content is still stored. */
  get hasLostDirectories(): boolean {
    return this.#state.get(stateKeys.directoriesLost) !== undefined;
  }

  get nodes(): NodeReader {
    return (root) => this.#state.get(stateKeys.node(root));
  }

  get directories(): DirectoryStore {
    return new DirectoryStore(this.nodes, () => undefined);
  }

  entry(record: PinnedTrees, tree: string, names: readonly string[]): Entry | undefined {
    return lookup(this.directories, record.trees, [tree, ...names]);
  }

  /** Follows `TREE/path` through as many directories as exist. */
  descend(record: PinnedTrees, path: readonly string[]): Descent {
    return descend(this.directories, record.trees, path);
  }

  /** Returns when a height was published, corrected for later resets of order time; `undefined` if it is not stored. */
  publishedMs(height: number): number | undefined {
    const record = this.height(height);
    return (
      record &&
      correctedMs(
        timeResets((key) => this.#state.get(key)),
        record,
      )
    );
  }

  /** Returns the last of the heights up to `newest` that was published at or before a time, or 0. */
  heightAt(tsMs: number, newest: number): number {
    return lastWhere(0, newest, (height) => (this.publishedMs(height) ?? 0) <= tsMs);
  }

  /** Returns the order time, milliseconds, at which a path last changed as of `height`. */
  changedMs(tree: string, path: string, height: number): number | undefined {
    const key = `${height} ${tree}`;
    const cached = this.#lastChanges.get(key);
    const last = cached ?? new PathHistory(this.#state, tree).lastUpTo(height);
    // Only the history of a stored height is final.
    if (cached === undefined && this.height(height) !== undefined) this.#lastChanges.set(key, last);
    return last(path)?.atMs;
  }

  /**
   * Returns the first and the last height at which `TREE/path` had the value that it has at `height`. `from` is missing
   * if the value predates this host's data. `until` is missing if the value has not changed since.
   */
  unchangedRange(
    path: string,
    height: number,
  ): { readonly from?: number; readonly until?: number } {
    const [tree = ""] = path.split("/");
    const history = new PathHistory(this.#state, tree);
    const inTree = path.slice(tree.length + 1);
    const last = history.last(inTree, height);
    const next = history.next(inTree, height);
    return {
      ...(last === undefined ? {} : { from: last.height }),
      ...(next === undefined ? {} : { until: next - 1 }),
    };
  }

  /** Returns one byte for each client record of a commit: 1 if the record was new, 0 if it was a repetition. */
  appended(commit: number): Uint8Array {
    return this.#state.get(stateKeys.appended(commit)) ?? new Uint8Array(0);
  }

  /** Returns the position of a client's numbered record in the total order, while its sequence number is remembered. */
  recordPosition(client: PublicKey, sequence: number): ReturnType<typeof findAppended> {
    return findAppended(this.#state.get(stateKeys.appender(client)), sequence);
  }

  /** Returns the commit that contains application message `index`, and the index of the first message in it. */
  messageCommit(index: number): { readonly commit: number; readonly first: number } | undefined {
    const range = {
      start: stateKeys.messages(0),
      end: stateKeys.messages(index + 1),
      reverse: true,
      limit: 1,
    };
    for (const [key, value] of this.#state.range(range)) {
      return { commit: readBigEndian(value), first: Number.parseInt(key.slice(2), 16) };
    }
    return undefined;
  }
}
