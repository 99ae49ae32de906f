import { type Digest, fromHex, limits, type PublicKey } from "../../../../core/base/index.ts";
import {
  digest,
  encode,
  fields,
  list,
  publicKey,
  read,
  text,
} from "../../../../core/codec/index.ts";
import type { Network, NetworkParent } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { decodeLeaf, stateKeys } from "../../../../core/mirror/index.ts";
import { isAliveAfter } from "../../../../core/proof/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import { readMirrorState } from "../stored-state.ts";
import { isSameGroupEpoch, readGroupEpoch } from "./group-epoch.ts";

/**
 * Proof that administrators refounded a network while its committee was still alive, so that two networks share one
 * name. This host takes part in the consensus of neither until its operator chooses one.
 */
export interface ContestedRefounding {
  /** Digest of the body of the administrators' document. */
  readonly document: Digest;
  /** A checkpoint certified by the committee that was declared lost. */
  readonly note: string;
  /** The administrators who signed the document. */
  readonly signers: readonly PublicKey[];
}

/** Most operator decisions that are remembered. The oldest are dropped. */
const decisionsMax = 64;

/** Stores a contest. From its next start on, the host only serves, and takes no part in consensus. */
export function storeContest(
  state: Pick<StateStore, "write">,
  { document, note, signers }: ContestedRefounding,
): void {
  const wire = encode([fromHex(document), note, signers.map(fromHex)]);
  state.write([[stateKeys.contested, wire]]);
}

/** Returns the contest that awaits the operator's decision, if there is one. */
export function readContest(state: Pick<StateStore, "get">): ContestedRefounding | undefined {
  const stored = state.get(stateKeys.contested);
  if (stored === undefined) return undefined;
  const contest = read(
    stored,
    (value, what): ContestedRefounding => {
      const [document, note, signers] = fields(3)(value, what);
      return {
        document: digest(document, `${what}.document`),
        note: text(limits.noteBytesMax)(note, `${what}.note`),
        signers: list(publicKey, limits.administratorsMax)(signers, `${what}.signers`),
      };
    },
    "contest",
  );
  return contest.ok ? contest.value : undefined;
}

function readDecisions(state: Pick<StateStore, "get">): readonly Digest[] {
  const stored = state.get(stateKeys.decided);
  const decided = stored && read(stored, list(digest, decisionsMax), "decisions");
  return decided?.ok ? decided.value : [];
}

/**
 * Records the operator's decision, so that the document does not stop this host again. Returns false if nothing is
 * contested.
 */
export function decideContest(state: Pick<StateStore, "get" | "write">): boolean {
  const contest = readContest(state);
  if (contest === undefined) return false;
  const decided = [...readDecisions(state), contest.document].slice(-decisionsMax);
  state.write([
    [stateKeys.contested, undefined],
    [stateKeys.decided, encode(decided.map(fromHex))],
  ]);
  return true;
}

/** Whether the operator has decided on a document. */
export function isContestDecided(state: Pick<StateStore, "get">, document: Digest): boolean {
  return readDecisions(state).includes(document);
}

/**
 * Whether this host refuses to continue in the epoch `to`. It does not abandon what a quorum certified in favour of a
 * network that was refounded without it, and it joins no network that its operator rejected. `note` is this host's
 * newest checkpoint.
 */
export function isRefoundingRefused(
  to: Network,
  {
    state,
    note,
    verifier,
  }: {
    readonly state: Pick<StateStore, "get">;
    readonly note: string | undefined;
    readonly verifier: Verifier;
  },
): boolean {
  const document = to.parent?.at.refounded?.document;
  if (document === undefined) return false;
  return isContestDecided(state, document) || isAliveAfter(to, note ?? "", verifier);
}

/** Whether this host's own log has a later commit under the checkpoint of a refounding than the one that it names. */
export function hasLaterCommit(state: StateStore, { network, at }: NetworkParent): boolean {
  const stored = readGroupEpoch(state);
  // In an earlier epoch, the end of this host's log may be one that a refounding has abandoned.
  if (stored === undefined || !isSameGroupEpoch(stored, network)) return false;
  const size = Math.min(at.size, readMirrorState(state)?.log.size ?? 0);
  for (let index = size - 1; index >= 0; index--) {
    const leaf = decodeLeaf(state.get(stateKeys.leaf(index)) ?? new Uint8Array(0));
    if (!leaf.ok) return false;
    if (leaf.value.kind === "commit") return leaf.value.index > at.commit.index;
  }
  return false;
}
