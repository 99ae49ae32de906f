// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, it } from "node:test";
import { ed25519_FROST as noble } from "@noble/curves/ed25519.js";
import { concatBytes, defined, PublicKey, toHex } from "../../../src/core/base/index.ts";
import {
  Ed25519Verifier,
  type EncodedElement,
  elementShape,
  groupGenerator,
  scalars,
  secretSum,
  sentBytes,
  writeElement,
} from "../../../src/core/crypto/index.ts";
import {
  revealSharedSecret as complain,
  encryptShares,
} from "../../../src/core/secret/feldman-vss.ts";
import {
  combineCommitments,
  combineShares,
  dealVss,
  decryptVssShare,
  FrostSigning,
  type Holders,
  isCommitment,
  isComplaintValid,
  isVssDealingValid,
  type Nonces,
  newNonces,
  randomScalar,
  type VssDealing,
  verificationShare,
} from "../../../src/core/secret/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { tier } from "../../support/scope.ts";

const hex = (text: string): Uint8Array => Buffer.from(text, "hex");
const verifier = new Ed25519Verifier();

/** RFC 9591, appendix E.1: FROST(Ed25519, SHA-512), 2 of 3. */
const rfc = {
  key: "15d21ccd7ee42959562fc8aa63224c8851fb3ec85a3faf66040d380fb9738673",
  message: "74657374",
  signers: [
    {
      place: 1,
      share: "929dcc590407aae7d388761cddb0c0db6f5627aea8e217f4a033f2ec83d93509",
      random: [
        "06894e04ee4aceec8619d5f6a0a180e2f47194d2ac306cba586b555e7c48d765",
        "40d6f879ff22e22409f7d808fed81f37118e7d3e4af71c0f44c60207553bcbce",
      ],
      commitment:
        "9b116f12589591a7e23fe8048059ab10ab48e67739e7a2fb3890f61a7999478c" +
        "c39b66b7dfccb122da24f13587f9a08c4347cae70046ca15169adf90ba65854d",
      part: "60997f0142e43e8005027fe5ab7447dac00d22c2d7ddd9571a02613ba7d81c08",
    },
    {
      place: 3,
      share: "d3cb090a075eb154e82fdb4b3cb507f110040905468bb9c46da8bdea643a9a02",
      random: [
        "fa5d950626782aade9e33fa781376d4888c2d1de7c37518bc248eb818ed0cdde",
        "7459a4d14ded0e365b085271be8dc6600d5b88f3978a2174297ffa32001a5afc",
      ],
      commitment:
        "e679a2a971748ccfaabead4dbe8ac1def61275c186c79d471e1e45091ad1e687" +
        "b2a942478453fabb6bd3181c56ba657413447b4136e1daea2484d396d1a516b3",
      part: "79390e78bc59699c7af831f8f5fb478ec871a85f561a8641b5670ac4443f720f",
    },
  ],
  signature:
    "154fb694ee7fcb37bf2381d94488c2a84b03b3352ad085feca81ad26d45852b7" +
    "ecfe971ce4da95c4a95db93ac376b053897fca212ef85f99cf696bffeb178f07",
};

/** A committee whose members hold shares of one number. */
class Committee {
  readonly keys: readonly ReturnType<typeof newKey>[];
  readonly holders: Holders;
  readonly context = randomBytes(32);
  coefficients: readonly EncodedElement[] = [];
  shares: readonly bigint[] = [];

  constructor(size: number, threshold: number) {
    this.keys = Array.from({ length: size }, newKey);
    this.holders = { keys: this.keys.map(({ publicKey }) => publicKey), threshold };
  }

  deal(number: bigint): VssDealing {
    return dealVss(number, { ...this, random: randomBytes });
  }

  open(dealt: VssDealing, index: number): bigint | undefined {
    return decryptVssShare(dealt, {
      index,
      key: defined(this.keys[index - 1], "key"),
      context: this.context,
    });
  }

  take(dealt: ReadonlyMap<number, VssDealing>, again: boolean): void {
    this.coefficients = combineCommitments(dealt, again);
    this.shares = this.keys.map((_, i) =>
      combineShares(
        new Map([...dealt].map(([by, one]) => [by, defined(this.open(one, i + 1), "right share")])),
        again,
      ),
    );
  }

  get key(): Uint8Array {
    return sentBytes(defined(this.coefficients[0], "key"));
  }

  sign(message: Uint8Array, places: readonly number[]): Uint8Array {
    const made = new Map(
      places.map((place) => [place, newNonces(this.shares[place - 1] ?? 0n, randomBytes)]),
    );
    const commitments = new Map([...made].map(([place, { commitment }]) => [place, commitment]));
    const signature = new FrostSigning(this.key, message, commitments);
    const parts = places.map((place) => {
      const nonces = made.get(place)?.nonces as Nonces;
      const part = signature.signShare(place, this.shares[place - 1] ?? 0n, nonces);
      assert.ok(signature.verifyShare(place, part, verificationShare(this.coefficients, place)));
      assert.ok(
        !signature.verifyShare(place, part, verificationShare(this.coefficients, place + 1)),
      );
      return part;
    });
    return signature.aggregate(parts);
  }
}

function founded(size: number, needs: number): Committee {
  const committee = new Committee(size, needs);
  const dealers = Array.from({ length: needs }, (_, i) => i + 1);
  committee.take(
    new Map(dealers.map((by) => [by, committee.deal(randomScalar(randomBytes))])),
    false,
  );
  return committee;
}

const verifies = (key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean =>
  verifier.verify(PublicKey(toHex(key)), message, signature);

describe("signatures of a committee", () => {
  it("are those of RFC 9591", () => {
    const shares = new Map(rfc.signers.map((one) => [one.place, scalars.from(hex(one.share))]));
    const nonces = new Map(
      rfc.signers.map(({ place, random, commitment }) => {
        const given = random.map(hex);
        const made = newNonces(shares.get(place) ?? 0n, () => defined(given.shift(), "random"));
        assert.equal(toHex(made.commitment), commitment);
        return [place, made] as const;
      }),
    );
    const commitments = new Map([...nonces].map(([place, { commitment }]) => [place, commitment]));
    const signature = new FrostSigning(hex(rfc.key), hex(rfc.message), commitments);
    const parts = rfc.signers.map(({ place, part }) => {
      const made = signature.signShare(
        place,
        shares.get(place) ?? 0n,
        defined(nonces.get(place), "n").nonces,
      );
      assert.equal(toHex(made), part);
      return made;
    });
    assert.equal(toHex(signature.aggregate(parts)), rfc.signature);
    assert.ok(verifies(hex(rfc.key), hex(rfc.message), hex(rfc.signature)));
  });

  it(
    "are ordinary ones of a key that nobody has, before and after everybody was replaced",
    tier("ci"),
    () => {
      const message = Buffer.from("Origin: smalti\n");
      const old = founded(4, 3);
      const { key } = old;
      assert.ok(verifies(key, message, old.sign(message, [1, 2, 4])));
      const next = new Committee(7, 5);
      const dealt = [1, 3, 4].map((by) => [by, next.deal(old.shares[by - 1] ?? 0n)] as const);
      next.take(new Map(dealt), true);
      assert.deepEqual(next.key, key);
      assert.ok(verifies(key, message, next.sign(message, [1, 2, 4, 6, 7])));
      // Too few, and those of two committees.
      assert.ok(!verifies(key, message, next.sign(message, [1, 2, 4, 6])));
      next.shares = [...old.shares, ...next.shares.slice(4)];
      assert.throws(() => next.sign(message, [1, 2, 3, 6, 7]));
    },
  );

  it("name the signer of a wrong signature share", () => {
    const { shares, coefficients, key } = founded(4, 3);
    const made = new Map(
      [1, 2, 3].map((place) => [place, newNonces(shares[place - 1] ?? 0n, randomBytes)]),
    );
    const commitments = new Map([...made].map(([place, { commitment }]) => [place, commitment]));
    const signature = new FrostSigning(key, Buffer.from("a"), commitments);
    const [one, two] = [1, 2].map((place) =>
      signature.signShare(
        place,
        shares[place - 1] ?? 0n,
        defined(made.get(place), "nonces").nonces,
      ),
    );
    assert.ok(one !== undefined && two !== undefined);
    assert.ok(signature.verifyShare(1, one, verificationShare(coefficients, 1)));
    assert.ok(!signature.verifyShare(2, one, verificationShare(coefficients, 2)));
    const zero = new Uint8Array(32);
    assert.ok(!signature.verifyShare(3, zero, verificationShare(coefficients, 3)));
    assert.ok(!isCommitment(new Uint8Array(64)));
    assert.ok(!isCommitment(Buffer.alloc(64, 1).fill(0, 1, 32).fill(0, 33)), "the neutral element");
  });
});

describe("a dealt number", () => {
  const committee = new Committee(4, 3);
  const { context, holders } = committee;
  const number = randomScalar(randomBytes);
  const dealt = committee.deal(number);

  it("has the form that its holders expect, and a dealer who knows it", () => {
    assert.ok(isVssDealingValid(dealt, holders, context));
    assert.ok(!isVssDealingValid(dealt, holders, randomBytes(32)), "for something else");
    const [, ...rest] = dealt.coefficients;
    const all = { ...holders, threshold: 4 };
    const longer = dealVss(number, { holders: all, context, random: randomBytes });
    assert.ok(!isVssDealingValid(longer, holders, context), "more shares would be needed");
    const other = writeElement(secretSum([[groupGenerator, number + 1n]]));
    assert.ok(!isVssDealingValid({ ...dealt, coefficients: [other, ...rest] }, holders, context));
    const nothing = committee.deal(0n);
    assert.ok(!isVssDealingValid(nothing, holders, context), "nothing is no secret");
  });

  it("has no share that is nothing", () => {
    const pair = new Committee(3, 2);
    // A line through the number at 0, and 0 at 2.
    const slope = scalars.divide(scalars.subtract(0n, number), 2n);
    const first = [concatBytes([scalars.write(slope), new Uint8Array(32)])];
    const random = (count: number): Uint8Array => first.shift() ?? randomBytes(count);
    const options = { holders: pair.holders, context: pair.context, random };
    const flat = encryptShares(number, [5n, 6n, 7n], options);
    assert.ok(isVssDealingValid(flat, pair.holders, pair.context), "nobody else sees it");
    assert.notEqual(pair.open(flat, 1), undefined);
    assert.equal(pair.open(flat, 2), undefined);
  });

  it("convicts a dealer of a wrong share, and a holder that complains of a valid one", () => {
    const wrong = {
      ...dealt,
      shares: dealt.shares.map((one, i) =>
        i === 1 ? { ...one, ciphertext: randomBytes(32) } : one,
      ),
    };
    assert.ok(isVssDealingValid(wrong, holders, context), "nobody else sees it");
    assert.equal(committee.open(wrong, 2), undefined);
    assert.notEqual(committee.open(wrong, 1), undefined);
    const key = defined(committee.keys[1], "key");
    const of = { index: 2, key, context };
    const by = { index: 2, holderKey: key.publicKey, context };
    assert.equal(isComplaintValid(wrong, complain(wrong, of, randomBytes), by), true);
    assert.equal(isComplaintValid(dealt, complain(dealt, of, randomBytes), by), false);
    const said = complain(wrong, of, randomBytes);
    assert.equal(isComplaintValid(dealt, said, by), undefined, "a proof about another share");
    assert.equal(
      isComplaintValid(wrong, { ...said, value: dealt.coefficients[0] ?? said.value }, by),
      undefined,
    );
  });
});

it("signs exactly as the FROST of @noble/curves does, and accepts its shares", () => {
  for (const places of [
    [1, 2, 3],
    [5, 2, 4],
    [1, 3, 4, 5],
  ]) {
    const dealt = noble.trustedDealer({ min: 3, max: 5 });
    const coefficients = dealt.public.commitments.map((bytes) =>
      elementShape(bytes, "a commitment"),
    );
    const message = randomBytes(places.length * 20);
    const signers = places.map((place) => {
      const identifier = noble.Identifier.fromNumber(place);
      const secret = defined(dealt.secretShares[identifier], "a share");
      const share = scalars.from(secret.signingShare);
      return { place, identifier, secret, share, ...newNonces(share, randomBytes) };
    });
    const list = signers.map(({ identifier, commitment }) => ({
      identifier,
      hiding: commitment.slice(0, 32),
      binding: commitment.slice(32),
    }));
    const key = defined(dealt.public.commitments[0], "a key");
    const ours = new FrostSigning(
      key,
      message,
      new Map(signers.map(({ place, commitment }) => [place, commitment])),
    );
    const shares = signers.map(({ place, identifier, secret, share, nonces }) => {
      const written = {
        hiding: Uint8Array.from(scalars.write(nonces.hiding)),
        binding: Uint8Array.from(scalars.write(nonces.binding)),
      };
      const theirs = noble.signShare(secret, dealt.public, written, list, message);
      assert.equal(toHex(ours.signShare(place, share, nonces)), toHex(theirs));
      assert.ok(ours.verifyShare(place, theirs, verificationShare(coefficients, place)));
      return [identifier, theirs] as const;
    });
    const signature = noble.aggregate(dealt.public, list, message, Object.fromEntries(shares));
    assert.equal(toHex(ours.aggregate(shares.map(([, share]) => share))), toHex(signature));
  }
});
