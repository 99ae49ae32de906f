import { CodedError, codeOf, fromBase64, limits, toBase64 } from "../../core/base/index.ts";
import { changeText, supportersOf, type Upgrade } from "../../core/committee/index.ts";
import { readChange, type SignedChange } from "../../core/mirror/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { readUserText, replaceFile } from "../../io/files/index.ts";

/**
 * The file in which administrators collect the signatures for an upgrade. Other changes wait in the replicated state, but
 * releases before 0.3.0 would miss an upgrade there without noticing.
 */

/** An upgrade with the signatures collected so far. */
export interface UpgradeProposal {
  readonly signed: SignedChange;
  readonly upgrade: Upgrade;
}

/**
 * Writes a proposal. It contains no secret. Only `change` is read back; `description` is informational. Throws USAGE.
 */
export async function writeProposal(file: string, { record, wire }: SignedChange): Promise<void> {
  const content = { version: 1, description: changeText(record.change), change: toBase64(wire) };
  await replaceFile(file, `${JSON.stringify(content, undefined, 2)}\n`, { mode: 0o644 }).catch(
    fileError(`cannot write ${file}`, "run the command in a directory that you can write to"),
  );
}

/** Reads a proposal without verifying the signers. Throws USAGE, WRONG_GROUP, EXPIRED_CHANGE, NOT_SUPPORTED. */
export async function readProposal(
  file: string,
  { network, verifier }: Trust,
): Promise<UpgradeProposal> {
  const { group, configuration, quorum } = network;
  const text = await readUserText(file).catch(
    fileError(`cannot read ${file}`, "--proposal takes the file that smalti epoch upgrade wrote"),
  );
  const parsed = readChange(extractWire(text), group);
  if (!parsed.ok && parsed.error.code === "WRONG_GROUP")
    throw new CodedError("WRONG_GROUP", `${file} is for another network; check --genesis`);
  const upgrade = parsed.ok ? parsed.value.record.change : undefined;
  if (!parsed.ok || upgrade?.kind !== "upgrade")
    throw new CodedError(
      "USAGE",
      `${file} is not a proposed upgrade; to propose one, run: smalti epoch upgrade`,
    );
  const { untilMs } = parsed.value.record;
  const advice = "to make a new one, run: smalti epoch upgrade";
  // Signatures for a distant deadline could be kept, and used when the signers no longer want the upgrade.
  if (untilMs <= Date.now() || untilMs > Date.now() + limits.proposalMs)
    throw new CodedError(
      "EXPIRED_CHANGE",
      `the deadline of the proposal in ${file} has passed, or is too far ahead; ${advice}`,
    );
  if (supportersOf(upgrade, { group, configuration, verifier }).length < quorum)
    throw new CodedError(
      "NOT_SUPPORTED",
      `the proposal in ${file} lacks the announcements of a quorum of the current writers; ${advice}`,
    );
  return { signed: parsed.value, upgrade };
}

/** The encoded change in the text of a proposal; empty if there is none. */
function extractWire(text: string): Uint8Array {
  try {
    const { change } = JSON.parse(text) as { readonly change?: unknown };
    return (typeof change === "string" ? fromBase64(change) : undefined) ?? new Uint8Array(0);
  } catch {
    return new Uint8Array(0);
  }
}

/** Returns a handler that names the cause of a failed file operation, and the next step. */
function fileError(what: string, advice: string): (error: unknown) => never {
  return (error) => {
    if (error instanceof CodedError) throw error;
    throw new CodedError("USAGE", `${what} (${codeOf(error) || "unknown error"}); ${advice}`);
  };
}
