import { createHash } from "node:crypto";
import {
  CodedError,
  type Digest,
  defined,
  fromHex,
  limits,
  type Steps,
} from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  type Change,
  fingerprint,
  type KeyRule,
  type Leaf,
  madeBeside,
  parsePath,
  type SignatureForm,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ContentHashes } from "./content-hashes.ts";
import { type MadeFiles, type SignedFile, UnsignableError } from "./form.ts";
import { forms } from "./forms.ts";
import type { Signing } from "./signing.ts";

/** Files that are signed as a whole, or are changed, are at most so long, in bytes. */
const textBytesMax = 4 * 1024 * 1024;
/** Files that are signed at a time, and their bytes as far as they are in memory. */
const atOnceMax = { files: 1000, bytes: 4 * textBytesMax };
/** What the signatures of one update may take up, bytes: until they appear, they are in memory. */
const madeBytesMax = 64 * 1024 * 1024;
/** The shortest signature of each form, bytes. */
const leastBytes: Readonly<Record<SignatureForm, number>> = {
  ...{ openpgp: 200, ssh: 250, minisign: 250, signify: 130, nix: 100, note: 100 },
};
/** Changes of a list, however short. */
const removalsFree = 64;
const [pathsPerStep, madePerStep] = [1000, 100];

type FileLeaf = Extract<Leaf, { kind: "file" }>;

/** How files are signed. */
interface Task {
  /** The rules by which a file is signed. */
  readonly rulesOn: (path: string) => readonly KeyRule[];
  readonly keys: Signing["keys"];
  /** When a file is signed, POSIX seconds. */
  readonly timeOf: (path: string) => number;
  /** What is at a path now. */
  readonly leafAt: (path: string) => Leaf | undefined;
  readonly blobs: Pick<BlobStore, "read">;
  readonly hashes: Pick<ContentHashes, "of">;
  readonly sign: (key: string, messages: readonly Uint8Array[]) => Promise<readonly Uint8Array[]>;
  /** Runs what takes processor and disk, when it is its turn. */
  readonly work: (step: () => Promise<void>) => Promise<void>;
  /** Whether nobody needs the signatures any more. */
  readonly isGone: () => boolean;
}

/** A file to sign by a rule. */
interface ToSign {
  readonly path: string;
  readonly leaf: FileLeaf;
  readonly by: KeyRule;
}

/** Nix writes its signature into the file itself. Others must sign what comes out. */
const isInside = ({ by }: ToSign): boolean => by.rule.form === "nix";

/** The content of a file: `written` if another signature is in it already. */
function contentOf({ path, leaf }: ToSign, of: Task, written: Uint8Array | undefined): SignedFile {
  const { blobs, hashes, isGone } = of;
  const none = new Uint8Array(0);
  return {
    path,
    text: async () => {
      if (leaf.size > textBytesMax)
        throw new UnsignableError(path, `this form takes files up to ${textBytesMax} bytes`);
      return written ?? blobs.read(leaf.digest);
    },
    hash: async (algorithm, after = none) =>
      written === undefined
        ? hashes.of(leaf, { algorithm, after, isGone })
        : createHash(algorithm).update(written).update(after).digest(),
  };
}

/** A file whose signatures are being made. */
interface Making {
  readonly path: string;
  readonly key: string;
  readonly maker: AsyncGenerator<readonly Uint8Array[], MadeFiles, readonly Uint8Array[]>;
}

/** What signing files of a tree adds to a list of changes: new files, with their content. */
export interface SignedChanges {
  readonly changes: readonly Change[];
  readonly blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[];
}

/**
 * Signs the files that rules name among changes, and returns the changes with the files that this brings. Every writer
 * that does so gets the same ones: they ask for the same signatures, at the time of the order. Throws UNSIGNABLE.
 */
export async function signFiles(changes: readonly Change[], of: Task): Promise<SignedChanges> {
  const made = new Map<string, Uint8Array | undefined>();
  let bytes = 0;
  const files = await runInSlices(filesToSign(changes, of, made));
  for (const some of inBatches(files))
    for (const signed of await finish(some, of, made))
      for (const [path, content] of signed) {
        made.set(path, content);
        bytes += content?.length ?? 0;
        if (bytes > madeBytesMax) throw tooLong(path);
      }
  return runInSlices(withMade(changes, made, of));
}

const tooLong = (path: string): UnsignableError =>
  new UnsignableError(path, "the signed files of one update are too long together");

/** The files to sign, those that nix signs first. Refuses too many of them before anything is signed. */
class FilesToSign {
  /** Bound: one update: a file for each rule. */
  readonly #inside: ToSign[] = [];
  /** Bound: one update: a file for each rule, `changesMax` in all. */
  readonly #beside: ToSign[] = [];
  /** Paths of the changes. Bound: one update: `changesMax` paths. */
  readonly #listed = new Set<string>();
  #count = 0;
  #bytes = 0;

  *list(changes: readonly Change[]): Steps<void> {
    for (const [i, { path }] of changes.entries()) {
      if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
      this.#listed.add(path);
    }
    this.#count = changes.length;
  }

  add(file: ToSign): void {
    const { path, by } = file;
    const places = madeBeside(by.rule.form, path);
    if (!places.every((place) => parsePath(place).ok))
      throw new UnsignableError(path, "the name of its signature would be too long");
    (isInside(file) ? this.#inside : this.#beside).push(file);
    const [place] = places;
    if (place !== undefined && !this.#listed.has(place)) this.#count++;
    this.#bytes += leastBytes[by.rule.form];
    if (this.#count > limits.changesMax) throw tooMany();
    if (this.#bytes > madeBytesMax) throw tooLong(path);
  }

  get all(): readonly ToSign[] {
    return [...this.#inside, ...this.#beside];
  }
}

/** Lists the files to sign. What was signed and is gone takes its signatures along: they are `undefined` in `made`. */
function* filesToSign(
  changes: readonly Change[],
  of: Task,
  made: Map<string, Uint8Array | undefined>,
): Steps<readonly ToSign[]> {
  const files = new FilesToSign();
  yield* files.list(changes);
  for (const [i, { path, leaf }] of changes.entries()) {
    if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
    const rules = of.rulesOn(path).filter(({ key }) => of.keys.has(key));
    if (leaf?.kind === "file") for (const by of rules) files.add({ path, leaf, by });
    else
      for (const place of rules.flatMap(({ rule }) => madeBeside(rule.form, path)))
        made.set(place, undefined);
  }
  return files.all;
}

/** Bytes that each file in memory takes, beside a hash. */
function textBytes({ path, leaf, by }: ToSign): number {
  const { form } = by.rule;
  const isText = form === "openpgp" ? /(^|\/)Release$/.test(path) : !/^(ssh|minisign)$/.test(form);
  return isText ? leaf.size : 0;
}

/** Divides the files, the same way at every writer. */
function* inBatches(files: readonly ToSign[]): Generator<readonly ToSign[]> {
  let some: ToSign[] = [];
  let bytes = 0;
  for (const one of files) {
    const [last] = some;
    const isFull = some.length === atOnceMax.files || bytes + textBytes(one) > atOnceMax.bytes;
    if (last !== undefined && (isFull || isInside(last) !== isInside(one))) {
      yield some;
      [some, bytes] = [[], 0];
    }
    some.push(one);
    bytes += textBytes(one);
  }
  if (some.length > 0) yield some;
}

function makingOf(file: ToSign, of: Task, made: MadeFiles): Making {
  const { path, by } = file;
  const { name, createdS, number } = defined(of.keys.get(by.key), "a key that signs");
  const { form, days } = by.rule;
  const publicKey = fromHex(by.key);
  const signatory = { name, createdS, number, publicKey, timeS: of.timeOf(path), days };
  const isWritten = !isInside(file) && of.rulesOn(path).some(({ rule }) => rule.form === "nix");
  const content = contentOf(file, of, isWritten ? made.get(path) : undefined);
  return { path, key: name, maker: forms[form](content, signatory) };
}

/** Goes through files step by step, so that many messages are signed together. */
async function finish(
  files: readonly ToSign[],
  of: Task,
  made: MadeFiles,
): Promise<readonly MadeFiles[]> {
  const done: MadeFiles[] = [];
  let open = files.map((one) => ({
    ...makingOf(one, of, made),
    signatures: [] as readonly Uint8Array[],
  }));
  while (open.length > 0) {
    const steps: (Making & { readonly messages: readonly Uint8Array[] })[] = [];
    await of.work(async () => {
      for (const { path, key, maker, signatures } of open) {
        const step = await maker.next(signatures);
        if (step.done === true) done.push(step.value);
        else steps.push({ path, key, maker, messages: withinLimit(path, step.value) });
      }
    });
    const signed = new Map<string, Uint8Array[]>();
    for (const key of new Set(steps.map((one) => one.key))) {
      const messages = steps.filter((one) => one.key === key).flatMap((one) => one.messages);
      signed.set(key, [...(await of.sign(key, messages))]);
    }
    open = steps.map(({ path, key, maker, messages }) => ({
      path,
      key,
      maker,
      signatures: signed.get(key)?.splice(0, messages.length) ?? [],
    }));
  }
  return done;
}

/** Throws UNSIGNABLE if a message is too long for a signing request. */
function withinLimit(path: string, messages: readonly Uint8Array[]): readonly Uint8Array[] {
  if (messages.every(({ length }) => length <= limits.signedBytesMax)) return messages;
  throw new UnsignableError(
    path,
    `this form signs the content itself, which may have ${limits.signedBytesMax} bytes; choose one that signs its hash: minisign, ssh or openpgp`,
  );
}

function* withMade(
  changes: readonly Change[],
  made: MadeFiles,
  { leafAt }: Task,
): Steps<SignedChanges> {
  const blobs: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
  const all = new Map<string, Change>();
  for (const [i, change] of changes.entries()) {
    if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
    all.set(change.path, change);
  }
  let count = 0;
  for (const [path, bytes] of made) {
    // Each one is looked up or hashed.
    if (++count % madePerStep === 0) yield pathsPerStep;
    if (bytes === undefined) {
      remove(path, leafAt(path), all);
      continue;
    }
    const digest = sha256(bytes);
    blobs.push({ digest, bytes });
    const leaf = { kind: "file", digest, size: bytes.length, executable: false } as const;
    // Where a form changes the file itself, the publisher's expectation still holds.
    all.set(path, { path, leaf, expect: all.get(path)?.expect ?? "anything" });
  }
  if (all.size > limits.changesMax) throw tooMany();
  return { changes: [...all.values()], blobs };
}

const tooMany = (): CodedError =>
  new CodedError(
    "UNSIGNABLE",
    `with its signatures, the update has more than ${limits.changesMax} files; publish it in parts`,
  );

/**
 * Adds the removal of a file that is there. It may have been signed again meanwhile. Only short names need a fingerprint,
 * because a list of many would be too dense.
 */
function remove(path: string, present: Leaf | undefined, all: Map<string, Change>): void {
  if (present === undefined) return void all.delete(path);
  const isDense = all.size > removalsFree && path.length < limits.bytesPerChangeMin;
  all.set(path, { path, leaf: undefined, expect: isDense ? fingerprint(present) : "anything" });
}
