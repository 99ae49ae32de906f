import { defined, type Result } from "../../../../core/base/index.ts";
import { type Trust, type VerifiedHead, verifyHead } from "../../../../core/proof/index.ts";
import type { JsonObject } from "../../../shared/http/index.ts";

/** Bound: one weak entry per head in use. */
const proofs = new WeakMap<VerifiedHead, { readonly json: JsonObject; readonly trust: Trust }>();

/** Like `verifyHead`, and keeps the proof for {@link proofOfHead}. */
export function verifyAndKeepHead(
  trust: Trust,
  json: JsonObject,
  height?: number,
): Result<VerifiedHead> {
  const head = verifyHead(trust, json, height);
  const { checkpoint, leaf, leafIndex, proof, body } = json;
  if (head.ok)
    proofs.set(head.value, { json: { checkpoint, leaf, leafIndex, proof, body }, trust });
  return head;
}

/** Returns the verified fields of the JSON of a head that a `MirrorClient` has returned. */
export function proofOfHead(head: VerifiedHead): JsonObject {
  return defined(proofs.get(head), "the proof of a fetched head").json;
}

/** Returns the trust with which such a head was verified. */
export function trustOfHead(head: VerifiedHead): Trust {
  return defined(proofs.get(head), "the proof of a fetched head").trust;
}

/** Copies such a head with another lease, and keeps its proof. */
export function withLease(head: VerifiedHead, leaseS: number): VerifiedHead {
  const copy = { ...head, leaseS };
  proofs.set(copy, defined(proofs.get(head), "the proof of a fetched head"));
  return copy;
}
