// Tier: quick
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { describe, it } from "node:test";
import { defined } from "../../../src/core/base/index.ts";
import {
  combineResharings,
  type EncryptedShare,
  type HolderKey,
  type Holders,
  isDecryptionValid,
  isPvssDealingValid,
  isResharingValid,
  newSecret,
  reconstructKey,
  reshare,
  revealShare,
} from "../../../src/core/secret/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { encoded } from "../../support/mirror/forged-proofs.ts";
import { tier } from "../../support/scope.ts";

let draws = 0;
const random = (count: number): Uint8Array =>
  Uint8Array.from(createHash("sha512").update(`draw ${draws++}`).digest().subarray(0, count));
const about = random(32);

const committee = (
  n: number,
  threshold: number,
): { keys: readonly HolderKey[]; holders: Holders } => {
  const keys = Array.from({ length: n }, newKey);
  return { keys, holders: { keys: keys.map(({ publicKey }) => publicKey), threshold } };
};

/** Shows the shares of some holders, and joins them. */
function open(
  shares: readonly EncryptedShare[],
  { keys }: { readonly keys: readonly HolderKey[] },
  who: readonly number[],
): Uint8Array {
  const shown = who.map((number) => {
    const share = defined(shares[number - 1], "share");
    const key = defined(keys[number - 1], "key");
    const one = revealShare({ context: about, share }, key, random);
    assert.ok(isDecryptionValid(one, { context: about, share, holderKey: key.publicKey }));
    return [number, one.value] as const;
  });
  return reconstructKey(new Map(shown));
}

describe("a secret that everybody can see to be shared", () => {
  const old = committee(4, 2);
  const secret = newSecret(random);
  const dealt = secret.deal(old.holders, about);

  it("is opened by any two of four holders, and by none alone", () => {
    assert.ok(isPvssDealingValid(dealt, old.holders, about));
    for (const who of [
      [1, 2],
      [4, 1],
      [3, 2],
    ])
      assert.deepEqual(open(dealt.shares, old, who), secret.key);
    assert.notDeepEqual(open(dealt.shares, old, [3]), secret.key);
  });

  it(
    "stays the same secret with another committee, to which the old shares say nothing",
    tier("ci"),
    () => {
      const next = committee(7, 3);
      const given = [4, 2].map((number) => {
        const share = defined(dealt.shares[number - 1], "share");
        const key = defined(old.keys[number - 1], "key");
        const one = reshare({ context: about, share }, key, { holders: next.holders, random });
        assert.ok(
          isResharingValid(one, { context: about, share, holderKey: key.publicKey }, next.holders),
        );
        return [number, one.shares] as const;
      });
      const shares = combineResharings(new Map(given));
      assert.deepEqual(open(shares, next, [1, 5, 7]), secret.key);
      assert.notDeepEqual(open(shares, next, [1, 5]), secret.key);
      const mixed = [defined(dealt.shares[0], "old"), ...shares.slice(1)];
      const both = { keys: [defined(old.keys[0], "old"), ...next.keys.slice(1)] };
      assert.notDeepEqual(open(mixed, both, [1, 5, 7]), secret.key);
    },
  );

  it("is refused if a share is wrong, for other holders, or about anything else", () => {
    const [first, ...others] = dealt.shares;
    const other = newSecret(random).deal(old.holders, about);
    const wrong = [defined(other.shares[0], "share"), ...others];
    assert.ok(!isPvssDealingValid({ ...dealt, shares: wrong }, old.holders, about));
    assert.ok(!isPvssDealingValid(dealt, committee(4, 2).holders, about));
    assert.ok(!isPvssDealingValid(dealt, { ...old.holders, threshold: 3 }, about));
    assert.ok(!isPvssDealingValid(dealt, old.holders, random(32)));
    assert.ok(!isPvssDealingValid({ ...dealt, proof: random(64) }, old.holders, about));
    const broken = {
      ephemeralKey: encoded(new Uint8Array(32).fill(255)),
      ciphertext: encoded(random(32)),
    };
    assert.ok(!isPvssDealingValid({ ...dealt, shares: [broken, ...others] }, old.holders, about));
    assert.ok(first !== undefined);
  });

  it("a holder can neither show another value, nor deal another share", () => {
    const share = defined(dealt.shares[0], "share");
    const [key, other] = [defined(old.keys[0], "key"), defined(old.keys[1], "key")];
    const shown = revealShare({ context: about, share }, key, random);
    const another = revealShare(
      { context: about, share: defined(dealt.shares[1], "s") },
      other,
      random,
    );
    const holderKey = key.publicKey;
    assert.ok(
      !isDecryptionValid({ ...shown, value: another.value }, { context: about, share, holderKey }),
    );
    assert.ok(!isDecryptionValid(another, { context: about, share, holderKey }));
    assert.ok(!isDecryptionValid(shown, { context: random(32), share, holderKey }));
    const next = committee(4, 2);
    const of = { holders: next.holders, random };
    const false1 = reshare({ context: about, share: defined(dealt.shares[1], "share") }, key, of);
    assert.ok(!isResharingValid(false1, { context: about, share, holderKey }, next.holders));
  });
});
