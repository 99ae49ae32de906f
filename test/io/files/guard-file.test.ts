// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { createGuard, type GuardRow, openGuard } from "../../../src/io/files/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { tier } from "../../support/scope.ts";

const rowOf = (round: number): GuardRow => ({
  round,
  isReturning: false,
  checkpointSize: round * 2,
  checkpointRoot: Buffer.alloc(32, round),
});

describe("guard file", () => {
  let directory: string;
  let path: string;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-guard-"));
    path = join(directory, "guard");
  });
  afterEach(() => rm(directory, { recursive: true, force: true }));

  async function readBack(): Promise<{ readonly round: number; readonly isWhole: boolean }> {
    const { guard, row, isWhole } = await openGuard(path);
    await guard.close();
    return { round: row.round, isWhole };
  }

  async function writeRounds(rounds: number): Promise<void> {
    await createGuard(path);
    const { guard } = await openGuard(path);
    for (let round = 1; round <= rounds; round++) await guard.write(rowOf(round));
    await guard.close();
  }

  test("a new guard records that nothing was signed, and cannot be created twice", async () => {
    await createGuard(path);
    assert.deepEqual(await readBack(), { round: 0, isWhole: true });
    await assert.rejects(createGuard(path), /EEXIST/);
  });

  test("reading returns the last row written", async () => {
    for (let rounds = 1; rounds <= 5; rounds++) {
      await writeRounds(rounds);
      const { guard, row, isWhole } = await openGuard(path);
      await guard.close();
      assert.ok(isWhole);
      assert.deepEqual({ ...row, checkpointRoot: Buffer.from(row.checkpointRoot) }, rowOf(rounds));
      await rm(path);
    }
  });

  test("a guard marked as returning is not whole until a row clears the mark", async () => {
    await createGuard(path);
    const { guard } = await openGuard(path);
    for (const round of [7, 8]) await guard.write({ ...rowOf(round), isReturning: true });
    assert.deepEqual(await readBack(), { round: 8, isWhole: false });
    await guard.write(rowOf(9));
    await guard.close();
    assert.deepEqual(await readBack(), { round: 9, isWhole: true });
  });

  test("a damaged guard is not whole until both slots are rewritten", tier("ci"), async () => {
    for (const size of [undefined, 0, 1, 100, 512, 540]) {
      await writeRounds(4);
      if (size === undefined) await rm(path);
      else await truncate(path, size);
      assert.equal((await readBack()).isWhole, false, `${size} bytes`);
      assert.equal((await readBack()).isWhole, false, `${size} bytes, opened again`);
      const { guard } = await openGuard(path);
      await guard.write(rowOf(9));
      assert.equal((await readBack()).round, 9);
      await guard.write(rowOf(10));
      await guard.close();
      assert.deepEqual(await readBack(), { round: 10, isWhole: true });
      await rm(path);
    }
  });

  test("every flipped byte outside the padding is detected", tier("ci"), async () => {
    await writeRounds(7);
    const whole = await readFile(path);
    for (let offset = 0; offset < whole.length; offset++) {
      await flipByte(path, offset, 1 << (offset % 8));
      const { round, isWhole } = await readBack();
      assert.ok(isWhole ? round === 7 : round <= 7, `byte ${offset}: round ${round}`);
      const slot = whole.subarray(offset - (offset % 512));
      const isPadding = offset % 512 >= 34 + slot.readUInt16BE(0);
      assert.equal(isWhole, isPadding, `byte ${offset}`);
      await writeFile(path, whole);
    }
  });
});
