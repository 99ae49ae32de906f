// Tier: quick
import { execFile } from "node:child_process";
import { availableParallelism } from "node:os";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { forEachConcurrent } from "../../src/app/shared/async/index.ts";
import { draws, isLong, shareOf, tier } from "../support/scope.ts";

const main = fileURLToPath(new URL("../machine/failure-loop.js", import.meta.url));

/** Every so many of the combinations of a call and a fault. It shares no factor with the number of faults. */
const stride = draws(911, 1831, 31);
/** A long run starts at every offset, each in a new process: memory grows with the number of runs. */
const offsets = isLong ? shareOf(Array.from({ length: stride }, (_, i) => i)) : [41];

for (const [scenario, title, when] of [
  ["start", "a start", tier("quick")],
  ["publish", "a publish", tier("quick")],
  ["collection", "a collection", tier("quick")],
  ["takedown", "a takedown", tier("quick")],
  ["migration", "a migration of the data format", tier("quick")],
  ["rebuild", "a rebuild of the state", tier("ci")],
  ["toBucket", "a migration to a bucket", tier("ci")],
  ["toDisk", "a migration from a bucket", tier("ci")],
] as const)
  test(`a host keeps every byte if a file operation fails during ${title}`, when, () =>
    forEachConcurrent(offsets, availableParallelism(), async (offset) => {
      const args = [main, scenario, String(stride), String(offset)];
      await promisify(execFile)(process.execPath, args);
    }),
  );
