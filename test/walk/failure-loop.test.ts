import { execFile } from "node:child_process";
import { availableParallelism } from "node:os";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { forEachConcurrent } from "../../src/app/shared/async/index.ts";
import { isLong, isQuick, isThorough, thrifty, unlessAll } from "../support/scope.ts";

const main = fileURLToPath(new URL("../machine/failure-loop.js", import.meta.url));

/** Every so many of the combinations of a call and a fault. It shares no factor with the number of faults. */
const stride = isLong ? 31 : isThorough ? 307 : 911;
/** A long run starts at every offset, each in a new process: memory grows with the number of runs. */
const offsets = isLong ? Array.from({ length: stride }, (_, i) => i) : [41];

for (const [scenario, title, isSampled] of [
  ["start", "a start", true],
  ["publish", "a publish", true],
  ["collection", "a collection", true],
  ["takedown", "a takedown", true],
  ["migration", "a migration of the data format", true],
  ["rebuild", "a rebuild of the state", false],
  ["toBucket", "a migration to a bucket", false],
  ["toDisk", "a migration from a bucket", false],
] as const)
  if (isSampled || !isQuick)
    test(
      `a host keeps every byte if a file operation fails during ${title}`,
      isSampled ? unlessAll : {},
      () =>
        forEachConcurrent(offsets, availableParallelism(), async (offset) => {
          const args = [...thrifty, main, scenario, String(stride), String(offset)];
          await promisify(execFile)(process.execPath, args);
        }),
    );
