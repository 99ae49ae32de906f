import {
  assert,
  compareText,
  concatBytes,
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
  runToEnd,
  type Steps,
  toHex,
} from "../../base/index.ts";
import {
  arrayHead,
  bytes,
  digest,
  encode,
  fields,
  IncrementalDecoder,
  natural,
  optional,
  readValue,
  require,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import { sha256 } from "../../crypto/index.ts";
import { type Leaf, leafShape, leafValue } from "./entry.ts";
import { isStagingTreeName, isTreeName, parsePath, releasedTreeName } from "./path.ts";

/** The change of one path. `leaf: undefined` deletes it. `expect` is what the publisher saw there. */
export interface Change {
  readonly path: string;
  readonly leaf: Leaf | undefined;
  readonly expect: "anything" | "absent" | Digest;
}

/** Changes to one tree that are applied together, in path order, each path once. */
export interface ChangeList {
  readonly tree: string;
  /** The height of the state that the publisher saw. */
  readonly baseHeight: number;
  readonly changes: readonly Change[];
  /** The stage that the list continues: as its next part if `tree` is the staging tree, and otherwise as its switch. */
  readonly stage?: StageLink | undefined;
}

/** Names a staging tree, and the change list of its last part. */
export interface StageLink {
  readonly name: string;
  readonly follows: Digest;
}

function expectValue(expect: Change["expect"]): Value {
  if (expect === "anything") return null;
  return expect === "absent" ? new Uint8Array(0) : fromHex(expect);
}

function decodeExpect(value: Uint8Array | null, what: string): Change["expect"] {
  if (value === null) return "anything";
  if (value.length === 0) return "absent";
  require(value.length === 32, `${what} is a fingerprint`);
  return toHex(value) as Digest;
}

/** The canonical bytes of a change list. An update record names them by their SHA-256. */
export function encodeChanges(changes: ChangeList): Uint8Array {
  return runToEnd(encodingChanges(changes));
}

/** Whether bytes that begin like this can be a change list: a list of three or four values, the first a short text. */
export function mayBeChanges([list = 0, text = 0]: Uint8Array): boolean {
  return (list === 0x83 || list === 0x84) && text >> 5 === 3;
}

/** {@link encodeChanges} in steps: a long list takes seconds. */
export function* encodingChanges(list: ChangeList): Steps<Uint8Array> {
  const { tree, baseHeight, changes, stage } = list;
  const sorted = changes.toSorted((a, b) => compareText(a.path, b.path));
  const pieces = [arrayHead(stage === undefined ? 3 : 4), encode(tree), encode(baseHeight)];
  if (stage !== undefined) pieces.push(encode([stage.name, fromHex(stage.follows)]));
  pieces.push(arrayHead(sorted.length));
  for (let i = 0; i < sorted.length; i += changesPerStep) {
    const values = sorted
      .slice(i, i + changesPerStep)
      .map(
        ({ path, leaf, expect }): Value => [
          path,
          leaf === undefined ? null : leafValue(leaf),
          expectValue(expect),
        ],
      );
    pieces.push(encode(values).subarray(arrayHead(values.length).length));
    yield values.length;
  }
  return concatBytes(pieces);
}

const changeShape: Shape<Change> = (value, what) => {
  const [path, leaf, expect] = fields(3)(value, what);
  return {
    path: text(limits.pathBytesMax)(path, `${what}.path`),
    leaf: optional(leafShape)(leaf, `${what}.leaf`) ?? undefined,
    expect: decodeExpect(optional(bytes(32))(expect, `${what}.expect`), `${what}.expect`),
  };
};

/**
 * Decodes an untrusted change list, with the same result on every host. Error codes: MALFORMED_*, BAD_TREE, BAD_PATH,
 * BAD_ORDER, TOO_DENSE, WRONG_SIZE.
 */
export function decodeChanges(encoded: Uint8Array): Result<ChangeList> {
  return runToEnd(readingChanges(encoded));
}

assert(
  limits.changesMax * limits.bytesPerChangeMin <= limits.changeListBytesMax,
  "the maximum number of changes fits into the longest list",
);

const changesPerStep = 64;
/** Work of reading a change, in the unit of {@link Steps}. */
const readWork = 2;
/** Bound for the encoded items of one change, which has eleven at most. */
const itemsPerChange = 32;

/**
 * Caches the blobs of each decoded change list, which decoding collects anyway. Bound: weak, so an entry is collected
 * with its list.
 */
const blobsRead = new WeakMap<ChangeList, ReadonlyMap<Digest, number>>();

/** {@link decodeChanges} in steps: a long list takes seconds. */
export function* readingChanges(encoded: Uint8Array): Steps<Result<ChangeList>> {
  const pieces = new IncrementalDecoder(encoded, itemsPerChange);
  const head = readHead(pieces, encoded.length);
  if (!head.ok) return head;
  const { count, ...fieldsBefore } = head.value;
  const density = new Density(encoded.length);
  if (density.isTooMany(count)) return density.fault;
  const changes: Change[] = [];
  const sizes = new Map<Digest, number>();
  for (let i = 1; i <= count; i++) {
    const change = readChange(pieces, changes.at(-1)?.path);
    if (!change.ok) return change;
    if (density.isTooDeep(change.value.path)) return density.fault;
    if (hasOtherSize(change.value, sizes))
      return fail("WRONG_SIZE", "the change list gives two different sizes for the same content");
    changes.push(change.value);
    if (i % changesPerStep === 0) yield readWork * changesPerStep;
  }
  assert(changes.length > 0, "a change list changes something");
  const end = pieces.end();
  if (!end.ok) return end;
  const list = { ...fieldsBefore, changes };
  blobsRead.set(list, sizes);
  return ok(list);
}

/** The number of changes that an encoded list claims to have, without decoding them; 0 if it is malformed. */
export function countChanges(encoded: Uint8Array): number {
  const head = readHead(new IncrementalDecoder(encoded, itemsPerChange), encoded.length);
  return head.ok ? head.value.count : 0;
}

/** Whether an earlier change of the list gives the same content another size. */
function hasOtherSize({ leaf }: Change, sizes: Map<Digest, number>): boolean {
  if (leaf?.kind !== "file") return false;
  const before = sizes.get(leaf.digest) ?? leaf.size;
  sizes.set(leaf.digest, before);
  return before !== leaf.size;
}

/** Reads the fields before the changes, and the number of changes. */
function readHead(
  pieces: IncrementalDecoder,
  listBytes: number,
): Result<Head & { readonly count: number }> {
  if (listBytes > limits.changeListBytesMax)
    return fail("MALFORMED_SHAPE", "the change list is too long");
  const fieldCount = pieces.array();
  if (!fieldCount.ok) return fieldCount;
  if (fieldCount.value !== 3 && fieldCount.value !== 4)
    return fail("MALFORMED_SHAPE", "changes has 3 or 4 fields");
  const values: Value[] = [];
  while (values.length < fieldCount.value - 1) {
    const value = pieces.value();
    if (!value.ok) return value;
    values.push(value.value);
  }
  const head = readValue(values, headShape, "changes");
  const count = pieces.array();
  if (!head.ok) return head;
  if (!count.ok) return count;
  if (count.value > limits.changesMax)
    return fail("MALFORMED_SHAPE", `more than ${limits.changesMax} changes`);
  if (!isTreeName(head.value.tree))
    return fail("BAD_TREE", `${JSON.stringify(head.value.tree)} is not a valid tree name`);
  if (count.value === 0) return fail("BAD_ORDER", "the change list is empty");
  return ok({ ...head.value, count: count.value });
}

type Head = Omit<ChangeList, "changes">;

const headShape: Shape<Head> = (value, what) => {
  const [tree, baseHeight, link] = fields(2, 1)(value, what);
  const head = {
    tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
    baseHeight: natural()(baseHeight, `${what}.baseHeight`),
  };
  if (link === undefined) return head;
  const [staging, follows] = fields(2)(link, `${what}.stage`);
  const name = text(limits.treeNameBytesMax)(staging, `${what}.stage.name`);
  const isOfTree = head.tree === name || head.tree === releasedTreeName(name);
  require(isTreeName(name) && isStagingTreeName(name) && isOfTree, `${what}.stage is of its tree`);
  return { ...head, stage: { name, follows: digest(follows, `${what}.stage.follows`) } };
};

/** Reads the next change. Its path must sort after `previousPath`. */
function readChange(pieces: IncrementalDecoder, previousPath: string | undefined): Result<Change> {
  const value = pieces.value();
  if (!value.ok) return value;
  const change = readValue(value.value, changeShape, "change");
  if (!change.ok) return change;
  const { path } = change.value;
  const names = parsePath(path);
  if (!names.ok) return names;
  if (previousPath !== undefined && compareText(previousPath, path) >= 0)
    return fail("BAD_ORDER", "paths must be in ascending order, each once");
  return change;
}

/** Changes and directories that any list may have, however short it is. */
const allowance = { changes: 64, directories: 256 };
const slash = 0x2f;

/**
 * Bounds the work that a list causes on every host. The work grows with the number of changes and of their parent
 * directories, because each of those is rewritten. The list's length bounds both, so no list costs many times as much
 * as another of the same length.
 */
class Density {
  readonly #listBytes: number;
  #directories = 0;
  #previousPath = "";

  constructor(listBytes: number) {
    this.#listBytes = listBytes;
  }

  isTooMany(changes: number): boolean {
    return changes > allowance.changes + this.#listBytes / limits.bytesPerChangeMin;
  }

  /** Counts the new parent directories of a path. Paths are sorted, so those below one directory are adjacent. */
  isTooDeep(path: string): boolean {
    assert(this.#previousPath < path, "the paths of a list are in ascending order");
    this.#directories += newDirectories(this.#previousPath, path);
    this.#previousPath = path;
    return (
      this.#directories > allowance.directories + this.#listBytes / limits.bytesPerDirectoryMin
    );
  }

  get fault(): Result<never> {
    return fail(
      "TOO_DENSE",
      `the list causes too much work for its length: it needs ${limits.bytesPerChangeMin} bytes per change and ${limits.bytesPerDirectoryMin} per directory; publish fewer short links or deep paths at once`,
    );
  }
}

/** The number of directories that contain `path` and not `previous`. */
export function newDirectories(previous: string, path: string): number {
  let count = 0;
  for (let offset = sharedPrefix(previous, path); offset < path.length; offset++)
    if (path.charCodeAt(offset) === slash) count++;
  return count;
}

/** The changes of a list, or the directories that it rewrites if they are more. Its execution takes memory for each. */
export function* weighingChanges({ changes }: Pick<ChangeList, "changes">): Steps<number> {
  let directories = 0;
  for (const [i, { path }] of changes.entries()) {
    directories += newDirectories(changes[i - 1]?.path ?? "", path);
    if (i % changesPerStep === changesPerStep - 1) yield changesPerStep / 4;
  }
  return Math.max(changes.length, directories);
}

/** The length of the common start of two paths. */
function sharedPrefix(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++;
  assert(length <= b.length, "two paths share no more than the shorter one");
  return length;
}

/** Digest of a change list's bytes. */
export function changesDigest(encoded: Uint8Array): Digest {
  return sha256(encoded);
}

/** The blobs that a change list names, each once, with their sizes in bytes. */
export function blobsOf(changes: ChangeList): ReadonlyMap<Digest, number> {
  const cached = blobsRead.get(changes);
  if (cached !== undefined) return cached;
  const blobs = new Map<Digest, number>();
  for (const { leaf } of changes.changes) {
    if (leaf?.kind !== "file") continue;
    assert((blobs.get(leaf.digest) ?? leaf.size) === leaf.size, "a content has one size");
    blobs.set(leaf.digest, leaf.size);
  }
  return blobs;
}
