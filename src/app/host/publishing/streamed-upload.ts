import {
  type Digest,
  fail,
  limits,
  ok,
  type Result,
  type Steps,
  toBase64,
} from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { BlobItem, BlobStreamReader } from "../../shared/http/index.ts";
import { setBit } from "../content/index.ts";
import { checkStored } from "./check-stored.ts";
import { catchUploadErrors } from "./receive-changes.ts";
import { receiveContent } from "./receive-content.ts";
import { pushedBytesMax, type RelayService, ticketBytesMax } from "./relay-service.ts";
import type { OpenUpload } from "./upload-quota.ts";
import { ownerOf, type UploadService } from "./upload-service.ts";

/** The reply of `uploadEndpoint`. */
interface UploadReply {
  readonly id: Digest;
  readonly state: "needs-changes" | "checking" | "open" | "ordered";
  readonly missing?: string;
  readonly partial?: readonly { readonly digest: Digest; readonly bytes: number }[];
}

/** What a streamed upload needs from its writer. */
export interface StreamedUploadDeps {
  readonly uploads: UploadService;
  readonly relays: Pick<RelayService, "startChain" | "push">;
  readonly blobs: BlobStore;
  readonly intake: Pick<BlobStore, "putLarge">;
  /** Whether the publisher asks for a check of the blobs that are stored already, because it could replace them. */
  readonly isCheckWanted?: boolean;
  /** Whether the client lacks the checks of repositories. */
  readonly isOutdated?: boolean;
}

/** Partial files are looked for among this many missing blobs, of at least this size. A stream leaves only one. */
const resumable = { blobs: 64, bytesMin: 4 * limits.blobChunkBytes };

/**
 * Opens an update, stores the content that follows it, and submits it if it is complete then. Error codes: those of
 * `UploadService`.
 */
export function receiveUpload(
  stream: BlobStreamReader,
  deps: StreamedUploadDeps,
): Promise<Result<UploadReply>> {
  const { uploads } = deps;
  return catchUploadErrors(async () => {
    const wire = Uint8Array.from(await stream.frame(limits.messageBytesMax));
    const opened = await uploads.open(wire, deps);
    if (!opened.ok || opened.value.state === "ordered") return opened;
    const { id } = opened.value;
    const ticket = await stream.frame(ticketBytesMax);
    const first = await storeChanges(stream, id, uploads);
    if (!first.ok) return first;
    // It may have lost its slot meanwhile.
    const reopened = uploads.find(id).ok ? opened : await uploads.open(wire, deps);
    if (!reopened.ok || reopened.value.state === "ordered") return reopened;
    return admitContent(stream, { id, first: first.value, ticket }, deps);
  });
}

/** Finds the upload only now, because only a transfer may keep it in memory while it waits for its client. */
async function admitContent(
  stream: BlobStreamReader,
  { id, ...rest }: Pick<Content, "first" | "ticket"> & { readonly id: Digest },
  deps: StreamedUploadDeps,
): Promise<Result<UploadReply>> {
  const upload = deps.uploads.find(id);
  if (!upload.ok) return upload;
  const sizes = upload.value.blobs;
  if (sizes === undefined) return ok({ id, state: "needs-changes" });
  const content = { ...rest, upload: upload.value, sizes };
  return deps.uploads.gate.transfer(upload.value, () => storeAndSubmit(stream, content, deps));
}

/** What follows the change list in a stream, and the ticket with which hosts may pass it on. */
interface Content {
  readonly upload: OpenUpload;
  readonly sizes: ReadonlyMap<Digest, number>;
  readonly first: BlobItem | undefined;
  readonly ticket: Uint8Array;
}

async function storeAndSubmit(
  stream: BlobStreamReader,
  { upload, sizes, first, ticket }: Content,
  deps: StreamedUploadDeps,
): Promise<Result<UploadReply>> {
  const { blobs, intake, relays } = deps;
  if (deps.isCheckWanted === true && deps.uploads.isSoleWriter) {
    upload.checkedUntil = await checkStored(blobs, sizes.keys(), upload.checkedUntil);
    if (upload.checkedUntil !== undefined) return ok({ id: upload.update.id, state: "checking" });
  }
  const { changes } = upload.update.record;
  const owner = ownerOf(upload);
  const isPushed = isTiny(changes.bytes, sizes);
  const arrivals = isPushed ? undefined : first && relays.startChain(ticket, changes.digest, owner);
  const sink = { blobs, intake, sizes, owner, arrivals, isResumable: true };
  await receiveContent(stream, first, sink).finally(() => arrivals?.end());
  const reply = await submitIfComplete(upload, sizes, deps);
  if (isPushed && reply.ok && reply.value.state === "ordered")
    relays.push(ticket, changes.digest, sizes);
  return reply;
}

function isTiny(listBytes: number, sizes: ReadonlyMap<Digest, number>): boolean {
  let bytes = listBytes;
  for (const size of sizes.values()) {
    bytes += size;
    if (bytes > pushedBytesMax) break;
  }
  return bytes <= pushedBytesMax;
}

/** Stores the change list if it is the first item. Returns the first other item. */
async function storeChanges(
  stream: BlobStreamReader,
  id: Digest,
  uploads: UploadService,
): Promise<Result<BlobItem | undefined>> {
  const changes = uploads.changesOf(id);
  if (!changes.ok) return changes;
  const { digest, bytes } = changes.value;
  const item = await stream.item();
  if (item?.digest !== digest) return ok(item);
  if (item.start > 0 || item.size !== bytes)
    return fail("BLOB_CORRUPT", "the bytes are not the change list that the record names");
  const stored = await uploads.putChanges(id, stream.copies(bytes));
  return stored.ok ? ok(await stream.item()) : stored;
}

async function submitIfComplete(
  upload: OpenUpload,
  sizes: ReadonlyMap<Digest, number>,
  deps: StreamedUploadDeps,
): Promise<Result<UploadReply>> {
  const { uploads, blobs } = deps;
  const { id, wire } = upload.update;
  const { bits, isComplete, large } = await uploads.gate.scan(upload.update, () =>
    runInSlices(findMissing(blobs, sizes)),
  );
  if (isComplete) {
    // A long upload may have lost its slot meanwhile.
    const reopened = uploads.find(id).ok ? ok(undefined) : await uploads.open(wire, deps);
    const submitted = reopened.ok ? await uploads.submit(id) : reopened;
    return submitted.ok ? ok({ id, state: "ordered" }) : submitted;
  }
  const partial: { digest: Digest; bytes: number }[] = [];
  for (const digest of large) {
    const bytes = await blobs.partialSize(digest, ownerOf(upload));
    if (bytes > 0) partial.push({ digest, bytes });
  }
  return ok({ id, state: "open", missing: toBase64(bits), partial });
}

function* findMissing(
  blobs: Pick<BlobStore, "has">,
  sizes: ReadonlyMap<Digest, number>,
): Steps<{ bits: Uint8Array; isComplete: boolean; large: readonly Digest[] }> {
  const bits = new Uint8Array(Math.ceil(sizes.size / 8));
  const large: Digest[] = [];
  let index = -1;
  let isComplete = true;
  for (const [digest, size] of sizes) {
    index++;
    yield 1;
    if (blobs.has(digest)) continue;
    setBit(bits, index);
    isComplete = false;
    if (size > resumable.bytesMin && large.length < resumable.blobs) large.push(digest);
  }
  return { bits, isComplete, large };
}
