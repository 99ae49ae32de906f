import { createHash } from "node:crypto";
import {
  CodedError,
  type Digest,
  defined,
  fromHex,
  hasRule,
  limits,
  type Steps,
} from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  type Change,
  fingerprint,
  type KeyRule,
  type Leaf,
  parsePath,
  type SignatureForm,
  signatureFilePaths,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../async/index.ts";
import type { ContentHashes } from "./content-hashes.ts";
import { type GeneratedFiles, type SignedFile, UnsignableError } from "./signature-format.ts";
import { signatureFormats } from "./signature-formats.ts";
import type { Signing } from "./signing.ts";
import { type SignedTree, UpdateView } from "./update-view.ts";

/** Largest file that a format may read into memory or rewrite, bytes. */
const textBytesMax = 4 * 1024 * 1024;
/** Allowance for the signatures in a publisher's signature file, besides the escaped text, bytes. */
const keptExtraBytesMax = 16_384;
/** Limits on a batch of files that are signed together: their number, and their bytes in memory. */
const atOnceMax = { files: 1000, bytes: 4 * textBytesMax };
/** Total size of the signature files of one update, bytes. They stay in memory until it is published. */
const generatedBytesMax = 64 * 1024 * 1024;
/** The smallest signature of each format, bytes. */
const signatureBytesMin: Readonly<Record<SignatureForm, number>> = {
  openpgp: 200,
  ssh: 250,
  minisign: 250,
  signify: 130,
  nix: 100,
  note: 100,
  pacman: 100,
};
/** A change list may have this many changes, however short they are. */
const uncheckedChangesMax = 64;
const pathsPerStep = 1000;
const generatedPerStep = 100;

type FileLeaf = Extract<Leaf, { kind: "file" }>;

/** What {@link signFiles} needs from its caller. */
interface SigningContext extends SignedTree {
  /** The protocol version, which fixes the bytes that all writers must produce. */
  readonly protocol: number;
  readonly keys: Signing["keys"];
  /** The signature time of a file, POSIX seconds. */
  readonly signatureTimeS: (path: string) => number;
  readonly blobs: Pick<BlobStore, "read">;
  readonly hashes: Pick<ContentHashes, "hash">;
  readonly sign: (key: string, messages: readonly Uint8Array[]) => Promise<readonly Uint8Array[]>;
  /** Runs work that uses CPU and disk, once the caller's limiter admits it. */
  readonly schedule: (step: () => Promise<void>) => Promise<void>;
  /** Whether the signatures are no longer needed. */
  readonly isCancelled: () => boolean;
}

/** A file, and the rule by which it must be signed. */
interface FileToSign {
  readonly path: string;
  readonly leaf: FileLeaf;
  readonly keyRule: KeyRule;
  readonly view: UpdateView;
}

type SignedPath = Pick<Change, "path" | "leaf"> & Pick<FileToSign, "keyRule">;

/** Nix writes its signature into the file itself. Other formats must sign the result. */
const isEmbedded = ({ keyRule }: FileToSign): boolean => keyRule.rule.form === "nix";

/** Gives a format access to a file. `rewritten` is its content if Nix has already added a signature. */
function openFile(
  { path, leaf, keyRule, view }: FileToSign,
  context: SigningContext,
  rewritten: Uint8Array | undefined,
): SignedFile {
  const { blobs, hashes, isCancelled } = context;
  const empty = new Uint8Array(0);
  const keptSignature = async (signaturePath: string): Promise<Uint8Array | undefined> => {
    const kept = view.keptSignature(signaturePath);
    if (kept === undefined) return undefined;
    if (kept.kind === "file" && kept.size <= 2 * leaf.size + keptExtraBytesMax)
      return blobs.read(kept.digest);
    throw new UnsignableError(
      signaturePath,
      `it is a link, or too large to be a signature of ${path}; sign that file again`,
    );
  };
  return {
    path,
    keptSignature: keyRule.rule.keepsSignatures && keptSignature,
    text: async () => {
      if (leaf.size > textBytesMax)
        throw new UnsignableError(path, `this form accepts files of up to ${textBytesMax} bytes`);
      return rewritten ?? blobs.read(leaf.digest);
    },
    hash: async (algorithm, after = empty) =>
      rewritten === undefined
        ? hashes.hash(leaf, { algorithm, after, isCancelled })
        : createHash(algorithm).update(rewritten).update(after).digest(),
  };
}

/** A file whose signatures are in progress. */
interface SigningJob {
  readonly path: string;
  readonly key: string;
  readonly generator: AsyncGenerator<readonly Uint8Array[], GeneratedFiles, readonly Uint8Array[]>;
}

/** A change list with the signature files added, and their content. */
export interface SignedChanges {
  readonly changes: readonly Change[];
  readonly blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[];
}

/**
 * Signs the changed files that match a rule, and returns the changes together with the signature files. Every writer
 * gets the same result, because all request the same signatures and use order time. Throws UNSIGNABLE.
 */
export async function signFiles(
  changes: readonly Change[],
  context: SigningContext,
): Promise<SignedChanges> {
  const generated = new Map<string, Uint8Array | undefined>();
  let bytes = 0;
  const view = new UpdateView(context);
  await runInSlices(view.load(changes));
  const files = await runInSlices(listFilesToSign(view, context, generated));
  for (const batch of inBatches(files))
    for (const signed of await signBatch(batch, context, generated))
      for (const [path, content] of signed) {
        generated.set(path, content);
        bytes += content?.length ?? 0;
        if (bytes > generatedBytesMax) throw tooLargeError(path);
      }
  return runInSlices(addGenerated(view.changes, generated, context));
}

const tooLargeError = (path: string): UnsignableError =>
  new UnsignableError(path, "the signed files of one update are too long together");

/** The files to sign, those for Nix first. Rejects an update with too many before anything is signed. */
class FilesToSign {
  /** Bound: one entry per file and rule of one update. */
  readonly #embedded: FileToSign[] = [];
  /** Bound: one entry per file and rule of one update, `changesMax` in all. */
  readonly #detached: FileToSign[] = [];
  #count: number;
  #bytes = 0;

  constructor(changeCount: number) {
    this.#count = changeCount;
  }

  add(file: FileToSign): void {
    const { path, keyRule } = file;
    const signaturePaths = signatureFilePaths(keyRule.rule.form, path);
    if (!signaturePaths.every((signaturePath) => parsePath(signaturePath).ok))
      throw new UnsignableError(path, "the name of its signature would be too long");
    (isEmbedded(file) ? this.#embedded : this.#detached).push(file);
    const [signaturePath] = signaturePaths;
    if (signaturePath !== undefined && !file.view.changes.has(signaturePath)) this.#count++;
    this.#bytes += signatureBytesMin[keyRule.rule.form];
    if (this.#count > limits.changesMax) throw tooManyError();
    if (this.#bytes > generatedBytesMax) throw tooLargeError(path);
  }

  get all(): readonly FileToSign[] {
    return [...this.#embedded, ...this.#detached];
  }
}

/**
 * Lists the files to sign. Removing a signed file also removes its signatures: they become `undefined` in `generated`.
 * Signature links are added to the changes of `view`.
 */
function* listFilesToSign(
  view: UpdateView,
  context: SigningContext,
  generated: Map<string, Uint8Array | undefined>,
): Steps<readonly FileToSign[]> {
  const files = new FilesToSign(view.changes.size);
  const setSignature = (path: string, leaf: Leaf | undefined): void => {
    if (leaf === undefined) generated.set(path, undefined);
    else
      view.changes.set(path, { path, leaf, expect: view.changes.get(path)?.expect ?? "anything" });
  };
  const isSpared = (path: string): boolean =>
    hasRule("sparedFiles", context) && view.changes.get(path)?.leaf !== undefined;
  const apply = ({ path, leaf }: Change, keyRule: KeyRule): void => {
    const { form } = keyRule.rule;
    if (leaf?.kind === "file") return files.add({ path, leaf, keyRule, view });
    const entries =
      leaf !== undefined && hasRule("revisedSignatures", context)
        ? view.linkSignatures({ path, ...leaf }, form)
        : signatureFilePaths(form, path)
            .filter((one) => !isSpared(one))
            .map((removed) => [removed, undefined] as const);
    for (const [signaturePath, entry] of entries) setSignature(signaturePath, entry);
  };
  for (const [i, change] of [...view.changes.values()].entries()) {
    if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
    for (const keyRule of context.rulesOn(change.path))
      if (context.keys.has(keyRule.key)) apply(change, keyRule);
  }
  return files.all;
}

/** Bytes of a file that are held in memory; 0 if its format needs only a hash. */
function textBytes({ path, leaf, keyRule }: SignedPath): number {
  if (leaf?.kind !== "file") return 0;
  const { form } = keyRule.rule;
  const isText =
    form === "openpgp" ? /(^|\/)Release$/.test(path) : !/^(ssh|minisign|pacman)$/.test(form);
  return isText ? leaf.size : 0;
}

/** What signing a file adds to the weight of its update. A weight of one stands for 8 MiB of files in memory. */
export function signingWeight(file: SignedPath): number {
  return Math.min(textBytes(file), textBytesMax) / (2 * textBytesMax);
}

/** Divides the files into batches, identically on every writer. */
function* inBatches(files: readonly FileToSign[]): Generator<readonly FileToSign[]> {
  let batch: FileToSign[] = [];
  let bytes = 0;
  for (const file of files) {
    const [last] = batch;
    const isFull = batch.length === atOnceMax.files || bytes + textBytes(file) > atOnceMax.bytes;
    if (last !== undefined && (isFull || isEmbedded(last) !== isEmbedded(file))) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(file);
    bytes += textBytes(file);
  }
  if (batch.length > 0) yield batch;
}

function startJob(
  file: FileToSign,
  context: SigningContext,
  generated: GeneratedFiles,
): SigningJob {
  const { path, keyRule } = file;
  const { name, createdS, number } = defined(context.keys.get(keyRule.key), "a key that signs");
  const { form, days } = keyRule.rule;
  const publicKey = fromHex(keyRule.key);
  const signatory = {
    name,
    createdS,
    number,
    publicKey,
    timeS: context.signatureTimeS(path),
    days,
    isLegacy: !hasRule("revisedSignatures", context),
    capsDates: hasRule("timeResets", context),
  };
  const isRewritten =
    !isEmbedded(file) && context.rulesOn(path).some(({ rule }) => rule.form === "nix");
  const content = openFile(file, context, isRewritten ? generated.get(path) : undefined);
  return { path, key: name, generator: signatureFormats[form](content, signatory) };
}

/** Advances all files in lockstep, so that their messages are signed together. */
async function signBatch(
  files: readonly FileToSign[],
  context: SigningContext,
  generated: GeneratedFiles,
): Promise<readonly GeneratedFiles[]> {
  const done: GeneratedFiles[] = [];
  let jobs = files.map((file) => ({
    ...startJob(file, context, generated),
    signatures: [] as readonly Uint8Array[],
  }));
  while (jobs.length > 0) {
    const steps: (SigningJob & { readonly messages: readonly Uint8Array[] })[] = [];
    await context.schedule(async () => {
      for (const { path, key, generator, signatures } of jobs) {
        const step = await generator.next(signatures);
        if (step.done === true) done.push(step.value);
        else steps.push({ path, key, generator, messages: withinLimit(path, step.value) });
      }
    });
    const signed = new Map<string, Uint8Array[]>();
    for (const key of new Set(steps.map((step) => step.key))) {
      const messages = steps.filter((step) => step.key === key).flatMap((step) => step.messages);
      signed.set(key, [...(await context.sign(key, messages))]);
    }
    jobs = steps.map(({ path, key, generator, messages }) => ({
      path,
      key,
      generator,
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
    `this form signs the content itself, which is limited to ${limits.signedBytesMax} bytes; choose one that signs its hash: minisign, ssh or openpgp`,
  );
}

function* addGenerated(
  byPath: Map<string, Change>,
  generated: GeneratedFiles,
  { leafAt }: SigningContext,
): Steps<SignedChanges> {
  const blobs: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
  let count = 0;
  for (const [path, bytes] of generated) {
    // Each file costs a lookup or a hash.
    if (++count % generatedPerStep === 0) yield pathsPerStep;
    if (bytes === undefined) {
      addRemoval(path, leafAt(path), byPath);
      continue;
    }
    const digest = sha256(bytes);
    blobs.push({ digest, bytes });
    const leaf = { kind: "file", digest, size: bytes.length, executable: false } as const;
    // Where a format rewrites the file itself, the publisher's precondition still applies.
    byPath.set(path, { path, leaf, expect: byPath.get(path)?.expect ?? "anything" });
  }
  if (byPath.size > limits.changesMax) throw tooManyError();
  return { changes: [...byPath.values()], blobs };
}

const tooManyError = (): CodedError =>
  new CodedError(
    "UNSIGNABLE",
    `with its signatures, the update has more than ${limits.changesMax} files; publish it in parts`,
  );

/**
 * Adds the removal of an existing file. The file may have been signed again meanwhile, so the removal has no
 * precondition. Only a short path gets a fingerprint, because a list of many short changes would be too dense.
 */
function addRemoval(path: string, existing: Leaf | undefined, byPath: Map<string, Change>): void {
  if (existing === undefined) return void byPath.delete(path);
  const isDense = byPath.size > uncheckedChangesMax && path.length < limits.bytesPerChangeMin;
  byPath.set(path, { path, leaf: undefined, expect: isDense ? fingerprint(existing) : "anything" });
}
