import { CodedError, InvariantError } from "../base/index.ts";
import type { Configured, Protocol } from "./protocol.ts";

/**
 * A stub protocol for programs that only verify what writers certified. They can check a genesis that names the
 * algorithm, but can neither run it nor verify proofs of misbehaviour, which keeps them small.
 */
export function verifyOnlyProtocol(configured: Configured): Protocol {
  return stubProtocol(configured, unsupported);
}

/** Like {@link verifyOnlyProtocol}, but it also verifies proofs of misbehaviour. */
export function judgeOnlyProtocol(configured: Configured, judge: Protocol["judge"]): Protocol {
  return stubProtocol(configured, unsupported, judge);
}

/** The stub for an algorithm of a later release. Its methods throw UPGRADE_REQUIRED. */
export function unknownProtocol(configured: Configured): Protocol {
  return stubProtocol(configured, () => {
    const name = JSON.stringify(configured.algorithm.name);
    throw new CodedError(
      "UPGRADE_REQUIRED",
      `the network runs the algorithm ${name}, which this release lacks: upgrade smalti`,
    );
  });
}

function unsupported(): never {
  throw new InvariantError("a program that only verifies takes no part in consensus");
}

function stubProtocol(
  configured: Configured,
  refuse: () => never,
  judge: Protocol["judge"] = refuse,
): Protocol {
  const stub: Omit<Protocol, "genesisDigest"> = {
    configured,
    judge,
    rangeShape: refuse,
    participant: refuse,
    readRecord: refuse,
    batchOf: refuse,
    isVouchedFor: refuse,
    rangeOf: refuse,
    rangeValue: refuse,
    isEmptyRange: refuse,
    verifyRange: refuse,
    recordsFrame: refuse,
    rangeFrame: refuse,
  };
  return Object.defineProperty(stub, "genesisDigest", { get: refuse }) as Protocol;
}
