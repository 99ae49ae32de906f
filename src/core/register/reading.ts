import { assert, type Digest, fail, limits, ok, type Result } from "../base/index.ts";
import { bytes, encode, fields, list, read, type Shape } from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";
import {
  type Certificate,
  certificateShape,
  certificateValue,
  isStatementSigned,
} from "./certificate.ts";
import { decodeReply, registerStateShape } from "./messages.ts";
import { supersedes } from "./proposal.ts";
import { isSameCopy, isValidRecord, type RegisterRecord } from "./record.ts";
import { isResponseTo } from "./response.ts";

interface Trust {
  readonly network: Network;
  readonly verifier: Verifier;
}

/** The newest valid record among those that members hold, and the members that hold it. */
export interface NewestRecord {
  /** `undefined` if no member has one; then all members count as holders. */
  readonly record: RegisterRecord | undefined;
  readonly holders: ReadonlySet<number>;
}

/**
 * Finds the newest valid record. A copy that more than f members return needs no check: one of them is honest and has
 * verified it.
 */
export function findNewestRecord(
  records: ReadonlyMap<number, RegisterRecord | undefined>,
  trust: Trust,
): NewestRecord {
  const copies = [...records.values()].flatMap((record) => record ?? []);
  copies.sort((a, b) => (supersedes(a, b) ? -1 : 1));
  const isValid = (copy: RegisterRecord): boolean =>
    copies.filter((other) => isSameCopy(other, copy)).length > trust.network.faults.f ||
    isValidRecord(trust, copy);
  const record = copies.find(isValid);
  // A member that returns an invalid record counts as one that holds nothing.
  const isHolder = (member: number): boolean =>
    record === undefined || records.get(member)?.id === record.id;
  assert(
    record === undefined || [...records.keys()].some(isHolder),
    "a member holds the newest record",
  );
  return { record, holders: new Set([...records.keys()].filter(isHolder)) };
}

/** A quorum's responses to a client's read request, collected by a host that the client need not trust. */
export interface Reading {
  /** Replies, as the members sent them. */
  readonly replies: readonly Uint8Array[];
  /** Statements of the members to which the newest record was written back. */
  readonly stored: Certificate;
}

const readingShape: Shape<Reading> = (value, what) => {
  const [replies, stored] = fields(2)(value, what);
  const reply = bytes(limits.registerResponseBytesMax);
  return {
    replies: list(reply, limits.committeeWritersMax)(replies, `${what}.replies`),
    stored: certificateShape(stored, `${what}.stored`),
  };
};

/** Encodes a reading for the client. */
export function encodeReading({ replies, stored }: Reading): Uint8Array {
  return encode([[...replies], certificateValue(stored)]);
}

/**
 * Verifies a reading that an untrusted host collected for this request, and returns the register's record. Error codes:
 * MALFORMED_*, OTHER_EPOCH, NO_QUORUM if too few members responded or too few have the newest record.
 */
export function verifyReading(
  trust: Trust,
  request: { readonly name: string; readonly nonce: Digest },
  wire: Uint8Array,
): Result<RegisterRecord | undefined> {
  const decoded = read(wire, readingShape, "reading");
  if (!decoded.ok) return decoded;
  const { replies, stored } = decoded.value;
  const { network } = trust;
  if (stored.epoch !== network.epoch)
    return fail("OTHER_EPOCH", `the reading is from epoch ${stored.epoch}`);
  const records = new Map<number, RegisterRecord | undefined>();
  for (const reply of replies) {
    const verified = verifyReadReply(trust, request, reply);
    if (verified !== undefined) records.set(verified.author, verified.record);
  }
  const { record, holders } = findNewestRecord(records, trust);
  const writtenBack = record === undefined ? [] : storedBy(trust, record.id, stored);
  const { size: holderCount } = new Set([...holders, ...writtenBack]);
  assert(records.size <= network.writers.length, "every writer responds once");
  assert(holderCount <= network.writers.length, "only writers count as holders");
  return records.size >= network.quorum && holderCount >= network.quorum
    ? ok(record)
    : fail(
        "NO_QUORUM",
        `${records.size} writers responded, and ${holderCount} have the latest value`,
      );
}

function storedBy(trust: Trust, id: Digest, { votes }: Certificate): readonly number[] {
  return votes.flatMap(([author, signature]) =>
    isStatementSigned("register-stored", trust, { id, author, signature }) ? [author] : [],
  );
}

/** Returns the record in one member's reply; `undefined` if the reply is not its signed response to this request. */
export function verifyReadReply(
  { network, verifier }: Trust,
  { name, nonce }: { readonly name: string; readonly nonce: Digest },
  wire: Uint8Array,
): { readonly author: number; readonly record: RegisterRecord | undefined } | undefined {
  const reply = decodeReply(wire);
  if (!reply.ok || reply.value.body === undefined) return undefined;
  const { author, body } = reply.value;
  const key = network.writers[author]?.cosignKey;
  const { group, epoch } = network;
  if (key === undefined || !isResponseTo({ group, epoch, nonce }, reply.value, { key, verifier }))
    return undefined;
  const state = read(body, registerStateShape, "answer");
  if (!state.ok) return undefined;
  const { record } = state.value;
  return { author, record: record?.name === name && record.group === group ? record : undefined };
}
