/**
 * What the total order demands of the proof that comes with a wrong receipt. Anybody can sign such a receipt with a new
 * key, so the proof must have no room for other content.
 */

import { equalBytes } from "../base/index.ts";
import { lineageOf, type Network } from "../committee/index.ts";
import { type Checkpoint, readNote } from "../crypto/index.ts";
import { decodeStateBody, nodeDigest } from "../mirror/index.ts";
import { lookupInNodes, type StateProof } from "../proof/index.ts";
import type { Evidence } from "./evidence.ts";
import { receiptFilePath } from "./receipt.ts";

/** Why the proof in this evidence must not be ordered, if so. It verifies no signature. */
export function receiptProofFault(evidence: Evidence, network: Network): string | undefined {
  if (evidence.kind !== "wrong-answer") return undefined;
  const { receipt, proof } = evidence;
  const parsed = readNote(proof.note);
  if (!parsed.ok) return parsed.error.detail;
  const { checkpoint, lines } = parsed.value;
  if (!isAnchored(checkpoint, network))
    return "the proof of the state must be by the current writers; collect the evidence again";
  return hasSurplusLines(proof, lines, network) || hasSurplusNodes(proof, receipt.claim.path)
    ? "the evidence contains more than its proof needs; collect it again from another server"
    : undefined;
}

/** Whether a checkpoint is of the current epoch, or one with which an epoch ended. Former writers can cosign any other. */
function isAnchored({ origin, epoch = 0, size, root }: Checkpoint, network: Network): boolean {
  if (origin === network.origin && epoch === network.epoch) return true;
  return lineageOf(network).some(
    ({ parent }) => parent?.at.size === size && equalBytes(parent.at.root, root),
  );
}

/** Whether the note has lines other than one cosignature for each of some writers of one committee. */
function hasSurplusLines(
  { note }: StateProof,
  lines: readonly { readonly name: string }[],
  network: Network,
): boolean {
  const names = new Set(lines.map(({ name }) => name));
  const lineCount = note.slice(note.indexOf("\n\n") + 2, -1).split("\n").length;
  return !lineageOf(network).some(
    ({ cosigners }) => cosigners.filter(({ name }) => names.has(name)).length === lineCount,
  );
}

function hasSurplusNodes({ body, nodes }: StateProof, requested: string): boolean {
  const state = decodeStateBody(body);
  const path = receiptFilePath(requested);
  if (!state.ok || path === undefined) return false;
  const used = new Set<string>();
  const isReadable = (node: Uint8Array): boolean => Boolean(used.add(nodeDigest(node)));
  const entry = lookupInNodes(nodes, state.value.trees, { path, isReadable });
  return entry.ok && used.size < nodes.length;
}
