import {
  CodedError,
  type Digest,
  fail,
  limits,
  messageOf,
  ok,
  type Result,
} from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  blobsOf,
  type ChangeList,
  type ChangesRef,
  countChanges,
  EncodedChanges,
  type MirrorState,
  weighingChanges,
} from "../../../core/mirror/index.ts";
import { type BlobStore, DiskFullError, StorageError } from "../../../io/ports/index.ts";
import { BusyError, runInSlices } from "../../shared/async/index.ts";
import { hasLocalCode, readAll } from "../../shared/http/index.ts";
import {
  type ChangeLists,
  findingBases,
  type PreviousDigest,
  requireRoom,
  type TakedownFilter,
} from "../content/index.ts";
import { findFile } from "./find-file.ts";
import { budgetRefusal } from "./publisher-refusal.ts";

/** Turns errors in a publisher's bytes into faults. Rethrows storage errors, except for a full disk. */
export async function catchUploadErrors<T>(work: () => Promise<Result<T>>): Promise<Result<T>> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof StorageError && !(error instanceof DiskFullError)) throw error;
    if (error instanceof BusyError) return fail("BUSY", error.message);
    if (error instanceof CodedError && !hasLocalCode(error, "MALFORMED"))
      return fail(error.code, error.message);
    // All other errors come from a body that is cut short or malformed.
    return fail("BAD_REQUEST", messageOf(error));
  }
}

/** Reads the bytes of the change list that a publisher signed for. */
export async function receiveChanges(
  changes: ChangesRef,
  content: AsyncIterable<Uint8Array>,
): Promise<Result<Uint8Array>> {
  const max = Math.min(changes.bytes, limits.changeListBytesMax);
  const body = await catchUploadErrors(async () => ok(await readAll(content, max, "change list")));
  if (!body.ok) return body;
  const bytes = body.value;
  if (bytes.length !== changes.bytes || sha256(bytes) !== changes.digest) {
    return fail("BLOB_CORRUPT", "the bytes are not the change list that the record names");
  }
  return body;
}

/**
 * Checks and stores a received change list. Returns digest → size of the blobs that it names. This takes ten times the
 * memory of the bytes, so the caller must limit how many run at once.
 */
export async function admitChanges(
  { digest, tree }: { readonly digest: Digest; readonly tree: string },
  bytes: Uint8Array,
  deps: AdmissionDeps & { readonly lists: Pick<ChangeLists, "add"> },
): Promise<Result<ReadonlyMap<Digest, number>>> {
  const tooMany = budgetRefusal(deps.budget(), { changes: countChanges(bytes) });
  if (tooMany !== undefined) return tooMany;
  const list = new EncodedChanges(bytes);
  const decoded = await runInSlices(list.read());
  if (!decoded.ok) return decoded;
  if (decoded.value.tree !== tree)
    return fail("BAD_TREE", "record and change list name different trees");
  const refusal = await contentRefusal(decoded.value, deps);
  if (refusal !== undefined) return refusal;
  return catchUploadErrors(async () => {
    deps.blobs.space.prioritise(digest);
    await storeList(deps.blobs, digest, bytes);
    deps.lists.add(digest, list);
    return ok(blobsOf(decoded.value));
  });
}

/** What decides whether a host takes the content of an update. */
export interface AdmissionDeps {
  readonly blobs: BlobStore;
  readonly takedowns: TakedownFilter;
  readonly budget: () => Pick<MirrorState, "commitChanges">;
  /** Finds files in the newest trees. */
  readonly currentFiles: () => PreviousDigest;
}

/** Why this host does not take the content of a list. Error codes: TOO_LARGE, TAKEN_DOWN, DISK_FULL. */
export async function contentRefusal(
  list: ChangeList,
  { blobs, takedowns, currentFiles, budget }: AdmissionDeps,
): Promise<Result<never> | undefined> {
  const tooMany = budgetRefusal(budget(), { changes: await runInSlices(weighingChanges(list)) });
  if (tooMany !== undefined) return tooMany;
  const takenDown = await takedownRefusal(list, takedowns);
  if (takenDown !== undefined) return takenDown;
  const mayBeDelta = async (): Promise<(digest: Digest) => boolean> => {
    const bases = await runInSlices(findingBases(list, currentFiles()));
    return (digest) => bases.has(digest);
  };
  const fits = await catchUploadErrors(async () =>
    ok(await requireRoom(blobs, blobsOf(list), mayBeDelta)),
  );
  return fits.ok ? undefined : fits;
}

/** The fault TAKEN_DOWN, if a list adds a file where it is taken down. */
export async function takedownRefusal(
  list: ChangeList,
  takedowns: TakedownFilter,
): Promise<Result<never> | undefined> {
  if (takedowns.isEmpty) return undefined;
  const file = await runInSlices(findFile(list, (one) => takedowns.isBarred(one)));
  if (file === undefined) return undefined;
  const cause = takedowns.isTakenDown(file) ? "a notice" : "the operator of this writer";
  return fail(
    "TAKEN_DOWN",
    `the content of ${JSON.stringify(file.path)} was taken down by ${cause}; leave the file out, or see: smalti takedown ls`,
  );
}

async function storeList(blobs: BlobStore, digest: Digest, bytes: Uint8Array): Promise<void> {
  if (bytes.length <= limits.packedBlobBytesMax) return blobs.putSmall([{ digest, bytes }]);
  const chunks = (async function* () {
    yield bytes;
  })();
  // No client can hold the partial file of this owner.
  await blobs.putLarge({ digest, size: bytes.length, offset: 0, by: "list" }, chunks);
}
