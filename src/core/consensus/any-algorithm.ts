import { fail, ok, type Result } from "../base/index.ts";
import { type FaultBudget, quorumOf } from "./faults.ts";
import type { Algorithm, Configured } from "./protocol.ts";
import { unknownProtocol } from "./verify-only-protocol.ts";

function algorithmNamed(name: string): Algorithm {
  const configure = (parameters: unknown, budget: FaultBudget): Result<Configured> => {
    const { n, f, c, k } = budget;
    if (n <= 3 * f || 2 * quorumOf(budget) <= n + f)
      return fail("GENESIS_CONSENSUS", `${n} writers cannot tolerate f = ${f} and c = ${c}`);
    const configured: Configured = {
      algorithm,
      parameters,
      identity: [name, n, f, c, k, JSON.stringify(parameters ?? null)],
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
