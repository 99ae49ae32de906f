// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { MembershipService } from "../../../src/app/host/committee/membership-service.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import { lost, member } from "../../support/mirror/lost-network.ts";

test("the plan reports the replacement of a writer that has left as impossible", () => {
  const { network } = lost();
  const first = initialState(network);
  // A writer, the host that replaces it, and a former writer.
  const planned = [0, 4, 9].map((old, i) => ({
    id: String(i),
    change: { kind: "replace", nodeKey: member(old).nodeKey, join: { member: member(4 + i) } },
  }));
  const state = { ...first, membership: { ...first.membership, planned } };
  const service = new MembershipService({ network, config: {}, role: { state } } as never);
  assert.deepEqual(
    service.report().planned.map(({ impossible }) => impossible?.includes("member add")),
    [undefined, undefined, true],
  );
});
