// Tier: ci
// The recordings in test/frozen must notice a rule that applies in the wrong protocol version. The recordings that are
// named after a rule detect it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { flagDays } from "../../../src/core/base/index.ts";
import type { Trial, TrialResult } from "../../support/frozen/changed-rule.ts";
import { readIndex } from "../../support/frozen/recordings.ts";
import { introducedIn, newestReleasedProtocol } from "../../support/protocol-rules.ts";

/** The rules that no execution of a batch, epoch change or snapshot looks up, and what each affects instead. */
const outsideExecution: Readonly<Record<string, string>> = {
  plainCheckpoints: "the text that writers ask the log's key to sign; execution takes any text",
  renewalDates: "the time in the signatures that writers make; execution does not read them",
  guardedRenewals: "the change lists that writers propose for renewals",
  sparedFiles: "the change lists that writers propose for signature updates",
  loggedCertificates: "the write-ahead log and the votes of PBFT writers",
  registerFloor: "the consents of register servers, which are not ordered",
  attestedTime: "which blocks count as votes in the DAG; execution gets the resulting order",
};

const index = readIndex();
const rules = introducedIn();
const released = newestReleasedProtocol();

describe("the recordings of released execution", () => {
  let worker: Worker;
  before(() => {
    const program = new URL("../../support/frozen/changed-rule.js", import.meta.url);
    worker = new Worker(program, { execArgv: [] });
  });
  after(() => worker.terminate());

  async function replay(trial: Trial): Promise<TrialResult> {
    worker.postMessage(trial);
    const [result] = await once(worker, "message");
    return result;
  }

  async function assertDetects(recording: string, rule: string, applies: boolean): Promise<void> {
    const advice = "add a scenario to test/support/frozen, or list the rule in outsideExecution";
    assert.ok(index.has(recording), `there is no recording ${recording}: ${advice}`);
    const { difference } = await replay({ recording, change: { rule, applies } });
    assert.notEqual(difference, undefined, `${recording} does not notice`);
  }

  test("all replay unchanged, and never look up a rule that is listed as outside execution", async () => {
    for (const rule of Object.keys(outsideExecution)) assert.ok(rules.has(rule), rule);
    for (const recording of index.keys()) {
      const { difference, consulted } = await replay({ recording });
      assert.equal(difference, undefined, recording);
      assert.deepEqual(
        consulted.filter((rule) => rule in outsideExecution),
        [],
        recording,
      );
    }
  });

  for (const [rule, version] of [...rules].filter(([name]) => !(name in outsideExecution))) {
    if (version - 1 <= released)
      test(`notice ${rule} in version ${version - 1}`, () =>
        assertDetects(`${version - 1}/${rule}`, rule, true));
    if (version <= released)
      test(`notice that version ${version} lacks ${rule}`, () =>
        assertDetects(`${version}/${rule}`, rule, false));
  }

  for (const rule of Object.keys(flagDays)) {
    test(`notice ${rule} before its date`, () => assertDetects(`1/${rule}`, rule, true));
    test(`notice that version 1 lacks ${rule} after its date`, () =>
      assertDetects(`1/${rule}-later`, rule, false));
    test(`notice that version 2 lacks ${rule} before its date`, () =>
      assertDetects(`2/${rule}`, rule, false));
  }
});
