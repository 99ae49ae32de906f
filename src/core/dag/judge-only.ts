import { type Algorithm, judgeOnlyProtocol, type Misbehaviour } from "../consensus/index.ts";
import { liveBudgetFor } from "./commit-rule.ts";
import { createDagAlgorithm } from "./configure.ts";
import { type DagMisbehaviour, dagMisbehaviours, judgeDag } from "./misbehaviour.ts";

/** The DAG for programs that verify certificates and proofs of misbehaviour, but do not take part in consensus. */
export const dagForJudges: Algorithm = createDagAlgorithm(
  dagMisbehaviours,
  (configured, config) =>
    judgeOnlyProtocol(configured, (proof: Misbehaviour, verifier) =>
      judgeDag(proof as DagMisbehaviour, { config, verifier }),
    ),
  liveBudgetFor,
);
