import { join } from "node:path";
import { encodeEvidence } from "../../../core/accountability/index.ts";
import { CodedError, type Digest, toHex } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  type Certified,
  configOf,
  conflictsAmong,
  decisionIn,
  isCertificateSigned,
  type RawRecord,
  type Vote,
  votesIn,
} from "../../../core/pbft/index.ts";
import { votingConfigOf } from "../../../core/pipelined-pbft/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { readRecordLog } from "../../../io/storage/index.ts";

/** Two batches that follow the same one, and the proofs against writers that signed for both. */
export interface ForkReport {
  /** The committee that has decided both. */
  readonly network: Network;
  /** Their index in the order. */
  readonly batch: number;
  /** Encoded evidence, one for each writer. With at most f, the logs of further writers are needed. */
  readonly proofs: readonly Uint8Array[];
}

async function* recordsOf(dataDirectories: readonly string[]): AsyncGenerator<RawRecord> {
  for (const directory of dataDirectories) yield* readRecordLog(join(directory, "log"));
}

/** Returns the decisions whose predecessor has several successors in the logs, unverified, in the order of their index. */
async function rivalBatches(dataDirectories: readonly string[]): Promise<readonly Certified[]> {
  /** Batch → its successor, or null if it has several. Bound: one entry per batch in the logs. */
  const successors = new Map<Digest, Digest | null>();
  for await (const { header } of decisionsOf(dataDirectories)) {
    const known = successors.get(header.prev);
    successors.set(
      header.prev,
      known === undefined || known === header.digest ? header.digest : null,
    );
  }
  const rivals: Certified[] = [];
  for await (const decided of decisionsOf(dataDirectories))
    if (successors.get(decided.header.prev) === null) rivals.push(decided);
  return rivals.sort((a, b) => a.header.index - b.header.index);
}

async function* decisionsOf(dataDirectories: readonly string[]): AsyncGenerator<Certified> {
  for await (const record of recordsOf(dataDirectories)) {
    const decided = decisionIn(record);
    if (decided !== undefined) yield decided;
  }
}

/** The different votes at one height, of all epochs. */
async function votesAt(
  height: number,
  dataDirectories: readonly string[],
): Promise<readonly Vote[]> {
  const votes = new Map<string, Vote>();
  for await (const record of recordsOf(dataDirectories))
    for (const vote of votesIn(record))
      if (vote.height === height)
        votes.set(JSON.stringify({ ...vote, signature: toHex(vote.signature) }), vote);
  return [...votes.values()];
}

/**
 * Finds where the write-ahead logs in some data directories disagree, and collects the proofs that they contain. It only
 * reads, so the hosts may be running. Throws NO_FORK, STORAGE_*.
 */
export async function auditFork(
  dataDirectories: readonly string[],
  { network: newest, verifier }: Trust,
): Promise<ForkReport> {
  const committees = lineageOf(newest)
    .filter(({ configuration }) => configuration.consensus.algorithm === "pbft")
    .map((network) => ({ network, verifier, config: configOf(votingConfigOf(network)) }));
  const rivals = await rivalBatches(dataDirectories);
  for (const committee of committees) {
    // A faulty writer's log may be among them.
    const proven = rivals.flatMap(({ header, certificate }) =>
      isCertificateSigned(certificate, committee) ? header : [],
    );
    const header = proven.find((one) =>
      proven.some(({ prev, digest }) => prev === one.prev && digest !== one.digest),
    );
    if (header === undefined) continue;
    const { network } = committee;
    const conflicts = conflictsAmong(await votesAt(header.index, dataDirectories), committee);
    const proofs = [...conflicts.values()].map((proof) =>
      encodeEvidence(network, { kind: "consensus", proof }),
    );
    return { network, batch: header.index, proofs };
  }
  throw new CodedError(
    "NO_FORK",
    `these logs agree on every batch that pbft has decided from protocol version 6 on, up to epoch ${newest.epoch}; pass the hosts that disagree, and for a later epoch name a running host with --from`,
  );
}
