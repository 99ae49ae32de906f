/** Anybody can sign a wrong receipt with a new key, so its evidence must have no room for other content. */

import { lineageOf, type Network } from "../committee/index.ts";
import { readNote } from "../crypto/index.ts";
import { decodeStateBody, nodeDigest } from "../mirror/index.ts";
import { lookupInNodes, type StateProof } from "../proof/index.ts";
import type { Evidence } from "./evidence.ts";
import { receiptFilePath } from "./receipt.ts";

/** Whether evidence contains bytes that its proof does not need. It verifies no signature. */
export function isPadded(evidence: Evidence, network: Network): boolean {
  if (evidence.kind !== "wrong-answer") return false;
  const { receipt, proof } = evidence;
  return hasSurplusLines(proof, network) || hasSurplusNodes(proof, receipt.claim.path);
}

/** Whether the note has lines other than one cosignature for each of some writers of one committee. */
function hasSurplusLines({ note }: StateProof, network: Network): boolean {
  const parsed = readNote(note);
  if (!parsed.ok) return false;
  const names = new Set(parsed.value.lines.map(({ name }) => name));
  const lineCount = note.slice(note.indexOf("\n\n") + 2, -1).split("\n").length;
  return !lineageOf(network).some(
    ({ cosigners }) => cosigners.filter(({ name }) => names.has(name)).length === lineCount,
  );
}

function hasSurplusNodes({ body, nodes }: StateProof, requested: string): boolean {
  const [state, path] = [decodeStateBody(body), receiptFilePath(requested)];
  if (!state.ok || path === undefined) return false;
  const used = new Set<string>();
  const isReadable = (node: Uint8Array): boolean => Boolean(used.add(nodeDigest(node)));
  const entry = lookupInNodes(nodes, state.value.trees, { path, isReadable });
  return entry.ok && used.size < nodes.length;
}
