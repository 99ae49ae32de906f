// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { readProposal, writeProposal } from "../../src/cli/members/upgrade-proposal.ts";
import { type Digest, limits } from "../../src/core/base/index.ts";
import { type ChangeRecord, signSupport } from "../../src/core/committee/index.ts";
import { signChange } from "../../src/core/mirror/index.ts";
import type { Trust } from "../../src/core/proof/index.ts";
import { configuration, group, signatures, view } from "../support/mirror/committee-cast.ts";

const directory = await mkdtemp(join(tmpdir(), "smalti-proposal-"));
after(() => rm(directory, { recursive: true }));

const trust = { network: { group, configuration, quorum: 3 }, verifier: view.verifier } as Trust;
const upgradeBy = (...writers: readonly string[]): ChangeRecord["change"] => ({
  kind: "upgrade",
  version: 2,
  release: "0.3.0",
  support: writers.map((name) => signSupport(group, 2, signatures.signer(`${name} node`))),
});

function proposal(fields: Partial<ChangeRecord> = {}) {
  const untilMs = Date.now() + limits.proposalMs / 2;
  const record = { group, nonce: "ab".repeat(16), untilMs, change: upgradeBy("w0", "w1", "w2") };
  return signChange({ ...record, ...fields }, [signatures.signer("a0")]);
}

test("a proposed upgrade is read back from its file", async () => {
  const [file, written] = [join(directory, "good.json"), proposal()];
  await writeProposal(file, written);
  assert.equal((await readProposal(file, trust)).signed.id, written.id);
});

for (const [what, code, fields] of [
  ["has expired", "EXPIRED_CHANGE", { untilMs: 1 }],
  ["could be used much later", "EXPIRED_CHANGE", { untilMs: Date.now() + 2 * limits.proposalMs }],
  ["is for another network", "WRONG_GROUP", { group: "cd".repeat(32) as Digest }],
  ["is no upgrade", "USAGE", { change: { kind: "end-epoch" } }],
  ["too few writers support", "NOT_SUPPORTED", { change: upgradeBy("w0", "w1", "w9") }],
] as const)
  test(`a proposal that ${what} is not signed`, async () => {
    const file = join(directory, `${what}.json`);
    await writeProposal(file, proposal(fields));
    await assert.rejects(readProposal(file, trust), { code });
  });

test("a proposal that cannot be read or written names its file", async () => {
  const file = join(directory, "missing", "a.json");
  await assert.rejects(readProposal(file, trust), /cannot read .*a\.json \(ENOENT\)/);
  await assert.rejects(writeProposal(file, proposal()), /cannot write .*a\.json \(ENOENT\)/);
});
