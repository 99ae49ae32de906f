// Tier: quick
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { endsWithUs } from "../../support/children.ts";

const sink = new URL("../../../src/app/host/telemetry/stderr-sink.js", import.meta.url);
const lineBytes = 100;

/**
 * Logs numbered lines and exits. Nothing reads them until all are queued, or with `isLate`, until the exit begins.
 * Returns the numbers that arrive.
 */
async function arriving(lines: number, { isLate = false } = {}): Promise<number[]> {
  const program = `
    const { whenStderrIdle, writeToStderr } = await import(${JSON.stringify(sink)});
    // Opening the stream makes the descriptor non-blocking, so a full pipe leaves no write in flight.
    if (${isLate}) process.stderr;
    for (let i = 0; i < ${lines}; i++) writeToStderr(String(i).padEnd(${lineBytes - 1}) + "\\n");
    if (${isLate}) await whenStderrIdle();
    console.log("read");
    await whenStderrIdle();
    process.exit();`;
  const child = endsWithUs(spawn(process.execPath, ["--input-type=module", "-e", program]));
  child.ref();
  await once(child.stdout, "data");
  return (await text(child.stderr)).trimEnd().split("\n").map(Number);
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

test("the last lines before an exit arrive whole and in order", async () => {
  assert.deepEqual(await arriving(5000), upTo(5000));
});

test("the exit writes the lines that found the pipe full", async () => {
  assert.deepEqual(await arriving(20_000, { isLate: true }), upTo(20_000));
});

test("lines beyond 4 MiB that wait for the reader are dropped whole", async () => {
  const numbers = await arriving(100_000);
  assert.deepEqual(numbers, upTo(numbers.length));
  assert.equal(Math.round((numbers.length * lineBytes) / 2 ** 20), 4);
});
