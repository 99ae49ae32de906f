import { createHash } from "node:crypto";
import { createSignatures } from "../../../../sim/kernel/crypto.ts";
import { defined, Prng, type PublicKey, toHex } from "../../../../src/core/base/index.ts";
import type { Signer } from "../../../../src/core/crypto/index.ts";
import { sodiumSigner } from "../../../../src/io/signatures/index.ts";

/** A key pair. Shares are encrypted to real curve points, so the simulation's keyed hashes do not work here. */
export interface Key {
  readonly publicKey: PublicKey;
  readonly seed: Uint8Array;
  readonly signer: Signer;
}

const signatures = createSignatures(true);

/** All randomness of one run, and every key that it made. The fuzzer keeps signing with keys of past epochs. */
export class Dice extends Prng {
  readonly keys = new Map<PublicKey, Key>();

  readonly bytes = (count: number): Uint8Array =>
    Uint8Array.from({ length: count }, () => this.below(256));

  hex(bytes: number): string {
    return toHex(this.bytes(bytes));
  }

  pick<T>(items: Iterable<T>): T | undefined {
    const all = [...items];
    return all.length === 0 ? undefined : all[this.below(all.length)];
  }

  oneOf<const T extends readonly unknown[]>(...items: T): T[number] {
    return items[this.below(items.length)];
  }

  newKey(): Key {
    const name = this.hex(8);
    const seed = createHash("sha256").update(`smalti sim key ${name}`).digest();
    const signer = sodiumSigner({ signer: signatures.signer(name), seed });
    const key = { publicKey: signer.publicKey, seed, signer };
    this.keys.set(key.publicKey, key);
    return key;
  }

  /** The signer of a key, or of any other one if nobody has that key. */
  signerOf(key: string | undefined): Signer {
    const known = this.keys.get(key as PublicKey) ?? this.pick(this.keys.values());
    return defined(known, "a key").signer;
  }
}
