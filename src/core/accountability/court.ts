import type { RuleContext } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";

/** What evidence is judged against: the network with all its epochs, which follow from the genesis. */
export interface Court {
  readonly network: Network;
  readonly verifier: Verifier;
  /** The rules of the batch that contains the evidence. Outside of the order, the newest rules apply. */
  readonly ordered?: RuleContext;
}
