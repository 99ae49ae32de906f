import {
  type Author,
  assert,
  type Digest,
  fromHex,
  limits,
  type PublicKey,
  Author as toAuthor,
  toHex,
} from "../base/index.ts";
import {
  digest,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  publicKey,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { changeValue, storedChangeShape } from "./changes.ts";
import { configurationShape, configurationValue } from "./configuration.ts";
import type { FreshKeys, Membership, PlannedChange, Proposal, SnapshotRef } from "./membership.ts";

/** The form of a {@link Membership} in the replicated state. */
export function membershipValue(membership: Membership): Value {
  const { planned, proposals, keys, ready, erased, transferred, endingMs, next } = membership;
  assert(planned.length <= limits.plannedChangesMax, "planned changes can be read back");
  assert(ready.size <= limits.plannedChangesMax, "a ready host has a planned change");
  assert(keys.size <= writersMax, "each writer announces one pair of keys");
  assert(erased.size <= writersMax, "each writer erases its keys once");
  assert(transferred.size <= writersMax, "each writer names one snapshot");
  assert(proposals.size <= proposalsMax, "each administrator has a bounded share of proposals");
  return [
    planned.map(({ id, change }) => [fromHex(id), changeValue(change)]),
    [...proposals].map(([id, { change, nonce, proposer, signers, untilMs }]) => [
      fromHex(id),
      changeValue(change),
      fromHex(nonce),
      fromHex(proposer),
      [...signers].map(fromHex),
      untilMs,
    ]),
    [...keys].map(([key, { blockKey, cosignKey }]) => [key, blockKey, cosignKey].map(fromHex)),
    [...ready].map(fromHex),
    [...erased].sort((a, b) => a - b),
    [...transferred]
      .sort(([a], [b]) => a - b)
      .map(([author, ref]) => [author, fromHex(ref.digest), ref.bytes]),
    endingMs ?? null,
    next === undefined ? null : configurationValue(next),
  ];
}

const plannedShape: Shape<PlannedChange> = (value, what) => {
  const [id, change] = fields(2)(value, what);
  return { id: digest(id, `${what}.id`), change: storedChangeShape(change, `${what}.change`) };
};

const proposalShape: Shape<readonly [Digest, Proposal]> = (value, what) => {
  const [id, change, nonce, proposer, signers, untilMs] = fields(6)(value, what);
  return [
    digest(id, `${what}.id`),
    {
      change: storedChangeShape(change, `${what}.change`),
      nonce: toHex(exactBytes(16)(nonce, `${what}.nonce`)),
      proposer: publicKey(proposer, `${what}.proposer`),
      signers: new Set(list(publicKey, signersMax)(signers, `${what}.signers`)),
      untilMs: natural()(untilMs, `${what}.untilMs`),
    },
  ];
};

/** Most signers of one proposal: both the old and the new administrators sign a new list of administrators. */
const signersMax = limits.grantsMax + limits.administratorsMax;

const proposalsMax = limits.proposalsPerAdministratorMax * signersMax;
assert(signersMax >= limits.committeeWritersMax, "all writers can sign an upgrade");

const keysShape: Shape<readonly [PublicKey, FreshKeys]> = (value, what) => {
  const [key, blockKey, cosignKey] = fields(3)(value, what);
  return [
    publicKey(key, `${what}.key`),
    {
      blockKey: publicKey(blockKey, `${what}.blockKey`),
      cosignKey: publicKey(cosignKey, `${what}.cosignKey`),
    },
  ];
};

const writersMax = limits.committeeWritersMax;

const transferredShape: Shape<readonly [Author, SnapshotRef]> = (value, what) => {
  const [author, hash, bytes] = fields(3)(value, what);
  return [
    toAuthor(natural(writersMax - 1)(author, `${what}.author`)),
    {
      digest: digest(hash, `${what}.digest`),
      bytes: natural(limits.snapshotListBytesMax)(bytes, `${what}.bytes`),
    },
  ];
};

/** Reads {@link membershipValue}. */
export const membershipShape: Shape<Membership> = (value, what) => {
  const [planned, proposals, keys, ready, erased, ...rest] = fields(8)(value, what);
  const [transferred, endingMs, next] = rest;
  return {
    planned: list(plannedShape, limits.plannedChangesMax)(planned, `${what}.planned`),
    proposals: new Map(list(proposalShape, proposalsMax)(proposals, `${what}.proposals`)),
    keys: new Map(list(keysShape, writersMax)(keys, `${what}.keys`)),
    ready: new Set(list(publicKey, limits.plannedChangesMax)(ready, `${what}.ready`)),
    erased: new Set(
      list(natural(writersMax - 1), writersMax)(erased, `${what}.erased`).map((index) =>
        toAuthor(index),
      ),
    ),
    transferred: new Map(list(transferredShape, writersMax)(transferred, `${what}.transferred`)),
    endingMs: optional(natural())(endingMs, `${what}.endingMs`) ?? undefined,
    next: optional(configurationShape)(next, `${what}.next`) ?? undefined,
  };
};
