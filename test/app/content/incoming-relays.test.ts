// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { IncomingRelays } from "../../../src/app/host/content/incoming-relays.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

const digestOf = (name: string): Digest => sha256(Buffer.from(name));
const [changes, file] = [digestOf("changes"), digestOf("file")];
const emptyFiles = Array.from({ length: 8192 }, (_, i) => [digestOf(String(i)), 0] as const);
/** The relay ends on its own after so many probes. */
const probesMax = 4;

interface Case {
  readonly isSilent?: true;
  readonly stored: readonly Digest[];
  readonly sizes: readonly (readonly [Digest, number])[];
  /** The source that has the content. The other one sends nothing. */
  readonly holder?: "hint" | "writer";
  readonly isDropped: boolean;
}

const usual = {
  stored: [changes],
  sizes: [[file, 1e10]],
  isDropped: true,
} as const;
const cases: Record<string, Case> = {
  "no source is faster": { ...usual, isDropped: false },
  "it hangs": { ...usual, isSilent: true, holder: "hint" },
  "the hinted writer is faster": { ...usual, holder: "hint" },
  "the hinted writer sends nothing, and another is faster": { ...usual, holder: "writer" },
  "it is still sending the change list": { ...usual, stored: [], sizes: [], holder: "hint" },
  "an upload has brought the content": { ...usual, stored: [changes, file], isDropped: false },
  "most missing files are empty": {
    ...usual,
    sizes: [...emptyFiles.slice(0, 4096), [file, 1e6], ...emptyFiles.slice(4096)],
    holder: "hint",
  },
};

describe("the relay of an ordered update", { concurrency: true }, () => {
  for (const [name, { isSilent, stored, sizes, holder, isDropped }] of Object.entries(cases))
    test(`is ${isDropped ? "dropped" : "kept"} if ${name}`, async (t) => {
      let probes = 0;
      const source = (role: Case["holder"]): Promise<string> =>
        serveFor(t, async (request, response) => {
          const asked = `${request.url} ${Buffer.concat(await request.toArray())}`;
          const isLarge = asked.includes(file) || asked.includes(changes);
          if (++probes === probesMax) incoming.end(changes);
          const header = request.method === "POST" ? bulkHeader(changes, 1e5) : Buffer.alloc(0);
          response.end(
            role === holder && isLarge ? Buffer.concat([header, Buffer.alloc(1e5)]) : undefined,
          );
        });
      const [hint, writer] = [await source("hint"), await source("writer")];
      const blobs = { has: (digest: Digest) => stored.includes(digest) };
      const incoming = new IncomingRelays(blobs, () => [writer, hint]);
      const abort = t.mock.fn(() => incoming.end(changes));
      const relay = incoming.begin(changes, { owner: "relay", abort, listBytes: 9, tree: "t" });
      const timer = setInterval(() => relay.onBytes(isSilent ? 0 : 1000), 100);
      t.after(() => clearInterval(timer));
      const awaited = {
        hint,
        blobs: () => [[changes, 9] as const, ...sizes],
        isAwaited: () => true,
      };
      await incoming.drain({ digest: changes, bytes: 8 }, awaited);
      await incoming.drain({ digest: changes, bytes: 9 }, { ...awaited, isAwaited: () => false });
      const seen = [probes, abort.mock.callCount()];
      assert.deepEqual(seen, [0, 0], "nobody waits for another size, or for withheld files");
      await incoming.drain({ digest: changes, bytes: 9 }, awaited);
      assert.equal(abort.mock.callCount(), isDropped ? 1 : 0);
    });
});

test("a notice aborts the relays of its file, in the trees that it covers", () => {
  const incoming = new IncomingRelays({ has: () => false }, () => []);
  const aborted: string[] = [];
  for (const tree of ["covered", "other"]) {
    const options = { owner: tree, tree, listBytes: 9, abort: () => aborted.push(tree) };
    incoming.begin(digestOf(tree), options).sizes = new Map([[file, 1e6]]);
  }
  incoming.abortWithheld([changes], () => true);
  incoming.abortWithheld([file], (_, tree) => tree === "covered");
  assert.deepEqual(aborted, ["covered"]);
});
