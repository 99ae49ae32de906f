// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { DelayedView, oldestNeededMs } from "../../../src/app/client/waiting-period/index.ts";

const hourMs = 3_600_000;
const weekMs = 168 * hourMs;
const newest = 6000;
/** One height a minute, for 100 hours. */
const timeOf = (height: number): number => height * 60_000;
const heightAt = (tsMs: number): number => Math.min(newest, Math.floor(tsMs / 60_000));

function viewAt(hour: number, leaseHour = hour, expedited: readonly string[] = []): DelayedView {
  const history = {
    newest: { height: newest, tsMs: timeOf(newest), leaseS: leaseHour * 3600 },
    timeOf,
    heightAt,
    expedited: (tree: string) => (tree === "fixed" ? expedited : []),
  };
  return new DelayedView(history, weekMs, hour * hourMs);
}

test("a view advances hourly, and never early", async () => {
  const heights = [100, 168.9, 169, 169.9, 170, 999].map((hour) => viewAt(hour).heightOf("a"));
  assert.deepEqual(await Promise.all(heights), [0, 0, 60, 60, 120, newest]);
});

test("neither this host's clock nor those of the writers alone can end a period", async () => {
  assert.equal(await viewAt(999, 170).heightOf("a"), 120);
  assert.equal(await viewAt(170, 999).heightOf("a"), 120);
});

test("only an existing height of the same tree is expedited", async () => {
  const view = viewAt(170, 170, ["7", "500", "900", "1e3", "6001"]);
  assert.deepEqual([await view.heightOf("fixed"), await view.heightOf("a")], [900, 120]);
  assert.deepEqual(await view.earlierHeights("fixed", "a.deb"), [500, 120, 60, 7]);
});

test("packages of every state of the last day stay, within what is retained", async () => {
  const shown = Array.from({ length: 24 }, (_, i) => viewAt(219 - i).heightOf("a"));
  const earlier = await viewAt(220.9).earlierHeights("a", "a.deb");
  assert.deepEqual(earlier, await Promise.all(shown));
  assert.ok(Math.min(...earlier) >= heightAt(oldestNeededMs(weekMs, 220.9 * hourMs)));
  assert.deepEqual(await viewAt(220).earlierHeights("a", "dists/InRelease"), []);
  assert.deepEqual(await viewAt(999).earlierHeights("a", "a.deb"), []);
});
