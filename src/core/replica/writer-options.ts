import { type Author, assert, hasRule } from "../base/index.ts";
import type { FrameRelay, RelayMode } from "../broadcast/index.ts";
import type { Network } from "../committee/index.ts";
import { signatureBinding } from "../committee/index.ts";
import type { Consensus, Pacing } from "../consensus/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import type { MirrorView } from "../mirror/index.ts";
import type { DetectorChoice } from "../opinion/index.ts";
import type { HostRecovery } from "./recovery.ts";
import { checksOf } from "./uncertified-work.ts";

export interface WriterOptions {
  readonly network: Network;
  readonly author: Author;
  readonly blockSigner: Signer;
  readonly cosignSigner: Signer;
  /** Signs with the node key, which also identifies the host on its links. */
  readonly hostSigner: Pick<Signer, "sign">;
  readonly verifier: Verifier;
  readonly view: MirrorView;
  readonly pacing: Pacing;
  readonly detector?: DetectorChoice;
  /** Whether this host publishes its opinions on other writers; true by default. */
  readonly isPublishing?: boolean;
  readonly recovery: HostRecovery;
  /** How consensus messages reach all writers; `direct` by default. */
  readonly spreading?: {
    readonly mode: RelayMode;
    /** The message length in bytes, and the number of peers, from which other writers relay a message. */
    readonly from?: { readonly bytes: number; readonly relays: number };
  };
  /** Interval at which the host cosigns the newest checkpoint again, milliseconds; a minute by default. */
  readonly leaseEveryMs?: number;
  /** Seeds the choice of peers for requests. Safety does not depend on it. */
  readonly seed: number;
  /** 16 bytes, drawn at random for this start of the writer. */
  readonly nonce: Uint8Array;
}

/** Creates a writer's participant of the consensus algorithm, from what the host recovered. */
export function createConsensus(options: WriterOptions, spreading: FrameRelay): Consensus {
  const { network, recovery, author, pacing, verifier, seed } = options;
  const writer = network.writers[author];
  assert(writer !== undefined, "a writer is in the committee");
  assert(options.blockSigner.publicKey === writer.blockKey, "a writer signs blocks with its key");
  assert(options.cosignSigner.publicKey === writer.cosignKey, "a writer cosigns with its key");
  const { records, guard, maySign } = recovery;
  const bind = hasRule("boundSignatures", recovery.state) ? signatureBinding(network) : undefined;
  return network.consensus.participant({
    author,
    sign: (message) => options.blockSigner.sign(bind?.(message) ?? message),
    verifier: bind
      ? { verify: (key, message, signature) => verifier.verify(key, bind(message), signature) }
      : verifier,
    pacing,
    records,
    guard: guard.signedUpTo,
    maySign,
    hasLeft: guard.joined !== undefined,
    seed,
    nonce: options.nonce,
    rules: recovery.state,
    attestsTime: hasRule("attestedTime", recovery.state),
    logsCertificates: hasRule("loggedCertificates", recovery.state),
    checksOf,
    onItsWayMs: (from) => spreading.inTransitMs(from),
  });
}
