// Tier: quick
import assert from "node:assert/strict";
import { describe, mock, test } from "node:test";
import { stripVTControlCharacters } from "node:util";
import { type Progress, progressBar, type Unit } from "../../src/cli/lib/progress.ts";

const MiB = 2 ** 20;

/** Plays work under a clock of its own, and returns what standard error shows. */
function shown(
  { isTTY, unit }: { readonly isTTY: boolean; readonly unit: Unit },
  work: (progress: Progress, wait: (ms: number) => void) => void,
): readonly string[] {
  mock.timers.enable({ apis: ["setTimeout", "Date"] });
  try {
    const written: string[] = [];
    const screen = { isTTY, columns: 200, write: (text: string) => written.push(text) > 0 };
    const progress = progressBar("upload", unit, screen as unknown as NodeJS.WriteStream);
    work(progress, (ms) => mock.timers.tick(ms));
    const lines = written.map((text) => stripVTControlCharacters(text).trim());
    return lines.filter((text) => text !== "");
  } finally {
    mock.timers.reset();
  }
}

describe("progress on a terminal", () => {
  const cases = [
    {
      what: "bytes",
      unit: "bytes",
      total: 3000 * MiB,
      last: "upload ███████████░░░░░░░░░ 56% 1.6 GiB of 2.9 GiB, 84.0 MiB/s, 16 s left",
    },
    {
      what: "files",
      unit: "files",
      total: 3000,
      last: "upload ███████████░░░░░░░░░ 56% 1680 of 3000 files, 84 files/s, 16 s left",
    },
    {
      what: "an unknown total",
      unit: "bytes",
      total: undefined,
      last: "upload 1.6 GiB, 84.0 MiB/s",
    },
  ] as const;
  for (const { what, unit, total, last } of cases)
    test(`${what}: amount, speed and time left`, () => {
      const lines = shown({ isTTY: true, unit }, (progress, wait) => {
        for (let second = 1; second <= 20; second++) {
          wait(1000);
          progress.update(second * 84 * (unit === "bytes" ? MiB : 1), total);
        }
        progress.stop();
      });
      assert.equal(lines.at(-1), last);
    });

  test("what is left after the last byte has no speed", () => {
    const lines = (total: number): readonly string[] =>
      shown({ isTTY: true, unit: "bytes" }, (progress, wait) => {
        wait(5000);
        progress.update(total, total);
        wait(5000);
        progress.stop();
      });
    assert.deepEqual(lines(MiB), [
      "upload ████████████████████ 100% 1.0 MiB of 1.0 MiB, finishing",
    ]);
    assert.deepEqual(lines(0), ["upload finishing"]);
  });

  test("the speed is that of the last seconds, not of files that were there already", () => {
    const lines = shown({ isTTY: true, unit: "files" }, (progress, wait) => {
      wait(500);
      for (let done = 10_000; done <= 10_030; done++) {
        progress.update(done, 10_060);
        wait(1000);
      }
      progress.stop();
    });
    assert.match(lines.at(-1) ?? "", /, 0\.9 files\/s, 33 s left$/);
  });
});

describe("progress where standard error is no terminal", () => {
  test("short work says nothing", () => {
    const lines = shown({ isTTY: false, unit: "bytes" }, (progress, wait) => {
      progress.update(5, 10);
      wait(9000);
      progress.stop();
      wait(60_000);
    });
    assert.deepEqual(lines, []);
  });

  test("long work says so at growing intervals, and how it ended", () => {
    const lines = shown({ isTTY: false, unit: "bytes" }, (progress, wait) => {
      for (let second = 0; second < 200; second++) {
        wait(1000);
        progress.update((second + 1) * MiB, 200 * MiB);
      }
      progress.stop();
    });
    assert.deepEqual(lines, [
      "upload: in progress (9.0 MiB of 200.0 MiB, 921.6 KiB/s, 4 min left)",
      "upload: in progress (69.0 MiB of 200.0 MiB, 938.7 KiB/s, 2 min left)",
      "upload: ended after 3 min (200.0 MiB of 200.0 MiB)",
    ]);
  });
});
