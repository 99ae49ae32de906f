// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import {
  isAlwaysHeld,
  keySpaces,
  messageKinds,
  PathHistory,
  timeResets,
} from "../../../src/core/mirror/index.ts";
import {
  embargoed,
  hourMs,
  link,
  Mirror,
  message,
  startMs,
} from "../../support/mirror/embargo-mirror.ts";

const yearMs = 365 * 24 * hourMs;
/** Any message lets a batch take effect. */
const anything = message(messageKinds.timeUp, new Uint8Array(0));

function newMirror(): Mirror {
  const mirror = new Mirror();
  mirror.state = { ...mirror.state, protocol: 6 };
  return mirror;
}

const resetsOf = ({ data }: Mirror) => timeResets((key) => data.get(key));

test("time goes back with the first message, and not with an empty batch", () => {
  const mirror = newMirror();
  mirror.order(yearMs, anything);
  mirror.order(1000);
  assert.deepEqual([mirror.state.tsMs, resetsOf(mirror)], [startMs + yearMs, []]);
  mirror.order(2000, anything);
  assert.deepEqual(resetsOf(mirror), [{ height: 1, tsMs: startMs + 2000 }]);
});

test("a path that changed in the future counts as changed at the reset, and changes later again", () => {
  const mirror = newMirror();
  const history = (): PathHistory => {
    const store = new SimStateStore(() => undefined);
    store.write([...mirror.data]);
    return new PathHistory(store, "alpha");
  };
  mirror.publish(yearMs, mirror.update("alpha", link("f")));
  mirror.order(2000, anything);
  assert.deepEqual([history().latestMs("f"), history().wasReset("f")], [startMs + 2000, true]);
  const leaf = { kind: "link", target: "other" } as const;
  mirror.publish(2001, mirror.update("alpha", { path: "f", leaf, expect: "anything" }));
  assert.deepEqual([history().latestMs("f"), history().wasReset("f")], [startMs + 3000, false]);
  // Some hosts have pruned the earlier time, so no snapshot may have it.
  const times = [...mirror.data].filter(([key]) => key.startsWith(`${keySpaces.lastChange}/`));
  assert.deepEqual(
    times.map((entry) => isAlwaysHeld(entry, mirror.state, 1)),
    [false, true],
  );
});

test("an embargo that became due by the wrong time is sealed again", () => {
  const mirror = newMirror();
  mirror.publish(1, embargoed(mirror).update);
  mirror.order(yearMs, anything);
  assert.equal(mirror.only[1].phase, "due");
  mirror.order(2000, anything);
  assert.equal(mirror.only[1].phase, "sealed");
});

test("a new embargo is refused if it has long ended", () => {
  const mirror = newMirror();
  assert.equal(mirror.publish(yearMs, embargoed(mirror).update), "refused");
});
