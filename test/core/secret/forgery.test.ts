// Tier: quick
import assert from "node:assert/strict";
import { randomBytes as random } from "node:crypto";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { concatBytes, defined, fromHex, PublicKey, toHex } from "../../../src/core/base/index.ts";
import {
  Ed25519Verifier,
  type EncodedElement,
  elementOfKey,
  groupGenerator,
  scalarOfSeed,
  scalars,
  secretSum,
  sentBytes,
  sha512,
  writeElement,
} from "../../../src/core/crypto/index.ts";
import { encryptShares, schnorrStatement } from "../../../src/core/secret/feldman-vss.ts";
import {
  blame,
  combineCommitments,
  combineResharings,
  dealPedPop,
  decryptVssShare,
  deriveShareKey,
  type EncryptedShare,
  FrostSigning,
  type HolderKey,
  isComplaintValid,
  isComplaintValidBeforeV5,
  isDecryptionValid,
  isPedPopDealing,
  isPvssDealingValid,
  isResharingValid,
  newNonces,
  newSecret,
  noRecipient,
  randomScalar,
  reconstructKey,
  revealShare,
  verificationShare,
} from "../../../src/core/secret/index.ts";
import { type Equation, prove, verifyProof } from "../../../src/core/secret/linear-proof.ts";
import { provePossession } from "../../../src/core/secret/pedpop.ts";
import { newKey } from "../../../src/io/files/index.ts";
import {
  element,
  encoded,
  forgedComplaint,
  onlySecret,
  shifted,
} from "../../support/mirror/forged-proofs.ts";
import { draws, tier } from "../../support/scope.ts";

/**
 * The adversary of these tests alters a value, and then proves again whatever it can prove. One that only damages
 * messages never gets past the first proof.
 */

const blockKeys = Array.from({ length: 3 }, newKey);
const at = <T>(items: readonly T[], index: number): T => defined(items[index - 1], "an item");
const keysFor = (purpose: "dkg" | "embargo") =>
  blockKeys.map((key) => deriveShareKey(key, purpose));
const holdersOf = (keys: readonly HolderKey[]) => ({
  keys: keys.map(({ publicKey }) => publicKey),
  threshold: 2,
});
const holders = holdersOf(keysFor("dkg"));
const size = { count: 3, threshold: 2 };
const context = random(32);

/** The choices of the adversary: a share, two encodings, and the format of its proofs. */
const choices = fc.record({
  index: fc.integer({ min: 1, max: 3 }),
  by: fc.integer({ min: 1, max: 7 }),
  other: fc.nat(7),
  labelsProofs: fc.boolean(),
  isRight: fc.boolean(),
});
type Choices = typeof choices extends fc.Arbitrary<infer T> ? T : never;

async function always(property: (chosen: Choices) => void): Promise<void> {
  const examples = [false, true].map((labelsProofs): [Choices] => [
    { index: 1, by: 1, other: 2, labelsProofs, isRight: !labelsProofs },
  ]);
  await fc.assert(fc.property(choices, property), {
    examples,
    numRuns: draws(2, 24, 200),
  });
}

const deal = (labelsProofs: boolean, own = context) =>
  dealPedPop(randomScalar(random), { holders, context: own, random, labelsProofs });

describe("a forged proof about a threshold key", () => {
  it("blames no honest dealer, in any encoding of the ECDH secret", () =>
    always(({ index, by, labelsProofs }) => {
      const dealing = deal(labelsProofs);
      const key = at(blockKeys, index);
      const complaint = forgedComplaint(dealing, { index, key, context, by, labelsProofs });
      const accuser = { index, holderKey: at(holders.keys, index), context };
      assert.equal(isComplaintValid(dealing, complaint, accuser), false);
      assert.equal(isComplaintValidBeforeV5(dealing, complaint, accuser), true);
    }));

  it("makes no holder decrypt an honest share, with a copied or blinded ephemeral key", () =>
    always(({ index, other, labelsProofs, isRight }) => {
      const own = random(32);
      const options = { holders, context: own, random, labelsProofs };
      const ephemerals = holders.keys.map(() => randomScalar(random));
      const dealing = encryptShares(randomScalar(random), ephemerals, options);
      const copied = element(at(deal(labelsProofs).shares, index).ephemeralKey);
      const blinded = secretSum([[copied, isRight ? 1n : randomScalar(random)]]);
      const share = { ciphertext: random(32), ephemeralKey: shifted(writeElement(blinded), other) };
      const shares = dealing.shares.with(index - 1, share);
      const forged = provePossession({ ...dealing, shares }, ephemerals, options);
      assert.equal(isPedPopDealing(forged, size, own), false);
      assert.equal(
        blame(forged, { index, key: at(blockKeys, index), context: own }, random),
        undefined,
      );
    }));

  it("changes neither key nor shares, in any encoding of a dealing", () =>
    always(({ index, by, other, labelsProofs, isRight }) => {
      const options = { holders, context, random, labelsProofs };
      const secret = randomScalar(random);
      const ephemerals = holders.keys.map(() => randomScalar(random));
      const honest = encryptShares(secret, ephemerals, options);
      const coefficients = honest.coefficients.map((point) => shifted(point, by));
      const shares = honest.shares.map(({ ephemeralKey, ciphertext }) => ({
        ephemeralKey: shifted(ephemeralKey, other),
        ciphertext: isRight ? ciphertext : random(32),
      }));
      const equations = defined(schnorrStatement(coefficients), "a statement");
      const proof = prove(
        concatBytes([context, ...coefficients.map(sentBytes)]),
        { kind: "vss-secret", equations, secrets: [secret], labelsProofs },
        random,
      );
      const forged = provePossession({ coefficients, shares, proof }, ephemerals, options);
      assert.ok(isPedPopDealing(forged, size, context));
      const combined = (dealing: typeof honest) =>
        combineCommitments(new Map([[1, dealing]]), false);
      assert.deepEqual(combined(forged), combined(honest));
      // The holder either has its share, or its blame convinces everybody.
      const recipient = { index, key: at(blockKeys, index), context, labelsProofs };
      assert.equal(decryptVssShare(forged, recipient) !== undefined, isRight);
      const complaint = defined(blame(forged, recipient, random), "a blame");
      const accuser = { index, holderKey: at(holders.keys, index), context };
      assert.equal(isComplaintValid(forged, complaint, accuser), !isRight);
    }));

  it("cannot spoil an honest dealing with a key outside the subgroup", () =>
    always(({ index, by, labelsProofs, isRight }) => {
      const announced = shifted(encoded(fromHex(at(holders.keys, index))), by);
      const key = isRight ? noRecipient : PublicKey(toHex(sentBytes(announced)));
      const to = { ...holders, keys: holders.keys.with(index - 1, key) };
      const dealing = dealPedPop(1n, { holders: to, context, random, labelsProofs });
      assert.ok(isPedPopDealing(dealing, size, context));
    }));

  it("gives a valid signature, or shows only the faulty signer", () =>
    always(({ by, other, isRight }) => {
      const dealing = deal(false);
      const signers = [1, 3].map((index) => {
        const share = defined(
          decryptVssShare(dealing, { index, key: at(blockKeys, index), context }),
          "a share",
        );
        return { index, share, ...newNonces(share, random) };
      });
      const commitments = new Map(signers.map(({ index, commitment }) => [index, commitment]));
      const { commitment } = at(signers, 1);
      const points = [
        shifted(encoded(commitment.slice(0, 32)), by),
        shifted(encoded(commitment.slice(32)), other),
      ];
      commitments.set(1, concatBytes(points.map(sentBytes)));
      const key = sentBytes(at(dealing.coefficients, 1));
      const signing = new FrostSigning(key, context, commitments);
      const shares = signers.map(({ index, share, nonces }) =>
        isRight || index > 1 ? signing.signShare(index, share, nonces) : random(32),
      );
      const areValid = signers.map(({ index }, i) =>
        signing.verifyShare(
          index,
          at(shares, i + 1),
          verificationShare(dealing.coefficients, index),
        ),
      );
      assert.deepEqual(areValid, [isRight, true]);
      const signature = signing.aggregate(shares);
      assert.equal(
        new Ed25519Verifier().verify(PublicKey(toHex(key)), context, signature),
        isRight,
      );
    }));
});

describe("a forged proof about an embargo", () => {
  const keys = keysFor("embargo");
  const to = holdersOf(keys);
  const keyOf = (index: number) => defined(elementOfKey(at(to.keys, index)), "a key");
  const sent = (shares: readonly EncryptedShare[]) =>
    shares.flatMap(({ ephemeralKey, ciphertext }) => [ephemeralKey, ciphertext].map(sentBytes));
  const reveal = (shares: readonly EncryptedShare[], index: number) =>
    revealShare({ context, share: at(shares, index) }, at(keys, index), random).value;
  const keyFrom = (shares: readonly EncryptedShare[], ...indexes: number[]) =>
    reconstructKey(new Map(indexes.map((index) => [index, reveal(shares, index)])));

  /** A dealing in other encodings, of the secret `known + secret · base`. Unless it is right, one share is off. */
  function forgeDealing(
    { by, other, index, isRight, labelsProofs }: Choices,
    statement: {
      kind: "pvss-dealing" | "pvss-resharing";
      context: Uint8Array;
      secret: bigint;
      base: typeof groupGenerator;
      known: typeof groupGenerator;
      constraints: readonly Equation[];
    },
  ) {
    const { kind, secret, base, known, constraints } = statement;
    const secrets = [secret, ...Array.from({ length: 4 }, () => randomScalar(random))];
    const rows = [1, 2, 3].map((j) => {
      const ephemeral = (all: readonly bigint[]) => at(all, j + 2);
      const slope = (all: readonly bigint[]) => scalars.multiply(at(all, 2), BigInt(j));
      const terms = [
        [base, onlySecret],
        [groupGenerator, slope],
        [keyOf(j), ephemeral],
      ] as const;
      const right = secretSum(terms.map(([point, weight]) => [point, weight(secrets)]));
      const sum = isRight || j !== index ? right : right.add(groupGenerator);
      const mask = secretSum([[groupGenerator, ephemeral(secrets)]]);
      return {
        share: {
          ephemeralKey: shifted(writeElement(mask), by),
          ciphertext: shifted(writeElement(sum.add(known)), other),
        },
        equations: [
          { sum: mask, terms: [[groupGenerator, ephemeral]] },
          { sum, terms },
        ] as const,
      };
    });
    const shares = rows.map(({ share }) => share);
    const equations = [...constraints, ...rows.flatMap((row) => row.equations)];
    const transcript = [
      statement.context,
      Uint8Array.of(2),
      ...to.keys.map(fromHex),
      ...sent(shares),
    ];
    return {
      shares,
      proof: prove(concatBytes(transcript), { kind, equations, secrets, labelsProofs }, random),
    };
  }

  it("passes as a dealing only if all holders get the same key", () =>
    always((chosen) => {
      const dealing = forgeDealing(chosen, {
        kind: "pvss-dealing",
        context,
        secret: randomScalar(random),
        base: groupGenerator,
        known: secretSum([]),
        constraints: [],
      });
      assert.equal(isPvssDealingValid(dealing, to, context), chosen.isRight);
      if (chosen.isRight)
        assert.deepEqual(keyFrom(dealing.shares, 1, 2), keyFrom(dealing.shares, 2, 3));
    }));

  it("passes as a resharing only if the key stays the same", tier("ci"), () =>
    always((chosen) => {
      const created = newSecret(random);
      const { shares } = created.deal(to, context);
      const resharings = [1, 2].map((index) => {
        const share = at(shares, index);
        const holderKey = at(to.keys, index);
        const dealing = forgeDealing(chosen, {
          kind: "pvss-resharing",
          context: concatBytes([context, fromHex(holderKey), ...sent([share])]),
          secret: scalarOfSeed(at(keys, index).seed),
          base: element(share.ephemeralKey).negate(),
          known: element(share.ciphertext),
          constraints: [{ sum: keyOf(index), terms: [[groupGenerator, onlySecret]] }],
        });
        assert.equal(isResharingValid(dealing, { context, share, holderKey }, to), chosen.isRight);
        return [index, dealing.shares] as const;
      });
      if (chosen.isRight)
        assert.deepEqual(keyFrom(combineResharings(new Map(resharings)), 1, 3), created.key);
    }),
  );

  it("passes as a decryption only if it gives the key", () =>
    always(({ by, isRight, labelsProofs }) => {
      const created = newSecret(random);
      const { shares } = created.deal(to, context);
      const share = at(shares, 1);
      const holderKey = at(to.keys, 1);
      const right = element(reveal(shares, 1));
      const value: EncodedElement = shifted(
        writeElement(isRight ? right : right.add(groupGenerator)),
        by,
      );
      const equations = [
        { sum: keyOf(1), terms: [[groupGenerator, onlySecret]] },
        {
          sum: element(value).subtract(element(share.ciphertext)),
          terms: [[element(share.ephemeralKey).negate(), onlySecret]],
        },
      ] as const;
      const proof = prove(
        concatBytes([context, fromHex(holderKey), ...sent([share]), sentBytes(value)]),
        {
          kind: "pvss-decryption",
          equations,
          secrets: [scalarOfSeed(at(keys, 1).seed)],
          labelsProofs,
        },
        random,
      );
      assert.equal(isDecryptionValid({ value, proof }, { context, share, holderKey }), isRight);
      const key = reconstructKey(
        new Map([
          [1, value],
          [2, reveal(shares, 2)],
        ]),
      );
      assert.equal(toHex(key) === toHex(created.key), isRight);
    }));
});

describe("a labelled proof", () => {
  const secret = randomScalar(random);
  const about = (scalar: bigint): readonly Equation[] => [
    { sum: secretSum([[groupGenerator, scalar]]), terms: [[groupGenerator, onlySecret]] },
  ];
  const proveSecret = (labelsProofs: boolean) =>
    prove(
      context,
      { kind: "vss-secret", equations: about(secret), secrets: [secret], labelsProofs },
      random,
    );

  it("is valid for one kind only", () => {
    const statement = { equations: about(secret), secrets: 1 };
    assert.ok(verifyProof(context, { ...statement, kind: "vss-secret" }, proveSecret(true)));
    assert.ok(!verifyProof(context, { ...statement, kind: "vss-possession" }, proveSecret(true)));
    assert.ok(
      !verifyProof(sha512(context), { ...statement, kind: "vss-secret" }, proveSecret(true)),
    );
  });

  it("cannot be moved to a statement that its caller left out of the context", () => {
    for (const labelsProofs of [false, true]) {
      const proof = proveSecret(labelsProofs);
      const bytes = proof instanceof Uint8Array ? proof : proof.labelled;
      // The response z + c fits the statement with the secret plus one.
      const response = scalars.add(
        scalars.from(bytes.subarray(16)),
        scalars.from(bytes.subarray(0, 16)),
      );
      const moved = concatBytes([bytes.subarray(0, 16), scalars.write(response)]);
      const statement = {
        kind: "vss-secret",
        equations: about(scalars.add(secret, 1n)),
        secrets: 1,
      } as const;
      assert.equal(
        verifyProof(context, statement, labelsProofs ? { labelled: moved } : moved),
        !labelsProofs,
      );
    }
  });
});
