// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ShareKeeper } from "../../../src/app/host/embargo/index.ts";
import { defined, limits, toHex } from "../../../src/core/base/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { setClock } from "../../support/clocks.ts";
import { embargoed, hourMs, Mirror, startMs } from "../../support/mirror/embargo-mirror.ts";

test("a writer reveals no share before its own clock agrees with order time", async (t) => {
  const mirror = new Mirror();
  mirror.publish(1, embargoed(mirror).update);
  mirror.order(hourMs, mirror.word(3));
  assert.equal(mirror.only[1].phase, "due");
  const keysDirectory = await mkdtemp(join(tmpdir(), "smalti-shares-"));
  t.after(() => rm(keysDirectory, { recursive: true }));
  const { publicKey, seed } = defined(mirror.blocks[0], "a block key");
  const key = JSON.stringify({ version: 1, role: "block", publicKey, seed: toHex(seed) });
  await writeFile(join(keysDirectory, "block.json"), key, { mode: 0o600 });

  const submittedAt = (nowMs: number): Promise<readonly number[]> =>
    new Promise((resolve) => {
      setClock(t, Date, () => nowMs);
      const [kinds, stop] = [[] as number[], new AbortController()];
      const until = async (): Promise<void> => {
        stop.abort();
        resolve(kinds);
      };
      const { network, state } = mirror;
      const deps = {
        network,
        newest: network,
        role: { state, order: (kind: number) => ({ ok: kinds.push(kind) > 0 }) },
        store: { state: mirror.data },
        notifier: { isClosed: false, pauseUntil: until },
        nodeKey: newKey(),
        keysDirectory,
        clock: { nowMs: () => nowMs },
        log: console,
      };
      new ShareKeeper(deps as never).start(stop.signal);
    });
  const earliestMs = startMs + hourMs - limits.clockAheadMs;
  assert.deepEqual(await submittedAt(earliestMs - 1), []);
  assert.deepEqual(await submittedAt(earliestMs), [messageKinds.share]);
});
