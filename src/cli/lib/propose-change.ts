import {
  awaitNextEpoch,
  beginsEpoch,
  fetchProposals,
  newRecord,
  refuseDecided,
  signProposal,
  submitChange,
} from "../../app/client/administration/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import type { Digest } from "../../core/base/index.ts";
import { type CommitteeChange, changeText } from "../../core/committee/index.ts";
import { type SignedChange, signChange } from "../../core/mirror/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { findByIdPrefix } from "./by-id.ts";
import type { CommonOptions } from "./context.ts";
import { loadNewestTrust, loadSources, sourcesOf } from "./newest-trust.ts";
import { printJson, printLine, printStderr } from "./output.ts";
import { plannedUpgradeText } from "./protocol-text.ts";
import { loadAdministratorKeys, type SignerOptions } from "./signers.ts";

/** Signs a change, submits it to consensus, and prints the outcome. */
export async function proposeChange(
  change: CommitteeChange,
  options: SignerOptions,
): Promise<void> {
  await proposeAndCheck(change, options);
}

/** Like {@link proposeChange}, but returns the id of the change if it has all the signatures that it needs. */
export async function proposeAndCheck(
  change: CommitteeChange,
  options: SignerOptions,
): Promise<Digest | undefined> {
  return proposeWithKeys(change, await loadAdministratorKeys(options), options);
}

/** {@link proposeAndCheck} with keys that are already loaded. */
export async function proposeWithKeys(
  change: CommitteeChange,
  keys: readonly LoadedKey[],
  options: CommonOptions,
): Promise<Digest | undefined> {
  const trust = await loadNewestTrust(options);
  const signers = keys.map(({ signer }) => signer);
  const signed = signChange(await newRecord(change, sourcesOf(options, trust)), signers);
  return (await submitAndPrint(signed, { trust, options })) ? signed.id : undefined;
}

interface Submission {
  readonly trust: EpochTrust;
  readonly options: SignerOptions;
}

/** Delay before a command prints what it is waiting for, milliseconds. */
const progressDelayMs = 5000;

/** Adds signatures to a change that another administrator proposed. */
export async function signProposedChange(text: string, options: SignerOptions): Promise<void> {
  const sources = await loadSources(options);
  const keys = await loadAdministratorKeys(options);
  const chosen = findByIdPrefix(await fetchProposals(text, sources), text, {
    idOf: ({ id }) => id,
    what: "proposed change",
    next: "pass all 16 digits; list them with: smalti member plan",
  });
  const signed = await signProposal(chosen, keys, sources);
  // Show what the key really signs: the server's description may differ.
  printStderr(`signing: ${changeText(signed.record.change)}`);
  await submitSigned(signed, { trust: sources.trust, options });
}

/** Submits more signatures for an existing change. Throws CONFLICT if it is decided already. */
export async function submitSigned(
  signed: SignedChange,
  { trust, options }: Submission,
): Promise<boolean> {
  await refuseDecided(signed, sourcesOf(options, trust));
  return submitAndPrint(signed, { trust, options });
}

/** Submits a signed change, and prints the outcome. Returns whether it needs no more signatures. */
async function submitAndPrint(
  signed: SignedChange,
  { trust, options }: Submission,
): Promise<boolean> {
  const { id, record } = signed;
  const { epoch } = trust.network;
  const progressTimer = setTimeout(
    () => printStderr("waiting for a quorum of writers to commit the change; see: smalti status"),
    progressDelayMs,
  );
  try {
    const outcome = await submitChange(signed, sourcesOf(options, trust));
    const isDecided = outcome.state === "decided";
    if (options.output !== "json" && !(options.isQuiet === true && isDecided))
      printLine(`${id.slice(0, 16)}  ${outcome.text}`);
    if (isDecided) await followUp(record.change, { trust, options }, epoch);
    if (options.output === "json" && options.isSilent !== true) printJson({ id, ...outcome });
    return isDecided;
  } finally {
    clearTimeout(progressTimer);
  }
}

/** Waits for the next epoch, whose writers later commands expect, or prints when an upgrade takes effect. */
async function followUp(
  change: CommitteeChange,
  { trust, options }: Submission,
  epoch: number,
): Promise<void> {
  if (beginsEpoch(change, trust.network)) {
    const next = await awaitNextEpoch(epoch, () => loadNewestTrust(options));
    printStderr(
      next === undefined
        ? `epoch ${epoch} is still ending; see: smalti epoch show`
        : `epoch ${next} has begun`,
    );
  } else if (change.kind === "upgrade" && options.isQuiet !== true)
    printStderr(plannedUpgradeText(change.version));
}
