import { assert, fromHex, limits, ok, type Result } from "../base/index.ts";
import {
  digest,
  encode,
  fields,
  list,
  natural,
  optional,
  read,
  type Shape,
} from "../codec/index.ts";
import type { LogRecord, RecordName } from "../consensus/index.ts";
import { sha256 } from "../crypto/index.ts";
import { type Batch, type Request, readBatch, readRequest, requestWire } from "./batch.ts";
import { window } from "./config.ts";
import { type NewView, newViewShape, newViewValue } from "./view-change.ts";
import {
  certificateShape,
  certificateValue,
  type Tip,
  type Vote,
  type VoteCertificate,
  voteShape,
  voteValue,
} from "./vote.ts";

/** Types of the records in the write-ahead log. The numbers never change. */
const types = { request: 1, accepted: 2, proposed: 3, standing: 4, certified: 5 } as const;

/** A host's view, tip and votes. They are durable before any peer learns of them. */
export interface ViewState {
  readonly view: number;
  /** False during a view change, until the new view starts. */
  readonly isActive: boolean;
  /** Proves the base of its view; `undefined` in the first view, and during a view change. */
  readonly newView: NewView | undefined;
  readonly tip: Tip;
  /** Its own votes in this view for batches in flight. */
  readonly votes: readonly Vote[];
}

/** A decoded record of the log. */
export type PbftRecord = LogRecord & { readonly name: RecordName } & (
    | { readonly kind: "request"; readonly request: Request }
    | { readonly kind: "accepted" | "proposed"; readonly proposal: Batch }
    | { readonly kind: "standing"; readonly standing: ViewState }
    | { readonly kind: "certified"; readonly certificate: VoteCertificate }
  );

/** The record of a request. `batchIndex` is that of the batch that names it: both leave the log together. */
export function requestRecord(request: Request, batchIndex: number): PbftRecord {
  const bytes = encode([batchIndex, request.wire]);
  assert(bytes.length <= limits.payloadBytesMax + 512, "peers accept a record of this size");
  const name = { place: batchIndex, digest: request.digest };
  return { type: types.request, bytes, name, kind: "request", request };
}

const requestRecordShape: Shape<readonly [number, Uint8Array]> = (value, what) => {
  const [batchIndex, wire] = fields(2)(value, what);
  return [natural()(batchIndex, `${what}.batchIndex`), requestWire(wire, `${what}.wire`)];
};

/** Reads the bytes of {@link requestRecord} without verifying the signature. Error codes: MALFORMED_*, NOT_CANONICAL. */
function readRequestRecord(bytes: Uint8Array): Result<PbftRecord> {
  const decoded = read(bytes, requestRecordShape, "request");
  if (!decoded.ok) return decoded;
  const [batchIndex, wire] = decoded.value;
  const request = readRequest(wire);
  return request.ok ? ok(requestRecord(request.value, batchIndex)) : request;
}

/** Reads an untrusted log record that holds a request or a batch. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readPart(bytes: Uint8Array): Result<Request | Batch> {
  // An array of two is a request, one of five a batch.
  if (bytes[0] !== 0x82) return readBatch(bytes);
  const decoded = readRequestRecord(bytes);
  if (!decoded.ok) return decoded;
  const { value } = decoded;
  return value.kind === "request" ? ok(value.request) : readBatch(bytes);
}

export function acceptedRecord(batch: Batch): PbftRecord {
  assert(batch.wire.length > 0, "the genesis batch is not logged");
  const { index, digest, wire: bytes } = batch;
  assert(bytes.length <= limits.headerBytesMax, "readers accept a batch of this size");
  const parts = batch.requests.map((request) => ({ place: index, digest: request.digest }));
  const name = { place: index, digest };
  return {
    type: types.accepted,
    bytes,
    name,
    batch: { index, parts },
    kind: "accepted",
    proposal: batch,
  };
}

export function proposedRecord(batch: Batch): PbftRecord {
  assert(batch.wire.length > 0, "the genesis batch is not logged");
  const { index, digest, wire: bytes } = batch;
  assert(bytes.length <= limits.headerBytesMax, "peers accept a batch of this size");
  return {
    type: types.proposed,
    bytes,
    name: { place: index, digest },
    kind: "proposed",
    proposal: batch,
  };
}

export function viewStateRecord(state: ViewState, batchIndex: number): PbftRecord {
  const { view, isActive, newView, tip, votes } = state;
  assert(votes.length <= ownVotesMax, "a host reads its own records after a restart");
  const bytes = encode([
    batchIndex,
    view,
    isActive ? 1 : 0,
    newView === undefined ? null : newViewValue(newView),
    [tip.view, tip.index, fromHex(tip.digest)],
    tip.certificate === undefined ? null : certificateValue(tip.certificate),
    votes.map(voteValue),
  ]);
  const name = { place: batchIndex, digest: sha256(bytes) };
  return { type: types.standing, bytes, name, kind: "standing", standing: state };
}

/** The record of a commit certificate. `batchIndex` is that of the last accepted batch. */
export function certifiedRecord(certificate: VoteCertificate, batchIndex: number): PbftRecord {
  const bytes = encode([batchIndex, certificateValue(certificate)]);
  const name = { place: batchIndex, digest: sha256(bytes) };
  return { type: types.certified, bytes, name, kind: "certified", certificate };
}

const certifiedShape: Shape<PbftRecord> = (value, what) => {
  const [batchIndex, certificate] = fields(2)(value, what);
  return certifiedRecord(
    certificateShape(certificate, `${what}.certificate`),
    natural()(batchIndex, `${what}.batchIndex`),
  );
};

/** Votes of both phases for every batch that is near: four windows. */
const ownVotesMax = 2 * 4 * window;

const viewStateShape: Shape<{ readonly standing: ViewState; readonly place: number }> = (
  value,
  what,
) => {
  const [batchIndex, view, isActive, newView, tip, certificate, votes] = fields(7)(value, what);
  const [tipView, index, batch] = fields(3)(tip, `${what}.tip`);
  return {
    place: natural()(batchIndex, `${what}.batchIndex`),
    standing: {
      view: natural()(view, `${what}.view`),
      isActive: natural(1)(isActive, `${what}.isActive`) === 1,
      newView: optional(newViewShape)(newView, `${what}.newView`) ?? undefined,
      tip: {
        view: natural()(tipView, `${what}.tip.view`),
        index: natural()(index, `${what}.tip.index`),
        digest: digest(batch, `${what}.tip.digest`),
        certificate: optional(certificateShape)(certificate, `${what}.certificate`) ?? undefined,
      },
      votes: list(voteShape, ownVotesMax)(votes, `${what}.votes`),
    },
  };
};

/** Reads a record that this program logged. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readPbftRecord(type: number, bytes: Uint8Array): Result<PbftRecord> {
  if (type === types.request) return readRequestRecord(bytes);
  if (type === types.certified) return read(bytes, certifiedShape, "certified");
  if (type === types.standing) {
    const decoded = read(bytes, viewStateShape, "standing");
    return decoded.ok ? ok(viewStateRecord(decoded.value.standing, decoded.value.place)) : decoded;
  }
  const batch = readBatch(bytes);
  if (!batch.ok) return batch;
  return ok((type === types.accepted ? acceptedRecord : proposedRecord)(batch.value));
}
