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
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { stateKeys } from "../../../../core/mirror/index.ts";
import { isAliveAfter } from "../../../../core/proof/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";

/**
 * Proof that administrators refounded a network while its committee lived. Two networks have one name then. This host
 * orders in neither of them until its operator chooses one.
 */
export interface Contest {
  /** Digest of the body of the administrators' document. */
  readonly document: Digest;
  /** A checkpoint certified by the committee that was declared lost. */
  readonly note: string;
  /** The administrators who signed the document. */
  readonly signers: readonly PublicKey[];
}

/** Decisions that are remembered. The oldest make room. */
const decisionsMax = 64;

/** Stores a contest. From its next start on, the host orders nothing and only serves. */
export function keepContest(
  state: Pick<StateStore, "write">,
  { document, note, signers }: Contest,
): void {
  const wire = encode([fromHex(document), note, signers.map(fromHex)]);
  state.write([[stateKeys.contested, wire]]);
}

/** Returns the contest on which the operator has not decided yet, if there is one. */
export function contestIn(state: Pick<StateStore, "get">): Contest | undefined {
  const stored = state.get(stateKeys.contested);
  if (stored === undefined) return undefined;
  const contest = read(
    stored,
    (value, what): Contest => {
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

function decisionsIn(state: Pick<StateStore, "get">): readonly Digest[] {
  const stored = state.get(stateKeys.decided);
  const decided = stored && read(stored, list(digest, decisionsMax), "decisions");
  return decided?.ok ? decided.value : [];
}

/**
 * Records the operator's decision: the document does not stop this host again. Returns false if nothing is contested.
 */
export function decideContest(state: Pick<StateStore, "get" | "write">): boolean {
  const contest = contestIn(state);
  if (contest === undefined) return false;
  const decided = [...decisionsIn(state), contest.document].slice(-decisionsMax);
  state.write([
    [stateKeys.contested, undefined],
    [stateKeys.decided, encode(decided.map(fromHex))],
  ]);
  return true;
}

/** Whether the operator has decided on a document. */
export function isDecided(state: Pick<StateStore, "get">, document: Digest): boolean {
  return decisionsIn(state).includes(document);
}

/**
 * Whether this host refuses to go on in the epoch `to`. It does not give up what a quorum certified for a network that
 * was refounded without it, and joins no network that its operator refused. `note` is the newest checkpoint of this
 * host.
 */
export function isRefused(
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
  return isDecided(state, document) || isAliveAfter(to, note ?? "", verifier);
}
