import { randomBytes } from "node:crypto";
import { CodedError, fromBase64, limits } from "../../../core/base/index.ts";
import type { ChangeRecord, CommitteeChange } from "../../../core/committee/index.ts";
import { taggedDigest } from "../../../core/crypto/index.ts";
import { type SignedChange, signProposed } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { EpochReport } from "../../shared/api/index.ts";
import { requestStatus } from "../publish/index.ts";
import { MirrorClient, requestQuorum } from "../verify/index.ts";
import { fetchEpochReports, fetchSelectable } from "./epoch-reports.ts";
import type { Sources } from "./sources.ts";

type Proposal = EpochReport["proposals"][number];

/** The time that hosts compare a deadline with. It stands still in an idle network, and a wrong clock may have moved it ahead. */
async function orderTimeMs({ trust, servers }: Sources): Promise<number> {
  const client = new MirrorClient({ trust, servers, marks: "none", maxAgeS: Infinity });
  // A network in which nothing has happened has no certified state.
  const head = await client.newestHead().catch(() => undefined);
  return Math.max(Date.now(), trust.network.startMs, head?.tsMs ?? 0);
}

/** The record of a new change. */
export async function newRecord(change: CommitteeChange, sources: Sources): Promise<ChangeRecord> {
  const { network } = sources.trust;
  const untilMs = (await orderTimeMs(sources)) + limits.proposalMs / 2;
  return { group: network.group, nonce: randomBytes(16).toString("hex"), untilMs, change };
}

/** Returns the proposed changes that an id prefix may select. */
export function fetchProposals(prefix: string, sources: Sources): Promise<readonly Proposal[]> {
  // A server may list a proposal with another record than its own.
  const provenIn = ({ proposals }: EpochReport): EpochReport["proposals"] =>
    proposals.filter(
      ({ id, record }) => taggedDigest("change", fromBase64(record) ?? new Uint8Array(0)) === id,
    );
  return fetchSelectable(prefix, provenIn, sources);
}

/** Signs a change that another administrator proposed. Throws KNOWN_SIGNATURE if that adds nothing. */
export async function signProposal(
  chosen: Proposal,
  keys: readonly LoadedKey[],
  sources: Sources,
): Promise<SignedChange> {
  const own = keys.map(({ publicKey }) => publicKey);
  const isSigned = ({ proposals }: EpochReport): boolean =>
    proposals.some(
      ({ id, signers }) => id === chosen.id && own.every((key) => signers.includes(key)),
    );
  if ((await fetchEpochReports(sources)).every(isSigned))
    throw new CodedError(
      "KNOWN_SIGNATURE",
      `this key has already signed the change; it still needs ${chosen.missing} other administrator${chosen.missing === 1 ? "" : "s"}`,
    );
  const body = fromBase64(chosen.record) ?? new Uint8Array(0);
  const signing = { group: sources.trust.network.group, signers: keys.map(({ signer }) => signer) };
  const signed = signProposed(body, signing);
  if (!signed.ok) throw new CodedError(signed.error.code, signed.error.detail);
  return signed.value;
}

/** Throws CONFLICT if a change is decided already: its receipt stays valid after a withdrawal, and would pass for the outcome. */
export async function refuseDecided(
  { id }: SignedChange,
  { trust, servers }: Sources,
): Promise<void> {
  const statuses = await requestQuorum(servers, (server, signal) =>
    requestStatus(trust, server, { id, timeoutMs: 5000, signal }),
  );
  if (statuses.some(({ settled }) => settled?.verified.outcome === "published"))
    throw new CodedError(
      "CONFLICT",
      "this change was decided earlier, and may have been withdrawn since; if it is needed, propose it again; see: smalti member plan",
    );
}
