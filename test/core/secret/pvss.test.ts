import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { describe, it } from "node:test";
import { defined } from "../../../src/core/base/index.ts";
import {
  dealShare,
  type HolderKey,
  type Holders,
  isDealt,
  isShareDealt,
  isShown,
  joinDealt,
  keyFrom,
  newSecret,
  type SealedShare,
  showShare,
} from "../../../src/core/secret/index.ts";
import { newKey } from "../../../src/io/files/index.ts";

let draws = 0;
const random = (count: number): Uint8Array =>
  Uint8Array.from(createHash("sha512").update(`draw ${draws++}`).digest().subarray(0, count));
const about = random(32);

const committee = (n: number, needs: number): { keys: readonly HolderKey[]; holders: Holders } => {
  const keys = Array.from({ length: n }, newKey);
  return { keys, holders: { keys: keys.map(({ publicKey }) => publicKey), needs } };
};

/** Shows the shares of some holders, and joins them. */
function open(
  shares: readonly SealedShare[],
  { keys }: { readonly keys: readonly HolderKey[] },
  who: readonly number[],
): Uint8Array {
  const shown = who.map((number) => {
    const share = defined(shares[number - 1], "share");
    const key = defined(keys[number - 1], "key");
    const one = showShare({ about, share }, key, random);
    assert.ok(isShown(one, { about, share, by: key.publicKey }));
    return [number, one.value] as const;
  });
  return keyFrom(new Map(shown));
}

describe("a secret that everybody can see to be shared", () => {
  const old = committee(4, 2);
  const secret = newSecret(random);
  const dealt = secret.deal(old.holders, about);

  it("is opened by any two of four holders, and by none alone", () => {
    assert.ok(isDealt(dealt, old.holders, about));
    for (const who of [
      [1, 2],
      [4, 1],
      [3, 2],
    ])
      assert.deepEqual(open(dealt.shares, old, who), secret.key);
    assert.notDeepEqual(open(dealt.shares, old, [3]), secret.key);
  });

  it("stays the same secret with another committee, to which the old shares say nothing", () => {
    const next = committee(7, 3);
    const given = [4, 2].map((number) => {
      const share = defined(dealt.shares[number - 1], "share");
      const key = defined(old.keys[number - 1], "key");
      const one = dealShare({ about, share }, key, { holders: next.holders, random });
      assert.ok(isShareDealt(one, { about, share, by: key.publicKey }, next.holders));
      return [number, one.shares] as const;
    });
    const shares = joinDealt(new Map(given));
    assert.deepEqual(open(shares, next, [1, 5, 7]), secret.key);
    assert.notDeepEqual(open(shares, next, [1, 5]), secret.key);
    const mixed = [defined(dealt.shares[0], "old"), ...shares.slice(1)];
    const both = { keys: [defined(old.keys[0], "old"), ...next.keys.slice(1)] };
    assert.notDeepEqual(open(mixed, both, [1, 5, 7]), secret.key);
  });

  it("is refused if a share is wrong, for other holders, or about anything else", () => {
    const [first, ...others] = dealt.shares;
    const other = newSecret(random).deal(old.holders, about);
    const wrong = [defined(other.shares[0], "share"), ...others];
    assert.ok(!isDealt({ ...dealt, shares: wrong }, old.holders, about));
    assert.ok(!isDealt(dealt, committee(4, 2).holders, about));
    assert.ok(!isDealt(dealt, { ...old.holders, needs: 3 }, about));
    assert.ok(!isDealt(dealt, old.holders, random(32)));
    assert.ok(!isDealt({ ...dealt, proof: random(64) }, old.holders, about));
    const broken = { mask: new Uint8Array(32).fill(255), masked: random(32) };
    assert.ok(!isDealt({ ...dealt, shares: [broken, ...others] }, old.holders, about));
    assert.ok(first !== undefined);
  });

  it("a holder can neither show another value, nor deal another share", () => {
    const share = defined(dealt.shares[0], "share");
    const [key, other] = [defined(old.keys[0], "key"), defined(old.keys[1], "key")];
    const shown = showShare({ about, share }, key, random);
    const another = showShare({ about, share: defined(dealt.shares[1], "s") }, other, random);
    const by = key.publicKey;
    assert.ok(!isShown({ ...shown, value: another.value }, { about, share, by }));
    assert.ok(!isShown(another, { about, share, by }));
    assert.ok(!isShown(shown, { about: random(32), share, by }));
    const next = committee(4, 2);
    const of = { holders: next.holders, random };
    const false1 = dealShare({ about, share: defined(dealt.shares[1], "share") }, key, of);
    assert.ok(!isShareDealt(false1, { about, share, by }, next.holders));
  });
});
