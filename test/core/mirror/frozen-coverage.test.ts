// Tier: long
// A recording freezes only the code that it runs. This test finds execution code that no recording in test/frozen runs.
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { type FileCoverage, measureCoverage } from "../../support/frozen/coverage.ts";
import { readIndex, readRecording } from "../../support/frozen/recordings.ts";
import { firstDifference } from "../../support/frozen/replay.ts";

const executionModules = /^(accountability|committee|mirror|replica|secret|split)\//;
const executedPercentMin = 85;

interface Exemption {
  readonly reason: string;
  readonly neverRun?: readonly string[];
  /** Replaces {@link executedPercentMin}. */
  readonly percentMin?: number;
}

const outside =
  "execution does not call it, but the bundler keeps all members of a class or object";
const unreleased = "no release has protocol version 6";
const splitEvidence = "no recorded split leaves out a convicted writer";

/** By file. Code of an unreleased protocol version belongs here until its release records it. */
const exemptions: Readonly<Record<string, Exemption>> = {
  "accountability/orderable": {
    reason: splitEvidence,
    neverRun: ["mayFrame", "wrongVerdict", "mayBeFramed"],
    percentMin: 50,
  },
  "accountability/receipt-proof": {
    reason: "no recorded receipt has a padded proof, or one from an earlier epoch",
    percentMin: 75,
  },
  "accountability/verdict": { reason: splitEvidence, neverRun: ["judge"] },
  "committee/bound-signatures": {
    reason: unreleased,
    neverRun: ["signatureBinding", "consensusVerifier"],
    percentMin: 0,
  },
  "committee/changes": { reason: unreleased, neverRun: ["budgetFault"] },
  "committee/three-writers": { reason: unreleased, percentMin: 80 },
  "mirror/governance/time-reset": {
    reason: unreleased,
    neverRun: ["mapValues", "recordTimeReset"],
    percentMin: 0,
  },
  "mirror/keys": {
    reason: outside,
    neverRun: ["knownSkips", "checkpoint", "hop", "fileAt", "fileNamed", "fileNames", "shortHash"],
  },
  "mirror/leaves": {
    reason: "no batch writes the leaf of a refounding, so execution never decodes it",
    neverRun: ["leafShapes"],
  },
  "mirror/stored-values": {
    reason: "only a bug writes such an entry",
    neverRun: ["notReplicated"],
  },
  "mirror/time-resets": {
    reason: unreleased,
    neverRun: ["encodeTimeReset", "decodeTimeReset"],
    percentMin: 30,
  },
  "mirror/tree/directory": {
    reason: outside,
    neverRun: ["subtrie", "joined", "nth", "onSearched"],
  },
  "mirror/tree/directory-node": {
    reason: "only a damaged store lacks a node",
    neverRun: ["MissingNodeError"],
    percentMin: 75,
  },
  "mirror/tree/encoded-changes": { reason: outside, neverRun: ["get memoryBytes"], percentMin: 75 },
  "mirror/update/commit-budget": { reason: unreleased, neverRun: ["refundChanges"] },
  "mirror/update/metered-nodes": { reason: unreleased, neverRun: ["costOf"], percentMin: 55 },
  "mirror/update/update-checks": { reason: unreleased, neverRun: ["onUnused"] },
  "mirror/update/pending-updates": {
    reason: "only a bug makes the execution of an update throw",
    neverRun: ["#refuseSkipped"],
  },
  "secret/frost": { reason: outside, neverRun: ["signShare"], percentMin: 80 },
  "split/split-document": {
    reason: "in each recorded split, conflicts decide the side of every writer",
    neverRun: ["reaches"],
  },
};

const advice = "add a scenario to test/support/frozen, or correct the exemptions";

describe("the recordings of released execution", () => {
  let files: readonly FileCoverage[];
  before(async () => {
    const measured = await measureCoverage(async (engine) => {
      for (const name of readIndex().keys())
        assert.equal(await firstDifference(engine, readRecording(name)), undefined, name);
    });
    files = measured.filter(({ file }) => executionModules.test(file));
  });

  test("run every function of the execution code, except exactly the exempt ones", () => {
    const actual = files.flatMap(({ file, neverRun }) => neverRun.map((name) => `${file} ${name}`));
    const exempt = Object.entries(exemptions).flatMap(([file, { neverRun = [] }]) =>
      neverRun.map((name) => `${file} ${name}`),
    );
    const faults = [
      ...actual.filter((name) => !exempt.includes(name)).map((name) => `${name} never runs`),
      ...exempt
        .filter((name) => !actual.includes(name))
        .map((name) => `${name} needs no exemption`),
    ];
    assert.equal(faults.length, 0, [...faults, advice].join("\n"));
  });

  test(`run ${executedPercentMin} % of each file`, () => {
    const faults = files.flatMap(({ file, size, executedSize }) => {
      const percent = Math.floor((100 * executedSize) / size);
      const floor = exemptions[file]?.percentMin ?? executedPercentMin;
      return percent < floor ? [`${file}: ${percent} % instead of ${floor} %`] : [];
    });
    assert.equal(faults.length, 0, [...faults, advice].join("\n"));
  });
});
