import {
  type EvidenceContext,
  encodeEvidence,
  judge,
  kindName,
  type Verdict,
  wrongVerdict,
} from "../../../core/accountability/index.ts";
import { BoundedSet, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { ConvictionRecord, MirrorEvent } from "../../../core/mirror/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/** Offences to remember; the oldest are forgotten. */
const offencesMax = 10_000;

interface OffencesDeps extends Pick<EvidenceContext, "network" | "verifier"> {
  readonly log: Log;
  readonly metrics: Metrics;
}

/** Counts each proven misbehaviour once, and logs it for the operator. */
export class Offences {
  readonly #counted = new BoundedSet<string>(offencesMax, "oldest");
  readonly #deps: OffencesDeps;

  constructor(deps: OffencesDeps) {
    this.#deps = deps;
  }

  /** Records a proven misbehaviour, whether this host detected it, received the proof, or saw it ordered. */
  record(proof: Pick<Verdict, "offence" | "culprit" | "detail"> & { readonly kind: string }): void {
    if (this.#counted.has(proof.offence)) return;
    this.#counted.add(proof.offence);
    const { network, log, metrics } = this.#deps;
    const writer = network.writers.find(({ nodeKey }) => nodeKey === proof.culprit);
    const offender = writer?.name ?? proof.culprit.slice(0, 16);
    // Readers share one label: anybody can create a reader, and metrics must stay bounded.
    metrics.evidence.inc({ kind: proof.kind, offender: writer?.name ?? "reader" });
    log.error(
      { offender, kind: proof.kind, detail: proof.detail },
      "misbehaviour is proven; see: smalti evidence ls",
    );
  }

  /** Before protocol version 5, execution believes a false blame, and no proof is ordered. This names its sender. */
  recordBlame({ message, subject }: Extract<MirrorEvent, { type: "false-part" }>): void {
    const { network, verifier, log, metrics } = this.#deps;
    const wire = encodeEvidence(network, { kind: "false-part", message, about: subject });
    const verdict = wrongVerdict(wire, { network, verifier }) && judge(wire, { network, verifier });
    if (verdict?.ok !== true) return;
    metrics.shareFaults.inc();
    log.error(
      { detail: verdict.value.detail },
      "a false blame has excluded an honest dealer from a threshold key; run: smalti epoch upgrade",
    );
  }

  /** Alerts the operator to a false message about a threshold key or an embargo. */
  recordShareFault(fault: Extract<MirrorEvent, { type: "share-fault" }>): void {
    const { name: offender, kind, secret, evidence } = fault;
    this.#deps.metrics.evidence.inc({ kind, offender });
    this.#deps.metrics.shareFaults.inc();
    this.#deps.log.error(
      { offender, kind, [secret.kind]: secret.name, evidence },
      "a writer sent a false message about its share of a secret; see: smalti evidence ls",
    );
  }
}

/** Counts the stored convictions, so that the metric survives a restart. */
export function countConvictions(
  convictions: Iterable<readonly [PublicKey, ConvictionRecord]>,
  { network, metrics }: { readonly network: Network; readonly metrics: Metrics },
): void {
  for (const [key, { misbehaviourCode, count }] of convictions) {
    const writer = network.writers.find(({ nodeKey }) => nodeKey === key);
    const kind = kindName(network, misbehaviourCode);
    metrics.evidence.inc({ kind, offender: writer?.name ?? "reader" }, count);
  }
}
