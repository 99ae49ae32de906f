import { fail, ok, type Result } from "../base/index.ts";
import type { FaultBudget } from "./faults.ts";
import type { Algorithm, Configured } from "./protocol.ts";
import { unknownProtocol } from "./verify-only-protocol.ts";

function algorithmNamed(name: string): Algorithm {
  const configure = (parameters: unknown, budget: FaultBudget): Result<Configured> => {
    const { n, f, c, k } = budget;
    // The identity covers only n and f, so nothing else may lower the quorum.
    if (n <= 3 * f || c + k > 0)
      return fail(
        "GENESIS_CONSENSUS",
        `${JSON.stringify(name)} needs 3f+1 writers to tolerate f, and c = k = 0`,
      );
    const configured: Configured = {
      algorithm,
      parameters,
      identity: [name, n, f],
      resize: () => fail("GENESIS_CONSENSUS", "this release does not support the algorithm"),
      protocolOf: () => unknownProtocol(configured),
    };
    return ok(configured);
  };
  const algorithm: Algorithm = {
    name,
    misbehaviours: [],
    configure,
    configureFraction: (budget) => configure({}, budget),
  };
  return algorithm;
}

/**
 * At the end of a client's list, it stands for the algorithms of later releases. A download depends only on the writers'
 * keys and on the fault budget, so it can be verified whatever orders the updates.
 */
export const anyAlgorithm: Algorithm = { ...algorithmNamed(""), withName: algorithmNamed };
