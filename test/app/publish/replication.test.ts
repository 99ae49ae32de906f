// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { untilReplicated } from "../../../src/app/client/publish/replication.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

/** What each writer reports: a number of bytes, `all`, or `-` for silence. Then the progress, and whether it is over. */
const cases = [
  ["a quorum fetches", "all 700 600 0", 600, false],
  ["a writer claims more than the update has", "all 9000 600 -", 600, false],
  ["only one other writer claims progress", "all 900 0 0", 0, false],
  ["a quorum has everything, and one writer is silent", "all - all all", 1000, true],
] as const;

describe("the replication of an update", { concurrency: true }, () => {
  for (const [name, reports, expectedBytes, isOver] of cases)
    test(name, async (t) => {
      const stop = new AbortController();
      const start = (word: string) => {
        let polls = 0;
        return serveFor(t, (_, response) => {
          if (++polls > 1) stop.abort();
          const report = { storedBytes: Number(word) || 0, isComplete: word === "all" };
          if (word !== "-") response.end(JSON.stringify(report));
        });
      };
      const writers = await Promise.all(reports.split(" ").map(start));
      let bytes = 0;
      const replication = { id: sha256Text("id"), totalBytes: 1000, writers, quorum: 3 };
      await untilReplicated(replication, (more) => (bytes += more), stop.signal);
      assert.deepEqual([bytes, !stop.signal.aborted], [expectedBytes, isOver]);
    });
});
