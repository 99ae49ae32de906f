// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { conclusion } from "../../src/app/shared/health/index.ts";
import type { VerifiedHead } from "../../src/core/proof/index.ts";
import { summarise } from "../../src/page/console/summary.ts";
import type { HostState, HostView, NetworkView } from "../../src/page/console/view.ts";

const nowMs = 1_800_000_000_000;

/** Four writers, of which one may lie, and two readers. `w1: "silent"` changes one of them. */
function viewOf(
  changed: Readonly<Record<string, HostState>> = {},
  height: number | "none" = 3,
): NetworkView {
  const names = ["w0", "w1", "w2", "w3", "r0", "r1"];
  const hosts = names.map(
    (name): HostView => ({
      name,
      url: `http://${name}`,
      isWriter: name.startsWith("w"),
      state: changed[name] ?? "right",
      label: "",
      reason: "",
    }),
  );
  const signers = ["smalti/x/w0", "smalti/x/w1", "smalti/x/w2"];
  const head = { height, leaseS: nowMs / 1000 - 41, signers } as unknown as VerifiedHead;
  const trust = {
    network: { quorum: 3, faults: { f: 1, c: 0 } },
  } as unknown as NetworkView["trust"];
  return {
    trust,
    hosts,
    isDone: true,
    isFork: false,
    isEmpty: height === "none",
    newest: height === "none" ? undefined : head,
  };
}
const silent = (...names: readonly string[]): Record<string, HostState> =>
  Object.fromEntries(names.map((name) => [name, "silent"]));

describe("the console says whether the hosts agree, and what to do", () => {
  const rows: readonly (readonly [string, NetworkView, title: RegExp, next: RegExp])[] = [
    ["being asked", { ...viewOf(), isDone: false }, /^Querying six hosts…$/, /^$/],
    ["no answer", viewOf(silent("w0", "w1", "w2", "w3", "r0", "r1")), /cannot tell/, /connection/],
    ["a fork", { ...viewOf(), isFork: true }, /^No\. Stop relying/, /Save the evidence/],
    ["nothing published", viewOf({}, "none"), /^Nothing is published yet/, /smalti publish/],
    ["height 0", viewOf({}, 0), /^Nothing is published yet/, /smalti publish/],
    [
      "two writers away",
      viewOf(silent("w1", "w2")),
      /no updates can be published/,
      /Restart w1 or w2/,
    ],
    ["three away", viewOf(silent("w1", "w2", "w3")), /no updates/, /Restart w1, w2 and w3/],
    ["a liar is needed", viewOf({ w3: "wrong", w1: "silent" }), /depends on w3/, /Restart w1/],
    ["liars", viewOf({ w3: "wrong", r1: "wrong" }), /^Yes, although w3 and r1 lied/, /replace w3/],
    ["a lying reader", viewOf({ r1: "wrong" }), /^Yes, although r1 lied/, /^$/],
    [
      "somebody away",
      viewOf({ w1: "silent", r1: "late" }),
      /^Yes, but w1 did not respond, and r1 is behind/,
      /Restart w1/,
    ],
    ["all well", viewOf(), /^Yes, all six hosts\.$/, /^$/],
  ];
  for (const [name, view, title, next] of rows)
    test(name, () => {
      const answer = summarise(view, nowMs);
      assert.match(answer.title, title);
      assert.match(`${answer.next ?? ""}${answer.command ?? ""}`, next);
    });

  test("it says who confirmed the state, when, and how many more may fail", () => {
    assert.equal(
      summarise(viewOf(), nowMs).text,
      "Height 3, confirmed 41 seconds ago by w0, w1 and w2. One of the four writers may fail or lie without harm.",
    );
    assert.match(
      summarise(viewOf({ w1: "silent" }), nowMs).text,
      /w2\. Publishing needs 3 of 4 writers\. Without w1, no further failure is tolerated\.$/,
    );
    assert.match(
      summarise(viewOf({ w1: "wrong" }), nowMs).text,
      /w1 counts as failed, so no further failure is tolerated\.$/,
    );
  });
});

test("a finding overrules tiles that all agree", () => {
  const findings = [conclusion("host-mismatch", "", "", "w3")];
  const { title, text } = summarise({ ...viewOf(), findings }, 0);
  assert.equal(title, "Yes, but something needs attention.");
  assert.doesNotMatch(text, /without harm/);
});
