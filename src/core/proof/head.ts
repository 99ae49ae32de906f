import {
  type Digest,
  fail,
  fromBase64,
  isDigest,
  limits,
  ok,
  PublicKey,
  type Result,
} from "../base/index.ts";
import { type CertifiedCheckpoint, leafHash, verifyInclusion } from "../crypto/index.ts";
import {
  buildersDigest,
  decodeLeaf,
  decodeStateBody,
  type LogLeaf,
  readChange,
  readPolicy,
  readTakedown,
  readUpdate,
  type StateBody,
  stateDigest,
} from "../mirror/index.ts";
import { type Trust, verifyCertified } from "./certified.ts";
import { extendTrust } from "./epoch-hop.ts";

// Verification for clients, without network access. What a server sends is untrusted until it has passed here.

/** A state certified by a quorum. */
export interface VerifiedHead {
  readonly height: number;
  /** Root directory of all trees. */
  readonly trees: Digest | undefined;
  /** Digest of the policy: who may write which trees. */
  readonly policy: Digest;
  readonly state: Digest;
  /** Order time, POSIX milliseconds. */
  readonly tsMs: number;
  /** Position of the state in the log. */
  readonly leafIndex?: number;
  readonly logSize: number;
  /** Root of the log, 32 bytes. */
  readonly logRoot: Uint8Array;
  /** Last time at which a quorum vouched that this is the newest state, POSIX seconds. */
  readonly leaseS: number;
  readonly signers: readonly string[];
  /** The checkpoint, as a signed note. */
  readonly note: string;
}

/** JSON from an untrusted source. */
type Json = Readonly<Record<string, unknown>>;

function base64Field(json: Json, field: string): Uint8Array | undefined {
  const value = json[field];
  return typeof value === "string" ? fromBase64(value) : undefined;
}

/** Extends trust along the hops that a proof carries, as far as they verify. */
function withCarriedHops(trust: Trust, { epochs }: Json): Trust {
  if (!Array.isArray(epochs) || epochs.length > limits.hopsKept) return trust;
  const decodeHop = (hop: unknown) => (typeof hop === "string" ? fromBase64(hop) : undefined);
  return extendTrust(
    trust,
    epochs.map((hop) => decodeHop(hop) ?? new Uint8Array(0)),
  );
}

/** Verifies the inclusion proof of a leaf. Error codes: MALFORMED_PROOF, WRONG_PROOF, and those of the note. */
function verifyLeaf(
  trust: Trust,
  json: Json,
): Result<{ readonly leaf: LogLeaf; readonly certified: CertifiedCheckpoint }> {
  const leafBytes = base64Field(json, "leaf");
  const { leafIndex, proof } = json;
  if (
    leafBytes === undefined ||
    typeof leafIndex !== "number" ||
    !Array.isArray(proof) ||
    proof.length > 64
  ) {
    return fail("MALFORMED_PROOF", "leaf, leafIndex or proof is missing");
  }
  const hashes = proof.map((item) => (typeof item === "string" ? fromBase64(item) : undefined));
  const path = hashes.filter((hash) => hash?.length === 32) as Uint8Array[];
  if (path.length !== proof.length)
    return fail("MALFORMED_PROOF", "a proof hash is not 32 bytes of base64");
  const note = json["checkpoint"];
  if (typeof note !== "string") return fail("MALFORMED_PROOF", "the proof has no checkpoint");
  const certified = verifyCertified(trust, note);
  if (!certified.ok) return certified;
  const { size, root } = certified.value.checkpoint;
  if (!verifyInclusion({ hash: leafHash(leafBytes), index: leafIndex }, { size, root }, path)) {
    return fail("WRONG_PROOF", "the leaf is not in the log that the writers cosigned");
  }
  const leaf = decodeLeaf(leafBytes);
  return leaf.ok ? ok({ leaf: leaf.value, certified: certified.value }) : leaf;
}

/**
 * Verifies a server's response for the newest state, or for the state at `height`. The newest state must be the last
 * leaf under its checkpoint: every certified log ends with the leaf of its state.
 */
export function verifyHead(trust: Trust, json: unknown, height?: number): Result<VerifiedHead> {
  if (typeof json !== "object" || json === null)
    return fail("MALFORMED_PROOF", "the proof is not an object");
  const proven = verifyLeaf(trust, json as Json);
  if (!proven.ok) return proven;
  const { leaf, certified } = proven.value;
  const bodyBytes = base64Field(json as Json, "body");
  const body: Result<StateBody> =
    bodyBytes === undefined
      ? fail("MALFORMED_PROOF", "the state is missing")
      : decodeStateBody(bodyBytes);
  if (!body.ok) return body;
  if (
    leaf.kind !== "state" ||
    leaf.state !== stateDigest(body.value) ||
    leaf.height !== body.value.height
  ) {
    return fail("WRONG_PROOF", "the state is not the one in the log");
  }
  if (height === undefined && (json as Json)["leafIndex"] !== certified.checkpoint.size - 1)
    return fail("NOT_NEWEST", `height ${leaf.height} is not the newest under its checkpoint`);
  if (height !== undefined && leaf.height !== height)
    return fail("WRONG_PROOF", `the proof is of height ${leaf.height}, not ${height}`);
  return ok({
    height: leaf.height,
    trees: body.value.trees,
    policy: body.value.policy,
    state: leaf.state,
    tsMs: leaf.tsMs,
    leafIndex: Number((json as Json)["leafIndex"]),
    logSize: certified.checkpoint.size,
    logRoot: certified.checkpoint.root,
    leaseS: certified.leaseS,
    signers: certified.signers,
    note: certified.note,
  });
}

/** What a receipt proves. */
export interface VerifiedReceipt {
  readonly id: Digest;
  readonly outcome: string;
  readonly height: number;
  readonly tree: string;
  readonly publisher: string;
  /** The keys that signed an update which needed several. A server can omit the list, but cannot change it. */
  readonly builders?: readonly string[];
  readonly conflicts: readonly string[];
  /** Kind and address of the source where a quorum of writers saw the content; "" if it was not checked. */
  readonly source: string;
  readonly state: VerifiedHead | undefined;
  readonly signers: readonly string[];
}

/** Verifies a receipt offline: record, leaf, log, cosignatures, and the resulting state. */
export function verifyReceipt(initialTrust: Trust, json: unknown): Result<VerifiedReceipt> {
  if (typeof json !== "object" || json === null)
    return fail("MALFORMED_PROOF", "the receipt is not an object");
  const receipt = json as Json;
  const trust = withCarriedHops(initialTrust, receipt);
  const wire = base64Field(receipt, "record");
  if (wire === undefined) return fail("MALFORMED_PROOF", "the record is missing");
  const proven = verifyLeaf(trust, receipt);
  if (!proven.ok) return proven;
  const { leaf, certified } = proven.value;
  if (leaf.kind === "policy" || leaf.kind === "change")
    return verifyDecisionReceipt(trust, { receipt, wire, leaf, certified });
  const update = readUpdate(wire, undefined, trust.verifier);
  if (!update.ok) return update;
  const { id, record } = update.value;
  if (leaf.kind !== "update" || leaf.id !== id || leaf.changes !== record.changes.digest) {
    return fail("WRONG_PROOF", "the leaf is not of this record");
  }
  const state = verifyResultingState(trust, receipt, leaf.height);
  if (!state.ok) return state;
  const builders = verifyBuilders(trust, receipt, id);
  if (!builders.ok) return builders;
  const { outcome, height, tree, publisher, conflicts, source } = leaf;
  return ok({
    ...builders.value,
    id,
    outcome,
    height,
    tree,
    publisher,
    conflicts,
    source,
    state: state.value,
    signers: certified.signers,
  });
}

function verifyResultingState(
  trust: Trust,
  receipt: Json,
  height: number,
): Result<VerifiedHead | undefined> {
  return height > 0 ? verifyHead(trust, receipt["state"], height) : ok(undefined);
}

/** Verifies the builders that a receipt names, by the log leaf before that of the update. */
function verifyBuilders(
  trust: Trust,
  receipt: Json,
  id: Digest,
): Result<Pick<VerifiedReceipt, "builders">> {
  if (receipt["builders"] === undefined) return ok({});
  const { keys, leaf, proof } = (receipt["builders"] ?? {}) as Json;
  if (!Array.isArray(keys) || keys.length > limits.approversMax || !keys.every(isDigest))
    return fail("MALFORMED_PROOF", "the builders are not a list of keys");
  const leafIndex = Number(receipt["leafIndex"]) - 1;
  const proven = verifyLeaf(trust, { checkpoint: receipt["checkpoint"], leafIndex, leaf, proof });
  if (!proven.ok) return proven;
  const logged = proven.value.leaf;
  const builders = keys.map((key) => PublicKey(key));
  return logged.kind === "change" && logged.id === buildersDigest(id, builders)
    ? ok({ builders })
    : fail("WRONG_PROOF", "the builders are not those in the log");
}

/** Verifies the receipt of an administrators' decision. */
function verifyDecisionReceipt(
  trust: Trust,
  {
    receipt,
    wire,
    leaf,
    certified,
  }: {
    readonly receipt: Json;
    readonly wire: Uint8Array;
    readonly leaf: Extract<LogLeaf, { kind: "policy" | "change" }>;
    readonly certified: CertifiedCheckpoint;
  },
): Result<VerifiedReceipt> {
  const { group } = trust.network;
  const isPolicy = leaf.kind === "policy";
  const change = isPolicy ? readPolicy(wire, group, trust.verifier) : readDecision(wire, trust);
  if (!change.ok) return change;
  if (leaf.id !== change.value.id) return fail("WRONG_PROOF", "the leaf is not of this record");
  const state = verifyResultingState(trust, receipt, leaf.height);
  if (!state.ok) return state;
  const { outcome, height } = leaf;
  const { record } = change.value;
  const reasons = receipt["conflicts"];
  return ok({
    id: leaf.id,
    outcome,
    height,
    tree: "",
    publisher: "publisher" in record ? record.publisher : "",
    // The reason for a refusal comes from the server and is not verified.
    conflicts:
      isPolicy || !Array.isArray(reasons)
        ? []
        : reasons.filter((reason) => typeof reason === "string"),
    source: "",
    state: state.value,
    signers: certified.signers,
  });
}

/** Reads the record of a `change` leaf: an administrators' change, or a takedown notice. */
function readDecision(
  wire: Uint8Array,
  { network, verifier }: Trust,
): ReturnType<typeof readChange | typeof readTakedown> {
  const takedown = readTakedown(wire, network.group, verifier);
  return takedown.ok ? takedown : readChange(wire, network.group);
}
