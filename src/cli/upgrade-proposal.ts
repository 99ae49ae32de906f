import { CodedError, fromBase64, toBase64 } from "../core/base/index.ts";
import { changeText, type Network, type Upgrade } from "../core/committee/index.ts";
import { readChange, type SignedChange } from "../core/mirror/index.ts";
import { readSaved, replaceFile } from "../io/files/index.ts";

/**
 * The file in which administrators collect the signatures for an upgrade. Other changes wait in the replicated state, but
 * releases before 0.3.0 would miss an upgrade there without noticing.
 */

/** An upgrade with the signatures collected so far. */
export interface UpgradeProposal {
  readonly signed: SignedChange;
  readonly upgrade: Upgrade;
}

/** Writes a proposal. It holds no secret. Only `change` is read back; `description` is for people. */
export async function writeProposal(file: string, { record, wire }: SignedChange): Promise<void> {
  const content = { version: 1, description: changeText(record.change), change: toBase64(wire) };
  await replaceFile(file, `${JSON.stringify(content, undefined, 2)}\n`, 0o644);
}

/** Reads a proposal without verifying its signatures. Throws USAGE, WRONG_GROUP, EXPIRED_CHANGE. */
export async function readProposal(file: string, { group }: Network): Promise<UpgradeProposal> {
  const read = readChange(wireIn(await readSaved(file)), group);
  if (!read.ok && read.error.code === "WRONG_GROUP")
    throw new CodedError("WRONG_GROUP", `${file} is for another network; check --genesis`);
  const upgrade = read.ok ? read.value.record.change : undefined;
  if (!read.ok || upgrade?.kind !== "upgrade")
    throw new CodedError(
      "USAGE",
      `${file} is not a proposed upgrade; to propose one, run: smalti epoch upgrade`,
    );
  if (read.value.record.untilMs <= Date.now())
    throw new CodedError(
      "EXPIRED_CHANGE",
      `the proposal in ${file} has expired; to make a new one, run: smalti epoch upgrade`,
    );
  return { signed: read.value, upgrade };
}

/** The encoded change in the text of a proposal; empty if there is none. */
function wireIn(text: string): Uint8Array {
  try {
    const { change } = JSON.parse(text) as { readonly change?: unknown };
    return (typeof change === "string" ? fromBase64(change) : undefined) ?? new Uint8Array(0);
  } catch {
    return new Uint8Array(0);
  }
}
