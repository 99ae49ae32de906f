import { assert, type Result } from "../base/index.ts";
import { encode, read } from "../codec/index.ts";
import type { Certificate } from "../consensus/index.ts";
import { certificateShape, certificateValue, type VoteCertificate } from "./vote.ts";

/** A certificate of accepted batches. It is encoded on demand, since a newer one replaces most of them unread. */
export class PbftCertificate implements Certificate {
  readonly #certificate: VoteCertificate;

  constructor(certificate: VoteCertificate) {
    assert(certificate.phase === "commit", "only commit votes certify accepted batches");
    this.#certificate = certificate;
  }

  get index(): number {
    return this.#certificate.index;
  }

  get bytes(): Uint8Array {
    return encode(certificateValue(this.#certificate));
  }
}

/** Reads a stored certificate without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readCertificate(bytes: Uint8Array): Result<VoteCertificate> {
  return read(bytes, certificateShape, "certificate");
}
