import { InvariantError } from "../base/index.ts";
import type { Configured, Protocol } from "./protocol.ts";

/**
 * A stub protocol for programs that only verify what writers certified. They can check a genesis that names the
 * algorithm, but can neither run it nor verify proofs of misbehaviour, which keeps them small.
 */
export function verifyOnlyProtocol(configured: Configured): Protocol {
  return new StubProtocol(configured, unsupported);
}

/** Like {@link verifyOnlyProtocol}, but it also verifies proofs of misbehaviour. */
export function judgeOnlyProtocol(configured: Configured, judge: Protocol["judge"]): Protocol {
  return new StubProtocol(configured, judge);
}

function unsupported(): never {
  throw new InvariantError("a program that only verifies takes no part in consensus");
}

class StubProtocol implements Protocol {
  readonly configured: Configured;

  readonly judge: Protocol["judge"];

  constructor(configured: Configured, judge: Protocol["judge"]) {
    this.configured = configured;
    this.judge = judge;
  }

  get genesisDigest(): never {
    return unsupported();
  }
  get rangeShape(): never {
    return unsupported();
  }
  readonly participant = unsupported;
  readonly readRecord = unsupported;
  readonly batchOf = unsupported;
  readonly isVouchedFor = unsupported;
  readonly rangeOf = unsupported;
  readonly rangeValue = unsupported;
  readonly isEmptyRange = unsupported;
  readonly verifyRange = unsupported;
  readonly recordsFrame = unsupported;
  readonly rangeFrame = unsupported;
}
