import { assert, CodedError, type Digest, fail, limits, ok, type Result } from "../base/index.ts";
import {
  bytes,
  exactBytes,
  fields,
  list,
  natural,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import { type Checkpoint, leafHash, type Verifier, verifyInclusion } from "../crypto/index.ts";
import {
  decodeLeaf,
  decodeStateBody,
  directoriesIn,
  type Entry,
  lookup,
  MissingNodeError,
  type NodeReader,
  nodeBytesMax,
  nodeDigest,
  type StateBody,
  stateDigest,
} from "../mirror/index.ts";
import { verifyCertified } from "./certified.ts";

/** Proves what existed at a path at one height: directory nodes, state, log leaf, and a cosigned checkpoint. */
export interface StateProof {
  /** Checkpoint note (C2SP), with its cosignatures. */
  readonly note: string;
  readonly leafIndex: number;
  readonly leaf: Uint8Array;
  /** Inclusion proof of the leaf. */
  readonly hashes: readonly Uint8Array[];
  /** Canonical state body: height, trees, policy. */
  readonly body: Uint8Array;
  /** Directory nodes from the root of all trees down to the path. */
  readonly nodes: readonly Uint8Array[];
}

/** The value that {@link stateProofShape} reads. */
export function stateProofValue(proof: StateProof): Value {
  return [proof.note, proof.leafIndex, proof.leaf, proof.hashes, proof.body, proof.nodes];
}

/** Longest checkpoint note in a proof, in characters. A cosignature takes at most 256. */
const noteMax = 32_768;
assert(
  limits.committeeWritersMax * 256 < noteMax,
  "the cosignatures of the largest committee fit a proof",
);

/** Reads a proof without verifying it. */
export const stateProofShape: Shape<StateProof> = (value, what) => {
  const [note, leafIndex, leaf, hashes, body, nodes] = fields(6)(value, what);
  return {
    note: text(noteMax)(note, `${what}.note`),
    leafIndex: natural()(leafIndex, `${what}.leafIndex`),
    leaf: bytes(4096)(leaf, `${what}.leaf`),
    hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
    body: bytes(4096)(body, `${what}.body`),
    nodes: list(bytes(nodeBytesMax), 512)(nodes, `${what}.nodes`),
  };
};

/** A state that a certified log contains. */
export interface ProvenState {
  readonly body: StateBody;
  /** Order time, POSIX milliseconds. */
  readonly tsMs: number;
}

/** Checks that the log contains the leaf, and returns the state that it names. Error codes: MALFORMED_*, WRONG_PROOF. */
export function provenState(
  proof: Pick<StateProof, "leaf" | "leafIndex" | "hashes" | "body">,
  { size, root }: Pick<Checkpoint, "size" | "root">,
): Result<ProvenState> {
  const logEntry = { hash: leafHash(proof.leaf), index: proof.leafIndex };
  if (!verifyInclusion(logEntry, { size, root }, proof.hashes))
    return fail("WRONG_PROOF", "the leaf is not in the log that the writers cosigned");
  assert(proof.leafIndex < size, "a proven leaf is in the log");
  const leaf = decodeLeaf(proof.leaf);
  if (!leaf.ok) return leaf;
  const body = decodeStateBody(proof.body);
  if (!body.ok) return body;
  const matchesLeaf =
    leaf.value.kind === "state" &&
    leaf.value.state === stateDigest(body.value) &&
    leaf.value.height === body.value.height;
  if (!matchesLeaf || leaf.value.kind !== "state")
    return fail("WRONG_PROOF", "the state is not the one in the log");
  return ok({ body: body.value, tsMs: leaf.value.tsMs });
}

/** A path to look up. */
interface PathQuery {
  readonly path: readonly string[];
  /** Called only for the nodes along the path. A node that it rejects counts as missing. */
  readonly isReadable?: (node: Uint8Array) => boolean;
}

/**
 * Verifies a proof and returns the entry at this path and height; `undefined` if there was none. Error codes: MALFORMED_*,
 * WRONG_ORIGIN, OTHER_EPOCH, NO_QUORUM, WRONG_PROOF, INCOMPLETE_PROOF.
 */
export function provenEntry(
  proof: StateProof,
  query: PathQuery & { readonly height: number },
  trust: { readonly network: Network; readonly verifier: Verifier },
): Result<Entry | undefined> {
  const certified = verifyCertified(trust, proof.note);
  if (!certified.ok) return certified;
  const state = provenState(proof, certified.value.checkpoint);
  if (!state.ok) return state;
  if (state.value.body.height !== query.height)
    return fail("WRONG_PROOF", `the proof is not of the state at height ${query.height}`);
  return lookupInNodes(proof.nodes, state.value.body.trees, query);
}

/** Looks up a path below the root `trees` in the given directory nodes. Error codes: INCOMPLETE_PROOF, MALFORMED_SHAPE. */
export function lookupInNodes(
  nodes: readonly Uint8Array[],
  trees: Digest | undefined,
  { path, isReadable = () => true }: PathQuery,
): Result<Entry | undefined> {
  const byDigest = new Map(nodes.map((node) => [nodeDigest(node), node]));
  const store = directoriesIn((root) => {
    const node = byDigest.get(root);
    return node !== undefined && isReadable(node) ? node : undefined;
  });
  try {
    return ok(lookup(store, trees, path));
  } catch (error) {
    if (error instanceof CodedError) return fail(error.code, error.message);
    if (!(error instanceof MissingNodeError)) throw error;
    return fail("INCOMPLETE_PROOF", `the proof lacks directory node ${error.root}`);
  }
}

/** Collects the directory nodes from a root down to a path. Throws {@link MissingNodeError} if `read` lacks one. */
export function nodesAlongPath(
  read: NodeReader,
  trees: Digest | undefined,
  path: readonly string[],
): readonly Uint8Array[] {
  const nodes = new Map<Digest, Uint8Array>();
  const recorded: NodeReader = (root) => {
    const node = read(root);
    if (node !== undefined) nodes.set(root, node);
    return node;
  };
  lookup(directoriesIn(recorded), trees, path);
  assert(nodes.size > 0 || trees === undefined || path.length === 0, "the path starts at the root");
  return [...nodes.values()];
}
