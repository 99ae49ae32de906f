// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  compareWithMark,
  MarkFile,
  markOf,
} from "../../../src/app/client/verify/trust/high-water.ts";
import { judge } from "../../../src/core/accountability/index.ts";
import { Digest } from "../../../src/core/base/index.ts";
import { consistencyProof, rootOf } from "../../../src/core/crypto/index.ts";
import type { VerifiedHead } from "../../../src/core/proof/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { type Committee, Log } from "../../support/mirror/made-log.ts";

const { network, verifier, signer } = castOf();
const trust = { network, verifier };
const committee: Committee = { network, cosigner: (writer) => signer(`w${writer} cosign`) };

/** Returns a log of `size` leaves and its head. Another `name` makes another log. */
function grown(size: number, name = "leaf"): { log: Log; head: VerifiedHead } {
  const log = new Log(committee);
  for (let i = 0; i < size; i++) log.add(Buffer.from(`${name} ${i}`));
  const head: VerifiedHead = {
    height: size,
    trees: undefined,
    policy: Digest("00".repeat(32)),
    state: Digest("00".repeat(32)),
    tsMs: 1,
    logSize: size,
    logRoot: new Uint8Array(rootOf(log.frontier)),
    leaseS: 100,
    signers: [],
    note: log.note(),
  };
  return { log, head };
}

const none = (): Promise<readonly Uint8Array[]> => Promise.resolve([]);

describe("the newest head that a client has seen", () => {
  let directory: string;
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-marks-"));
  });
  after(() => rm(directory, { recursive: true, force: true }));

  test("is read back as written, only by its owner, and a damaged file is an error", async () => {
    const file = new MarkFile(join(directory, "deep"), network.group);
    assert.equal(await file.read(), undefined);
    const mark = markOf(grown(5).head);
    await file.write(mark);
    assert.deepEqual(await file.read(), { ...mark, version: 1 });
    assert.equal((await stat(file.path)).mode & 0o077, 0);
    const text = await readFile(file.path, "utf8");
    for (const damaged of [
      "",
      "{",
      text.slice(0, 40),
      text.replace('"logRoot":"', '"logRoot":"!'),
    ]) {
      await writeFile(file.path, damaged);
      await assert.rejects(file.read(), { code: "MARK_MALFORMED" });
    }
  });

  test("rejects an earlier epoch, unless the later one is of the group from which this one split off", async () => {
    const { head } = grown(5);
    const markIn = (origin: string) => {
      const note = head.note.replace(network.origin, origin).replace("\n\n", "\nepoch 3\n\n");
      return { ...markOf(head), note };
    };
    await assert.rejects(compareWithMark(trust, { mark: markIn(network.origin), head }, none), {
      code: "ROLLED_BACK",
    });
    assert.ok((await compareWithMark(trust, { mark: markIn("parent"), head }, none)).ok);
  });

  test("rejects a shorter log, whatever it proves", async () => {
    const [old, now] = [grown(5), grown(9)];
    const mark = markOf(now.head);
    await assert.rejects(compareWithMark(trust, { mark, head: old.head }, none), {
      code: "ROLLED_BACK",
    });
  });

  test("accepts a longer log only with a consistency proof", async () => {
    const [old, now] = [grown(5), grown(9)];
    const mark = markOf(old.head);
    const honest = (from: number, to: number) =>
      Promise.resolve(consistencyProof(from, to, now.log.read));
    assert.ok((await compareWithMark(trust, { mark, head: now.head }, honest)).ok);
    for (const hashes of [none, honest]) {
      const head = hashes === none ? now.head : grown(9, "other").head;
      const compared = await compareWithMark(trust, { mark, head }, hashes);
      assert.ok(!compared.ok && compared.error.code === "UNPROVEN");
    }
  });

  test("another root of the same size convicts all writers that signed both", async () => {
    const mark = markOf(grown(7).head);
    assert.ok(
      (await compareWithMark(trust, { mark, head: grown(7).head }, none)).ok,
      "the same root",
    );
    const error = await compareWithMark(trust, { mark, head: grown(7, "other").head }, none).then(
      () => assert.fail(),
      (thrown: unknown) => thrown as { code: string; evidence: readonly Uint8Array[] },
    );
    assert.equal(error.code, "FORK");
    const culprits = error.evidence.map((wire) => {
      const verdict = judge(wire, { network, verifier });
      return verdict.ok ? verdict.value.culprit : verdict.error.code;
    });
    assert.deepEqual(
      culprits,
      network.writers.slice(0, 3).map(({ nodeKey }) => nodeKey),
    );
  });
});
