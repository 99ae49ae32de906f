import type { OutcomeCode } from "../../../src/core/mirror/index.ts";

/** All outcome codes, for comparison with the documentation. The compiler checks that none is missing. */
const all: Readonly<Record<OutcomeCode, true>> = {
  published: true,
  conflict: true,
  "not-permitted": true,
  malformed: true,
  expired: true,
  busy: true,
  "stale-policy": true,
  "over-quota": true,
  refused: true,
};

export const outcomeCodesForDocs = Object.keys(all) as OutcomeCode[];
