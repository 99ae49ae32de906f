import {
  assert,
  fail,
  fromBase64,
  fromUtf8,
  limits,
  ok,
  type Result,
  toBase64,
  utf8,
} from "../base/index.ts";
import { bytes, encode, fields, list, read, type Shape, text } from "../codec/index.ts";
import { type Entry, parseTreePath } from "../mirror/index.ts";
import { type Trust, verifyCertified } from "./certified.ts";
import { extendTrust } from "./epoch-hop.ts";
import { lookupInNodes, provenState, type StateProof } from "./state-proof.ts";

/**
 * Proves what exists at a path at one height: a file with its digest, a link, a directory, or nothing. Written as C2SP
 * `tlog-proof@v1`, whose extra data hold the log leaf, the state and the directory nodes that lead from it to the path.
 */
export interface PathProof extends StateProof {
  /** `TREE/path`; a tree's name alone means its root directory. */
  readonly path: string;
  /** Hops (epoch-change proofs) to the epoch of the checkpoint, for clients that have only the genesis. */
  readonly hops?: readonly Uint8Array[];
}

/** What a proof proved. */
export interface ProvenPath {
  readonly path: string;
  readonly height: number;
  /** Order time of that height, POSIX milliseconds. */
  readonly tsMs: number;
  /** `undefined` if the proof shows that nothing exists there. */
  readonly entry: Entry | undefined;
  readonly logSize: number;
  readonly signers: readonly string[];
  /** Time at which a quorum had confirmed that the checkpoint is the newest, POSIX seconds. */
  readonly leaseS: number;
  /** Whether this is the last state under the checkpoint. */
  readonly isNewest: boolean;
}

const header = "c2sp.org/tlog-proof@v1";
assert(
  limits.noteBytesMax + 1.4 * limits.hopBytesMax < limits.proofBytesMax,
  "a note and a hop in base64 fit a proof",
);

interface Extra {
  readonly path: string;
  readonly leaf: Uint8Array;
  readonly body: Uint8Array;
  readonly nodes: readonly Uint8Array[];
  readonly hops: readonly Uint8Array[];
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsKept);

const extraShape: Shape<Extra> = (value, what) => {
  const [path, leaf, body, nodes, hops = []] = fields(4, 1)(value, what);
  return {
    path: text(limits.treeNameBytesMax + 1 + limits.pathBytesMax)(path, `${what}.path`),
    leaf: bytes(4096)(leaf, `${what}.leaf`),
    body: bytes(4096)(body, `${what}.body`),
    nodes: list(bytes(limits.proofBytesMax), limits.pathDepthMax * 8)(nodes, `${what}.nodes`),
    hops: hopsShape(hops, `${what}.hops`),
  };
};

/** The proof as text. */
export function writePathProof(proof: PathProof): string {
  const { path, leaf, body, nodes, hops = [] } = proof;
  assert(proof.hashes.length <= 64, "decoders accept the proof");
  const extra = encode([path, leaf, body, nodes, ...(hops.length === 0 ? [] : [hops])]);
  const lines = [header, `extra ${toBase64(extra)}`, `index ${proof.leafIndex}`];
  return `${[...lines, ...proof.hashes.map(toBase64)].join("\n")}\n\n${proof.note}`;
}

/** Reads a proof from any source without verifying it. Error code: MALFORMED_PROOF. */
export function readPathProof(proofFile: string): Result<PathProof> {
  if (proofFile.length > limits.proofBytesMax)
    return fail("MALFORMED_PROOF", `a proof must not be longer than ${limits.proofBytesMax} bytes`);
  const gap = proofFile.indexOf("\n\n");
  const [first, extraLine, indexLine, ...hashLines] = proofFile
    .slice(0, Math.max(gap, 0))
    .split("\n");
  if (first !== header) return fail("MALFORMED_PROOF", `the first line is not ${header}`);
  const index = /^index (0|[1-9]\d{0,15})$/.exec(indexLine ?? "")?.[1];
  if (index === undefined) return fail("MALFORMED_PROOF", "the third line is not the leaf's index");
  const hashes = hashLines.map((line) => fromBase64(line));
  const validHashes = hashes.filter((hash) => hash?.length === 32) as Uint8Array[];
  if (validHashes.length !== hashes.length || validHashes.length > 64)
    return fail("MALFORMED_PROOF", "a hash is not 32 bytes of base64");
  const wire = extraLine?.startsWith("extra ") ? fromBase64(extraLine.slice(6)) : undefined;
  if (wire === undefined) return fail("MALFORMED_PROOF", "the second line has no extra data");
  const extra = read(wire, extraShape, "proof");
  if (!extra.ok) return fail("MALFORMED_PROOF", extra.error.detail);
  assert(gap >= header.length, "the note follows the header");
  const note = proofFile.slice(gap + 2);
  return ok({ ...extra.value, leafIndex: Number(index), hashes: validHashes, note });
}

/**
 * Verifies a proof with the genesis alone: cosignatures, log, state and directories. Of a file's content it proves only
 * digest and size. Error codes: MALFORMED_*, WRONG_ORIGIN, OTHER_EPOCH, NO_QUORUM, WRONG_PROOF, INCOMPLETE_PROOF, BAD_PATH.
 */
export function checkPathProof(trust: Trust, proofFile: string): Result<ProvenPath> {
  const proof = readPathProof(proofFile);
  if (!proof.ok) return proof;
  const certified = verifyCertified(extendTrust(trust, proof.value.hops ?? []), proof.value.note);
  if (!certified.ok) return certified;
  const { checkpoint, signers, leaseS } = certified.value;
  const state = provenState(proof.value, checkpoint);
  if (!state.ok) return state;
  const { body, tsMs } = state.value;
  const { path } = proof.value;
  const names = parseTreePath(path);
  if (!names.ok) return names;
  const entry = lookupInNodes(proof.value.nodes, body.trees, { path: names.value });
  if (!entry.ok) return entry;
  const { height } = body;
  const isNewest = proof.value.leafIndex === checkpoint.size - 1;
  const proven = { path, height, tsMs, entry: entry.value };
  return ok({ ...proven, logSize: checkpoint.size, signers, leaseS, isNewest });
}

/** Decodes the bytes of a proof file as strict UTF-8. Error code: MALFORMED_PROOF. */
export function proofText(bytes: Uint8Array): Result<string> {
  const proofFile = fromUtf8(bytes);
  return proofFile === undefined || utf8(proofFile).length > limits.proofBytesMax
    ? fail("MALFORMED_PROOF", "the file is not a proof")
    : ok(proofFile);
}
