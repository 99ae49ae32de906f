// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Witness } from "../../../src/app/host/publishing/witness.ts";
// The witness loads this on first use, which on a busy machine outlasts its pause before a retry.
import "../../../src/app/shared/import/index.ts";
import { EncodedChanges, encodeChanges } from "../../../src/core/mirror/index.ts";

test("a witness check that fails to write to the disk does not affect the next one", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-witness-"));
  t.after(() => rm(directory, { recursive: true }));
  // A file in place of the witness directory stands for a disk that refuses writes.
  const inTheWay = join(directory, "witness");
  await writeFile(inTheWay, "");
  const source = { kind: "dir", url: directory } as const;
  let refused: () => void = () => undefined;
  const isRefused = new Promise<void>((resolve) => {
    refused = resolve;
  });
  const witness = new Witness({
    config: { import: [{ tree: "t", ...source }] } as never,
    store: {} as never,
    dataDirectory: directory,
    log: { info: () => refused() } as never,
  });
  t.after(() => witness.stop());
  const removal = { path: "a", leaf: undefined, expect: "anything" } as const;
  const list = encodeChanges({ tree: "t", baseHeight: 0, changes: [removal] });
  const changes = new EncodedChanges(list);
  const see = (id: string): Promise<boolean> =>
    witness.verify({ id, record: { tree: "t", source } } as never, changes, () => false);
  const first = see("first");
  await isRefused;
  await rm(inTheWay);
  assert.equal(await see("second"), true);
  witness.stop();
  assert.equal(await first, false);
});
