import { randomBytes } from "node:crypto";
import {
  type Digest,
  fail,
  ok,
  type PublicKey,
  type Result,
  toHex,
} from "../../../core/base/index.ts";
import { type RegisterRecord, verifyReading } from "../../../core/register/index.ts";
import { call, registerEndpoint } from "../../shared/api/index.ts";
import { type EpochTrust, verifyAcrossEpochs } from "../verify/index.ts";

/** The record of a register, relayed by an untrusted host and proven by the writers' signatures. */
export interface RelayedRegister {
  readonly record: RegisterRecord | undefined;
  readonly by: PublicKey | undefined;
}

/**
 * Reads a register through a host that need not be a writer, nor honest. The host collects a quorum's responses to this
 * client's nonce, and the client verifies them. Error codes: MALFORMED_*, OTHER_EPOCH, NO_QUORUM.
 */
export async function readThroughRelay(
  trust: EpochTrust,
  server: string,
  { name, signal }: { readonly name: string; readonly signal?: AbortSignal },
): Promise<Result<RelayedRegister>> {
  const nonce = toHex(randomBytes(32)) as Digest;
  const wire = await call(
    server,
    registerEndpoint,
    { name, nonce },
    signal === undefined ? {} : { signal },
  );
  if (wire === undefined) return fail("MALFORMED_PROOF", 'the response has no "reading" field');
  const verified = await verifyAcrossEpochs(
    trust,
    server,
    () => verifyReading(trust, { name, nonce }, wire),
    signal,
  );
  return verified.ok ? ok({ record: verified.value, by: verified.value?.at.client }) : verified;
}
