// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { ApprovalService } from "../../../src/app/host/publishing/approval-service.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { signUpdate } from "../../../src/core/mirror/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

test("one publisher's pending updates neither hide another's, nor make the list too large for a client", () => {
  const { signer, network } = castOf(4, { isReal: true });
  const [eve, ann] = [signer("eve"), signer("ann")];
  const entryOf = (by: typeof eve, embargoBytes: number) => {
    const changes = { digest: sha256(new Uint8Array(0)), bytes: 1 };
    const record = { group: network.group, publisher: by.publicKey, tree: "t~00000000", changes };
    const embargo = new Uint8Array(embargoBytes);
    const { id, wire } = signUpdate({ ...record, nonce: "00".repeat(16), embargo }, by);
    return { id, wire, publisher: by.publicKey, approvedBy: new Set([by.publicKey]) };
  };
  const approval = { of: [eve.publicKey, ann.publicKey], needs: 2 };
  const policy = { publishers: approval.of.map((key) => ({ key, trees: ["*"], approval })) };
  const last = entryOf(ann, 1);
  for (const embargoBytes of [1, 12_000]) {
    const pending = new Set([
      ...Array.from({ length: 1100 }, () => ({ ...entryOf(eve, embargoBytes) })),
      last,
    ]);
    const role = { state: { pending, policy, protocol: 5, tsMs: 0 } };
    const rows = new ApprovalService({ role } as never).rows();
    assert.equal(rows.at(-1)?.id, last.id);
    assert.ok(rows.length > 100 && JSON.stringify(rows).length < 4 * 2 ** 20);
  }
});
