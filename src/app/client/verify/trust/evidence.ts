import {
  encodeEvidence,
  isAboutShare,
  judge,
  receiptFilePath,
  restsOnFormerWriters,
  type ServedReceipt,
} from "../../../../core/accountability/index.ts";
import {
  CodedError,
  type Digest,
  fromBase64,
  isDigest,
  isPublicKey,
  limits,
  type PublicKey,
} from "../../../../core/base/index.ts";
import {
  decodeStateBody,
  directoriesIn,
  type Entry,
  lookup,
  MissingNodeError,
  nodeDigest,
} from "../../../../core/mirror/index.ts";
import {
  provenEntry,
  type StateProof,
  type Trust,
  verifyHead,
} from "../../../../core/proof/index.ts";
import { call, evidenceEndpoint, getBulk, headEndpoint } from "../../../shared/api/index.ts";
import { requestAny } from "../read/any-server.ts";
import { verifyAcrossEpochs } from "./epoch-trust.ts";

/** Fetches from one server the proof of the state at a height, and the directory nodes along a path. */
async function fetchStateProof(
  server: string,
  trust: Trust,
  target: { readonly height: number; readonly path: readonly string[] },
  signal: AbortSignal,
): Promise<StateProof | undefined> {
  const json = await call(server, headEndpoint, { height: target.height }, { signal });
  const head = await verifyAcrossEpochs(
    trust,
    server,
    () => verifyHead(trust, json, target.height),
    signal,
  );
  if (!head.ok) return undefined;
  const decode = (text: unknown): Uint8Array => fromBase64(String(text)) ?? new Uint8Array(0);
  const proof: StateProof = {
    note: head.value.note,
    leafIndex: Number(json["leafIndex"]),
    leaf: decode(json["leaf"]),
    hashes: (json["proof"] as unknown[]).map(decode),
    body: decode(json["body"]),
    nodes: [],
  };
  const body = decodeStateBody(proof.body);
  if (!body.ok) return undefined;
  return { ...proof, nodes: await fetchPathNodes(server, body.value.trees, target.path, signal) };
}

/** Fetches the directory nodes from the root to a path. Throws {@link MissingNodeError} if the server lacks one. */
async function fetchPathNodes(
  server: string,
  trees: Digest | undefined,
  path: readonly string[],
  signal: AbortSignal,
): Promise<readonly Uint8Array[]> {
  const nodes = new Map<Digest, Uint8Array>();
  const store = directoriesIn((root) => nodes.get(root));
  for (;;) {
    const missing = missingNode(() => lookup(store, trees, path));
    if (missing === undefined) return [...nodes.values()];
    if (nodes.has(missing.root)) throw missing;
    for await (const { bytes } of getBulk(server, "nodes", new Set([missing.root]), { signal }))
      if (nodeDigest(bytes) === missing.root) nodes.set(missing.root, Buffer.from(bytes));
    if (!nodes.has(missing.root)) throw missing;
  }
}

function missingNode(work: () => void): MissingNodeError | undefined {
  try {
    work();
    return undefined;
  } catch (error) {
    if (error instanceof MissingNodeError) return error;
    throw error;
  }
}

/** Result of comparing a signed response with what the writers certified. */
export type ReceiptCheck =
  /** `size` is that of the certified file; `undefined` if the path is absent. */
  | { readonly kind: "right"; readonly size: number | undefined }
  /** The receipt is wrong, but convicts nobody. */
  | { readonly kind: "unprovable"; readonly detail: string }
  /** `evidence` is the portable proof. */
  | { readonly kind: "wrong"; readonly evidence: Uint8Array; readonly detail: string }
  | { readonly kind: "unknown"; readonly detail: string };

/** Checks a signed response against the certified state of its height. Any of `servers` can supply that state. */
export async function checkReceipt(
  trust: Trust,
  servers: readonly string[],
  receipt: ServedReceipt,
): Promise<ReceiptCheck> {
  const path = receiptFilePath(receipt.claim.path);
  if (path === undefined)
    return { kind: "unknown", detail: "hosts sign no receipts for such requests" };
  const target = { height: receipt.claim.height, path };
  const proven = await requestAny(servers, async (server, signal) => {
    const proof = await fetchStateProof(server, trust, target, signal);
    const entry = proof && provenEntry(proof, target, trust);
    if (proof !== undefined && entry?.ok === true) return { proof, entry: entry.value };
    throw new CodedError("WRONG_ANSWER", "the response does not prove that state");
  }).catch(() => undefined);
  if (proven === undefined)
    return { kind: "unknown", detail: `no server proves the state at height ${target.height}` };
  const { proof, entry } = proven.response;
  const evidence = encodeEvidence(trust.network, { kind: "wrong-answer", receipt, proof });
  const verdict = judge(evidence, { network: trust.network, verifier: trust.verifier });
  if (verdict.ok) return { kind: "wrong", evidence, detail: verdict.value.detail };
  // The proof was complete above, but the evidence verifier ignores nodes that earlier releases cannot read.
  if (verdict.error.code === "INCOMPLETE_PROOF")
    return {
      kind: "unknown",
      detail:
        "this receipt proves nothing: a directory along the path contains a name that begins with a byte order mark; ask the publisher to remove that entry (smalti publish DIR TREE --delete), then get a new receipt",
    };
  // Any other fault means that the receipt itself is malformed, and implies nothing about the response.
  return verdict.error.code === "NOT_PROVEN"
    ? compareClaim(receipt, entry)
    : { kind: "unknown", detail: verdict.error.detail };
}

/** That a receipt convicts nobody does not make it right. */
function compareClaim({ claim }: ServedReceipt, entry: Entry | undefined): ReceiptCheck {
  const file = entry?.kind === "file" ? entry : undefined;
  return entry === file && claim.content === file?.digest
    ? { kind: "right", size: file?.size }
    : {
        kind: "unprovable",
        detail: "the host signed something other than what the writers certified",
      };
}

/** Time in which servers must prove the convictions that they report, milliseconds. */
const evidenceTimeoutMs = 2000;

/**
 * Returns the convicted servers and their offences. Servers report convictions in their heads, and each report is
 * verified. All reporters are queried at once, for at most `withinMs`, so one that withholds its evidence does not
 * delay the others.
 */
export async function findConvicted(
  trust: Trust,
  heads: ReadonlyMap<string, unknown>,
  withinMs = evidenceTimeoutMs,
): Promise<ReadonlyMap<string, string>> {
  const endMs = performance.now() + withinMs;
  const serverOf = serversByKey(trust, heads);
  const convicted = new Map<string, string>();
  const checkReports = async (reporter: string, head: unknown): Promise<void> => {
    for (const [key, evidence] of reportedConvictions(head)) {
      const server = serverOf.get(key);
      const deadlineMs = endMs - performance.now();
      if (server === undefined || convicted.has(server) || deadlineMs <= 0) continue;
      const wire = await call(reporter, evidenceEndpoint, { id: evidence }, { deadlineMs }).catch(
        () => undefined,
      );
      const detail = wire && provenOffence(wire, trust, key);
      if (detail !== undefined) convicted.set(server, detail);
    }
  };
  await Promise.all([...heads].map(([reporter, head]) => checkReports(reporter, head)));
  return convicted;
}

/**
 * Maps host keys to servers. A writer is identified by its address in the genesis, whatever key it claims. For a reader
 * the claimed key is all there is.
 */
function serversByKey(
  { network }: Trust,
  heads: ReadonlyMap<string, unknown>,
): ReadonlyMap<string, string> {
  const serverOf = new Map<string, string>();
  const writerKeysByUrl = new Map(
    network.writers.map(({ http, nodeKey }) => [http?.replace(/\/+$/, ""), nodeKey]),
  );
  for (const [server, head] of heads) {
    const key = fieldOf(head, "host");
    if (isPublicKey(key) && !writerKeysByUrl.has(server.replace(/\/+$/, "")))
      serverOf.set(key, server);
  }
  for (const server of heads.keys()) {
    const key = writerKeysByUrl.get(server.replace(/\/+$/, ""));
    if (key !== undefined) serverOf.set(key, server);
  }
  return serverOf;
}

function fieldOf(json: unknown, name: string): unknown {
  return typeof json === "object" && json !== null
    ? (json as Readonly<Record<string, unknown>>)[name]
    : undefined;
}

/** The convictions that a server reports: the key of each offender, with the digest of one piece of evidence. */
function reportedConvictions(head: unknown): ReadonlyMap<PublicKey, Digest> {
  const reported = fieldOf(head, "convicted");
  if (!Array.isArray(reported)) return new Map();
  const rows = reported.slice(0, limits.committeeWritersMax).flatMap((item: unknown) => {
    const key = fieldOf(item, "key");
    const evidence = fieldOf(item, "evidence");
    return isPublicKey(key) && isDigest(evidence) ? [[key, evidence] as const] : [];
  });
  return new Map(rows);
}

/** Returns the host's offence, if the evidence convicts it. */
function provenOffence(
  wire: Uint8Array,
  { network, verifier }: Trust,
  key: PublicKey,
): string | undefined {
  const verdict = judge(new Uint8Array(wire), { network, verifier });
  if (!verdict.ok || isAboutShare(verdict.value.kind)) return undefined;
  if (restsOnFormerWriters(verdict.value, network)) return undefined;
  return verdict.value.culprit === key ? verdict.value.detail : undefined;
}
