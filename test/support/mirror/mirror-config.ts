import { type Digest, fail } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { MirrorConfig } from "../../../src/core/mirror/index.ts";
import { fakeVerifier } from "../consensus/dag-world.ts";

/** The configuration of a mirror without hosts, evidence, opinions and splits. */
export function lonelyMirror(group: Digest, heldQuorum: number): MirrorConfig {
  return {
    group,
    groups: new Set([group]),
    verifier: fakeVerifier,
    heldQuorum,
    evidenceVerifier: {
      idOf: sha256,
      encode: () => ({ wire: new Uint8Array(0), misbehaviourCode: 0 }),
      judge: () => fail("NOT_PROVEN", "no court here"),
      statement: () => fail("MALFORMED", "no opinions here"),
      sibling: () => fail("NO_SIBLING", "no splits here"),
    },
    configuration: {
      epoch: 0,
      faults: { n: 0, f: 0, c: 0, k: 0 },
      consensus: { algorithm: "none", parameters: {} },
      members: [],
      administrators: [],
      threshold: 1,
      lengthMs: 0,
    },
    configurationOf: () => undefined,
    configurationDigest: undefined,
    algorithms: [],
    startMs: 0,
    hasEmbargoes: () => true,
    hasThresholdKeys: () => true,
    authorOf: () => undefined,
  };
}
