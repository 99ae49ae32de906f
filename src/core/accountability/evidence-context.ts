import type { RuleContext } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";

/** What evidence is verified against: the network with all its epochs, which follow from the genesis. */
export interface EvidenceContext {
  readonly network: Network;
  readonly verifier: Verifier;
  /** The rules of the batch that contains the evidence. For evidence that is not ordered, the newest rules apply. */
  readonly ordered?: RuleContext;
}
