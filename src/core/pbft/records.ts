import { fail, ok, type Result } from "../base/index.ts";
import { encode, fields, natural, read, type Shape, type Value } from "../codec/index.ts";
import { type LogRecord, type RecordName, readPayload } from "../consensus/index.ts";
import type { Action } from "./agreement.ts";
import { heightShape, type PbftConfig } from "./config.ts";
import {
  type Certified,
  certifiedShape,
  certifiedValue,
  proposalShape,
  proposalValue,
  roundChangeShape,
} from "./proposal.ts";
import { type Request, readRequest, requestWire } from "./request.ts";
import { guardBefore, guardOf, voteShape, voteValue } from "./vote.ts";

/** A request, logged for the batch at `height`. */
export type RequestRecord = LogRecord & {
  readonly kind: "request";
  readonly height: number;
  readonly request: Request;
};

/** A batch: its header, and the COMMITs that decided it. */
export type DecidedRecord = LogRecord & { readonly kind: "decided"; readonly decided: Certified };

/** A record of the write-ahead log. */
export type PbftRecord =
  | RequestRecord
  | DecidedRecord
  | (LogRecord & { readonly kind: "action"; readonly action: Action })
  /** The writer may have forgotten votes, or has recovered from that, before it decides `height`. */
  | (LogRecord & { readonly kind: "recovery"; readonly height: number; readonly isOver: boolean });

/** They differ from those of the pipelined algorithm, which the same log may have in earlier epochs. */
export const types = { request: 16, decided: 17, action: 18, recovery: 19 } as const;

/** The log keeps a named record for as long as its height is open. No peer can fetch a record by this name. */
const anchor = (height: number): RecordName => ({
  place: height,
  digest: "0".repeat(64),
  author: 0,
});

export function requestRecord(
  request: Request,
  height: number,
  bytes: Uint8Array = encode([height, request.wire]),
): RequestRecord {
  const name = { place: height, digest: request.digest };
  return { kind: "request", type: types.request, bytes, name, height, request };
}

export function decidedRecord(
  decided: Certified,
  bytes: Uint8Array = encode(certifiedValue(decided)),
): DecidedRecord {
  const { index, parts } = decided.header;
  const batch = { index, parts: parts.map(({ digest }) => ({ place: index, digest })) };
  return { kind: "decided", type: types.decided, bytes, batch, decided };
}

function actionValue(action: Action): Value {
  const vote = voteValue(action.vote);
  if (action.type === "prepare") return [vote, proposalValue(action.proposal)];
  return [vote, action.prepared && certifiedValue(action.prepared)];
}

export const actionShape: Shape<Action> = (value, what) => {
  const [encoded, reason] = fields(2)(value, what);
  const vote = voteShape(encoded, `${what}.vote`);
  if (vote.phase === "round-change") return { type: vote.phase, ...roundChangeShape(value, what) };
  if (vote.phase === "prepare")
    return { type: "prepare", vote, proposal: proposalShape(reason, what) };
  return { type: "commit", vote, prepared: certifiedShape("prepare")(reason, what) };
};

/** Returns the record of an action. `bytes` is its encoding, if that is at hand. */
export function actionRecord(
  action: Action,
  bytes: Uint8Array = encode(actionValue(action)),
): PbftRecord {
  return { kind: "action", type: types.action, bytes, name: anchor(action.vote.height), action };
}

export function recoveryRecord(height: number, isOver: boolean): PbftRecord {
  const bytes = encode([height, isOver ? 1 : 0]);
  return { kind: "recovery", type: types.recovery, bytes, name: anchor(height), height, isOver };
}

const recoveryShape: Shape<PbftRecord> = (value, what) => {
  const [height, isOver] = fields(2)(value, what);
  return recoveryRecord(heightShape(height, what), natural(1)(isOver, what) === 1);
};

const loggedRequestShape: Shape<readonly [number, Uint8Array]> = (value, what) => {
  const [height, wire] = fields(2)(value, what);
  return [heightShape(height, `${what}.height`), requestWire(wire, `${what}.request`)];
};

/** Reads a request from the log or from a peer, unverified. Error codes: MALFORMED_*, NOT_CANONICAL, TOO_MANY_ITEMS. */
export function readRequestRecord(bytes: Uint8Array, config: PbftConfig): Result<RequestRecord> {
  const logged = read(bytes, loggedRequestShape, "record", 3);
  if (!logged.ok) return logged;
  const [height, wire] = logged.value;
  const request = readRequest(wire, config);
  if (!request.ok) return request;
  const segments = readPayload(request.value.payload);
  return segments.ok ? ok(requestRecord(request.value, height, bytes)) : segments;
}

/** Reads a batch from the log or from a peer, unverified. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readDecidedRecord(bytes: Uint8Array): Result<DecidedRecord> {
  const decided = read(bytes, certifiedShape("commit"), "batch");
  return decided.ok ? ok(decidedRecord(decided.value, bytes)) : decided;
}

/** Whether a record of this type belongs to this algorithm. */
export const isRecordType = (type: number): boolean => Object.values<number>(types).includes(type);

/** Whether the record that completes a batch belongs to this algorithm, by its first byte: it is a list of two. */
export const isDecidedRecord = (bytes: Uint8Array): boolean => bytes[0] === 0x82;

/** Reads a record of the log. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readRecord(
  type: number,
  bytes: Uint8Array,
  config: PbftConfig,
): Result<PbftRecord> {
  if (type === types.request) return readRequestRecord(bytes, config);
  if (type === types.decided) return readDecidedRecord(bytes);
  if (type === types.recovery) return read(bytes, recoveryShape, "record");
  if (type !== types.action) return fail("MALFORMED_SHAPE", `no record has the type ${type}`);
  const action = read(bytes, actionShape, "record");
  return action.ok ? ok(actionRecord(action.value, bytes)) : action;
}

/** The guard's highest position that a record accounts for. */
export function guardCoveredBy(record: PbftRecord): number {
  switch (record.kind) {
    case "action":
      return guardOf(record.action.vote);
    case "decided":
      return guardBefore(record.decided.header.index + 1);
    case "recovery":
      return guardBefore(record.height);
    case "request":
      return 0;
  }
}
