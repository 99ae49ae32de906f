import {
  assert,
  compareText,
  type Digest,
  defined,
  fromHex,
  runToEnd,
  type Steps,
} from "../../base/index.ts";
import { encode, type Value } from "../../codec/index.ts";
import { sha256Text } from "../../crypto/index.ts";
import {
  bucketEntriesMax,
  type Child,
  type Directories,
  type DirectoryNode,
  depthMax,
  findEntry,
  loadNode,
  type NodeSource,
  nibble,
  nodeBytesMax,
  nodeDigest,
} from "./directory-node.ts";
import { type Entry, entryBytes, entryValue, type NamedEntry, textLength } from "./entry.ts";

/** Work of reading or writing a node, in the unit of {@link Steps}. */
const nodeWork = 3;
const namesPerStep = 256;
/** The decoded nodes that {@link DirectoryStore.remembering} keeps, bytes: a directory of a few thousand entries. */
const cachedBytesMax = 2 * 2 ** 20;
/** The memory of a decoded inner node, bytes. */
const innerBytes = 2048;

/** Stores a node that an update created. */
export type NodeWriter = (root: Digest, node: Uint8Array) => void;

interface HashedName {
  readonly name: string;
  readonly hash: Digest;
}

interface Edit extends HashedName {
  /** `undefined` removes the name. */
  readonly entry: Entry | undefined;
}

/** An entry that remains after an edit. Its name is hashed only if its bucket is split. */
type RemainingEntry = NamedEntry & Partial<HashedName>;

/** One side of a comparison: a node, the entries of a bucket that belong below an inner node's child, or nothing. */
type Side = Digest | readonly NamedEntry[] | undefined;

/** The entries of a name in two versions of a directory. */
interface EntryPair {
  readonly name: string;
  readonly before: Entry | undefined;
  readonly after: Entry | undefined;
}

/** Reads and edits directories, on top of any store of nodes. */
export class DirectoryStore implements Directories {
  readonly #read: NodeSource;
  readonly #write: NodeWriter;
  readonly #onSearched: (characters: number) => void;

  /** `onSearched` gets the {@link textLength} of the entries in each bucket that is searched or compared. */
  constructor(
    read: NodeSource,
    write: NodeWriter,
    onSearched: (characters: number) => void = () => undefined,
  ) {
    this.#read = read;
    this.#write = write;
    this.#onSearched = onSearched;
  }

  /**
   * Returns the same store with a cache. An update looks up names and then edits them, and so decodes each node only
   * once.
   */
  remembering(): DirectoryStore {
    const cache = new Map<Digest, DirectoryNode>();
    let bytes = 0;
    const read: NodeSource = (root) => {
      const cached = cache.get(root);
      if (cached !== undefined) return cached;
      const node = loadNode(root, this.#read);
      if (bytes > cachedBytesMax) {
        cache.clear();
        bytes = 0;
      }
      bytes += node.kind === "inner" ? innerBytes : sumOf(node.entries, entryBytes);
      cache.set(root, node);
      return node;
    };
    return new DirectoryStore(read, this.#write, this.#onSearched);
  }

  get(root: Digest | undefined, name: string): Entry | undefined {
    return findEntry(this.#read, root, name);
  }

  /** Passes the existing entries with these names to `onFound`. One traversal finds them all and reads each node once. */
  *finding(
    root: Digest | undefined,
    names: Iterable<string>,
    onFound: (found: NamedEntry) => void,
  ): Steps<void> {
    if (root === undefined) return;
    const wanted: HashedName[] = [];
    for (const name of names) {
      wanted.push({ name, hash: sha256Text(name) });
      if (wanted.length % namesPerStep === 0) yield namesPerStep;
    }
    if (wanted.length > 0) yield* this.#find(root, { wanted, depth: 0 }, onFound);
  }

  *#find(
    root: Digest,
    { wanted, depth }: { readonly wanted: readonly HashedName[]; readonly depth: number },
    onFound: (found: NamedEntry) => void,
  ): Steps<void> {
    assert(wanted.length > 0, "a node is read for some name");
    const node = loadNode(root, this.#read);
    yield nodeWork;
    if (node.kind === "bucket") {
      const names = new Set(wanted.map(({ name }) => name));
      this.#onSearched(sumOf(node.entries, textLength));
      for (const named of node.entries) if (names.has(named.name)) onFound(named);
      return;
    }
    for (const [slot, group] of groupByNibble(wanted, depth)) {
      const child = node.children[slot];
      if (child !== null && child !== undefined)
        yield* this.#find(child.root, { wanted: group, depth: depth + 1 }, onFound);
    }
  }

  /** All entries of a directory, in name order. Hosts use {@link visiting} wherever a publisher chooses their number. */
  list(root: Digest | undefined): NamedEntry[] {
    return runToEnd(this.listing(root));
  }

  /** {@link list} in steps. */
  *listing(root: Digest | undefined): Steps<NamedEntry[]> {
    const entries: NamedEntry[] = [];
    yield* this.visiting(root, (named) => void entries.push(named));
    return entries.sort((a, b) => compareText(a.name, b.name));
  }

  /** Passes all entries of a directory to `visit`, in no particular order. It holds only the nodes along one path. */
  *visiting(root: Digest | undefined, visit: (named: NamedEntry) => void): Steps<void> {
    if (root === undefined) return;
    const node = loadNode(root, this.#read);
    yield nodeWork;
    if (node.kind === "bucket") for (const named of node.entries) visit(named);
    else for (const child of node.children) yield* this.visiting(child?.root, visit);
  }

  /**
   * Yields the entries of two directories that are not in a node that both share, by name, and between them the work
   * done, as {@link Steps} do. The entries of a pair may be equal.
   */
  *comparing(before: Side, after: Side, depth = 0): Generator<EntryPair | number> {
    if (before === after) return;
    const nodes = [before, after].map((side) => this.#nodeOf(side));
    yield 2 * nodeWork;
    const [old, current] = nodes as [DirectoryNode, DirectoryNode];
    if (old.kind === "bucket" && current.kind === "bucket") {
      this.#onSearched(
        Math.max(sumOf(old.entries, textLength), sumOf(current.entries, textLength)),
      );
      return yield* pairByName(old.entries, current.entries);
    }
    const left = childrenOf(old, depth);
    const right = childrenOf(current, depth);
    for (let i = 0; i < 16; i++) yield* this.comparing(left[i], right[i], depth + 1);
  }

  #nodeOf(side: Side): DirectoryNode {
    if (typeof side === "string") return loadNode(side, this.#read);
    return { kind: "bucket", entries: side ?? [] };
  }

  /** Sets the entry of each name in `edits`, or removes it. Returns the new directory; `undefined` once it is empty. */
  edit(root: Digest | undefined, edits: ReadonlyMap<string, Entry | undefined>): Child | undefined {
    return runToEnd(this.editing(root, edits));
  }

  /** {@link edit} in steps. */
  *editing(
    root: Digest | undefined,
    edits: ReadonlyMap<string, Entry | undefined>,
  ): Steps<Child | undefined> {
    const list: Edit[] = [];
    for (const [name, entry] of edits) {
      list.push({ name, hash: sha256Text(name), entry });
      if (list.length % namesPerStep === 0) yield namesPerStep;
    }
    if (list.length === 0)
      return root === undefined ? undefined : { root, count: this.count(root) };
    const subtree = yield* this.#update(root, list, 0);
    assert(subtree === undefined || subtree.count > 0, "an empty directory has no node");
    return subtree;
  }

  /** Digest of the subtrie with these entries, whose hashed names share their first `depth` digits. */
  subtrie(entries: readonly NamedEntry[], depth: number): Digest {
    return defined(runToEnd(this.#build(entries, depth)), "a subtrie with entries").root;
  }

  /** Digest of the subtrie that sixteen subtries form. */
  joined(children: readonly (Child | null)[]): Digest {
    return defined(this.#inner(children), "a subtrie with entries").root;
  }

  /** Number of entries of a directory. Reads only its top node. */
  count(root: Digest): number {
    const node = loadNode(root, this.#read);
    if (node.kind === "bucket") return node.entries.length;
    return node.children.reduce((sum, child) => sum + (child?.count ?? 0), 0);
  }

  /**
   * The entry at an index from 0 to {@link count} − 1 in a fixed order, for random sampling; `undefined` beyond the
   * end.
   */
  nth(root: Digest, index: number): NamedEntry | undefined {
    assert(Number.isInteger(index) && index >= 0, "an index is a natural number");
    const node = loadNode(root, this.#read);
    if (node.kind === "bucket") return node.entries[index];
    let before = 0;
    for (const child of node.children) {
      if (child === null) continue;
      if (index < before + child.count) return this.nth(child.root, index - before);
      before += child.count;
    }
    return undefined;
  }

  *#update(
    root: Digest | undefined,
    edits: readonly Edit[],
    depth: number,
  ): Steps<Child | undefined> {
    assert(depth <= depthMax, "the trie is no deeper than the hash");
    assert(edits.length > 0, "a node is written for some edit");
    const node = root === undefined ? undefined : loadNode(root, this.#read);
    if (node?.kind !== "inner") return yield* this.#rebuild(node?.entries ?? [], edits, depth);
    const groups = groupByNibble(edits, depth);
    const children: (Child | null)[] = [];
    for (const [i, child] of node.children.entries()) {
      const group = groups.get(i);
      const isSame = group === undefined;
      children.push(
        isSame ? child : ((yield* this.#update(child?.root, group, depth + 1)) ?? null),
      );
    }
    yield nodeWork;
    return this.#inner(children);
  }

  *#rebuild(
    entries: readonly NamedEntry[],
    edits: readonly Edit[],
    depth: number,
  ): Steps<Child | undefined> {
    const untouched = new Map(entries.map(({ name, entry }) => [name, entry]));
    for (const { name } of edits) untouched.delete(name);
    const remaining: RemainingEntry[] = edits.filter(
      (edit): edit is Edit & RemainingEntry => edit.entry !== undefined,
    );
    for (const [name, entry] of untouched) remaining.push({ name, entry });
    return yield* this.#build(remaining, depth);
  }

  *#build(edits: readonly RemainingEntry[], depth: number): Steps<Child | undefined> {
    if (edits.length === 0) return undefined;
    if (edits.length <= bucketEntriesMax) {
      yield nodeWork + edits.length;
      return this.#bucket(edits);
    }
    const groups = groupByNibble(edits, depth);
    const children: (Child | null)[] = [];
    for (let i = 0; i < 16; i++)
      children.push((yield* this.#build(groups.get(i) ?? [], depth + 1)) ?? null);
    yield nodeWork;
    const subtree = this.#inner(children);
    assert(subtree?.count === edits.length, "a directory holds every entry once");
    return subtree;
  }

  #bucket(entries: readonly NamedEntry[]): Child {
    assert(
      entries.length > 0 && entries.length <= bucketEntriesMax,
      "a bucket is neither empty nor too full",
    );
    const sorted = entries.toSorted((a, b) => compareText(a.name, b.name));
    const areDistinct = sorted.every((entry, i) => i === 0 || sorted[i - 1]?.name !== entry.name);
    assert(areDistinct, "a bucket has each name once");
    return { root: this.#put([0, sorted.map(entryValue)]), count: entries.length };
  }

  /** Writes a node with these children, or a bucket if their entries fit one. */
  #inner(children: readonly (Child | null)[]): Child | undefined {
    assert(children.length === 16, "an inner node has sixteen children");
    const count = children.reduce((sum, child) => sum + (child?.count ?? 0), 0);
    if (count === 0) return undefined;
    if (count <= bucketEntriesMax) {
      const entries: NamedEntry[] = [];
      for (const child of children)
        runToEnd(this.visiting(child?.root, (named) => void entries.push(named)));
      assert(entries.length === count, "a node counts the entries below it");
      return this.#bucket(entries);
    }
    const value = children.map((child) =>
      child === null ? null : [fromHex(child.root), child.count],
    );
    return { root: this.#put([1, value]), count };
  }

  #put(value: Value): Digest {
    const bytes = encode(value);
    assert(bytes.length <= nodeBytesMax, "every node fits into a proof");
    const root = nodeDigest(bytes);
    this.#write(root, bytes);
    return root;
  }
}

function sumOf(entries: readonly NamedEntry[], sizeOf: (named: NamedEntry) => number): number {
  return entries.reduce((sum, named) => sum + sizeOf(named), 0);
}

function childrenOf(node: DirectoryNode, depth: number): readonly Side[] {
  if (node.kind === "inner") return node.children.map((child) => child?.root);
  const groups = groupByNibble(node.entries, depth);
  return Array.from({ length: 16 }, (_, slot) => groups.get(slot));
}

function* pairByName(
  before: readonly NamedEntry[],
  after: readonly NamedEntry[],
): Generator<EntryPair> {
  const remaining = new Map(before.map(({ name, entry }) => [name, entry]));
  for (const { name, entry } of after) {
    yield { name, before: remaining.get(name), after: entry };
    remaining.delete(name);
  }
  for (const [name, entry] of remaining) yield { name, before: entry, after: undefined };
}

function groupByNibble<T extends HashedName | RemainingEntry>(
  items: readonly T[],
  depth: number,
): Map<number, T[]> {
  const groups = new Map<number, T[]>();
  for (const item of items) {
    const slot = nibble(item.hash ?? sha256Text(item.name), depth);
    const group = groups.get(slot);
    if (group === undefined) groups.set(slot, [item]);
    else group.push(item);
  }
  return groups;
}
