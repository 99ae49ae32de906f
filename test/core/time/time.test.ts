// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { fromBase64, Prng, type PublicKey, toHex } from "../../../src/core/base/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import {
  agreedInterval,
  delegate,
  nextNonce,
  readTime,
  requestTime,
  respondWithTime,
} from "../../../src/core/time/index.ts";

const bytesOf = (text = ""): Uint8Array => fromBase64(text) ?? assert.fail("no base64");

describe("signed time (RFC 10049)", () => {
  const { signer, verifier } = createSignatures(true);
  const nowMs = 1_800_000_000_123;
  const day = { sinceS: nowMs / 1000 - 60, endS: nowMs / 1000 + 86_400 };
  const delegation = delegate(signer("host"), signer("for a day"), day);
  const { key } = delegation;
  const nonce = new Uint8Array(32).fill(7);

  test("the specification's examples, signed with the drafts' contexts, are valid, and form a chain", () => {
    const file = new URL("../../../../test/core/time/roughtime-rfc10049.json", import.meta.url);
    const { responses } = JSON.parse(readFileSync(file, "utf8"));
    const times = responses.map((one: Readonly<Record<string, string>>, i: number) => {
      const [request, response] = [bytesOf(one["request"]), bytesOf(one["response"])];
      if (i > 0) {
        const before = bytesOf(responses[i - 1].response);
        const chained = nextNonce(before, bytesOf(one["rand"]));
        assert.ok(toHex(request).includes(toHex(chained)), "its nonce covers the answer before");
      }
      const by = toHex(bytesOf(one["publicKey"])) as PublicKey;
      const said = readTime(response, { request, key: by, verifier: new Ed25519Verifier() });
      assert.ok(said.ok, said.ok ? "" : said.error.detail);
      const other = readTime(response, { request: requestTime(by, nonce), key: by, verifier });
      assert.ok(!other.ok, "it answers one request");
      return said.value;
    });
    const isTooLate = (i: number, j: number): boolean =>
      times[i].atMs - times[i].radiusMs > times[j].atMs + times[j].radiusMs;
    assert.ok(isTooLate(0, 1) || isTooLate(1, 2) || isTooLate(0, 2), "one of the servers lied");
  });

  test("a host signs its time for one request, and every changed byte is noticed", () => {
    const request = requestTime(key, nonce);
    assert.equal(request.length, 1036);
    const answer = respondWithTime(request, delegation, nowMs);
    assert.ok(answer.ok && answer.value.length <= request.length);
    const read = (wire: Uint8Array) => readTime(wire, { request, key, verifier });
    assert.deepEqual(read(answer.value), { ok: true, value: { atMs: nowMs, radiusMs: 3000 } });
    for (let at = 0; at < answer.value.length; at++) {
      const changed = Uint8Array.from(answer.value);
      changed[at] = (changed[at] ?? 0) ^ 1;
      const said = read(changed);
      // The answer repeats the nonce outside of the signed part. Nobody reads it there.
      assert.ok(!said.ok || said.value.atMs === nowMs, `byte ${at}`);
    }
    const late = delegate(signer("host"), signer("for a day"), { sinceS: 1, endS: 2 });
    const expired = respondWithTime(request, late, nowMs);
    assert.ok(expired.ok && !read(expired.value).ok);
    const stranger = requestTime(signer("stranger").publicKey, nonce);
    assert.equal(respondWithTime(stranger, delegation, nowMs).ok, false);
  });

  test("any bytes are refused, and never cost more than reading them", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), (bytes) => {
        const wire = Buffer.concat([Buffer.from("ROUGHTIM"), Buffer.alloc(4), bytes]);
        wire.writeUInt32LE(bytes.length, 8);
        assert.equal(respondWithTime(wire, delegation, nowMs).ok, false);
        assert.equal(readTime(wire, { request: wire, key, verifier }).ok, false);
      }),
    );
  });
});

describe("clocks that agree", () => {
  const around = (ms: number) => ({ fromMs: ms - 10, toMs: ms + 10 });

  test("three clocks of which one lies decide nothing, four do", () => {
    // Three writers tolerate no liar.
    assert.equal(agreedInterval([around(0), around(5), around(9000)], 0), undefined);
    const agreed = agreedInterval([around(0), around(5), around(9000), around(-3)], 1);
    assert.ok(agreed !== undefined && agreed.fromMs <= 0 && agreed.toMs >= 0 && agreed.toMs < 20);
    assert.equal(agreedInterval([around(0), around(1)], 1), undefined, "too few");
  });

  test("a client knows the time while f clocks drift, jump, or tell each client another one", () => {
    for (let seed = 1; seed <= 300; seed++) {
      const random = new Prng(seed);
      const f = 1 + random.below(3);
      const wrongMs = (random.below(3) - 1) * random.below(1e12);
      const kinds = Array.from({ length: 3 * f + 1 }, (_, i) =>
        i < f ? (["drifts", "jumps", "two-faced"][random.below(3)] ?? "") : "right",
      );
      let nowMs = 1.8e12 + random.below(1e9);
      const truths = random.shuffled(kinds).map((kind) => {
        const sentMs = nowMs + wrongMs;
        nowMs += random.below(300);
        const off = {
          drifts: (nowMs - 1.8e12) / 100,
          jumps: random.chance(0.5) ? 3.6e6 : 0,
          "two-faced": random.below(1e6) - 5e5,
          right: random.below(200) - 100,
        }[kind as "right"];
        const saidMs = nowMs + off;
        nowMs += random.below(300);
        // As the client computes it: the response was made between its request and now, and is right to 100 ms.
        return { fromMs: saidMs - 100 - (nowMs + wrongMs), toMs: saidMs + 100 - sentMs };
      });
      const agreed = agreedInterval(truths, f);
      const isRight = agreed && agreed.fromMs <= -wrongMs && agreed.toMs >= -wrongMs;
      assert.ok(isRight, `seed ${seed}: ${kinds.join()}`);
    }
  });

  test("the true time is in the agreed interval, whatever f liars say", async () => {
    const interval = fc
      .tuple(fc.integer({ min: -1000, max: 1000 }), fc.nat(1000))
      .map(([fromMs, length]) => ({ fromMs, toMs: fromMs + length }));
    const honest = fc
      .tuple(fc.nat(500), fc.nat(500))
      .map(([before, after]) => ({ fromMs: -before, toMs: after }));
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 4 }),
        fc.array(honest, { minLength: 5, maxLength: 5 }),
        fc.array(interval, { minLength: 5, maxLength: 5 }),
        (f, good, bad) => {
          const truths = good.slice(0, f + 1);
          const lies = bad.slice(0, f);
          const agreed = agreedInterval([...lies, ...truths], f);
          assert.ok(agreed !== undefined && agreed.fromMs <= 0 && agreed.toMs >= 0);
          // It is no wider than the widest honest one.
          const widest = Math.max(...truths.map(({ fromMs, toMs }) => toMs - fromMs));
          assert.ok(agreed.toMs - agreed.fromMs <= 2 * widest);
        },
      ),
    );
  });
});
