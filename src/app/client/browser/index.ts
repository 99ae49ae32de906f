/**
 * Verification for web pages (`smalti/client`). It checks files, proofs and evidence against a genesis that the page
 * supplies, without trusting a server and without Node.
 *
 * Start with {@link genesisOf} and {@link fetchVerified}. The `check…` functions verify what the page has fetched
 * itself. `crypto.ts` replaces `node:crypto` in bundles.
 *
 * @packageDocumentation
 */
import { judge, type Verdict } from "../../../core/accountability/index.ts";
import { CodedError, concatBytes, fail, limits, type Result } from "../../../core/base/index.ts";
import { bytes, list, read } from "../../../core/codec/index.ts";
import { Ed25519Verifier, sha256 } from "../../../core/crypto/index.ts";
import { dagForJudges, dagForVerifiers } from "../../../core/dag/index.ts";
import { votingForJudges, votingForVerifiers } from "../../../core/pbft/index.ts";
import {
  type Consistent,
  checkConsistency,
  checkPathProof,
  type ProvenPath,
  verifyHead,
  walkHops,
} from "../../../core/proof/index.ts";
import {
  type LoadedNetwork as Network,
  readGenesis,
  withDagNames,
} from "../../shared/genesis/index.ts";

export type { Entry, Leaf } from "../../../core/mirror/index.ts";
export type { Consistent, Network, ProvenPath, Result, Verdict };

/** Parses and validates the text of a genesis. Throws GENESIS_*, RULE_*. */
export function genesisOf(text: string): Network {
  return readGenesis(text, "genesis", [dagForVerifiers, ...votingForVerifiers]);
}

/** Like {@link genesisOf}, for a page that also calls {@link judgeEvidence}. It adds code to the bundle. */
export function genesisForJudges(text: string): Network {
  return readGenesis(text, "genesis", [dagForJudges, ...votingForJudges]);
}

/**
 * Verifies evidence of misbehaviour, as hosts serve it below `/.smalti/evidence`. The network must come from {@link
 * genesisForJudges}. Error codes: MALFORMED_*, NOT_PROVEN.
 */
export function judgeEvidence(network: Network, evidence: Uint8Array): Result<Verdict> {
  return judge(evidence, { network, verifier: new Ed25519Verifier() });
}

/**
 * Returns the network in the newest epoch that a server can prove. The committee of each epoch certifies the next one.
 * A page that stores the result knows the current writers. The server can withhold newer epochs but not forge any.
 */
export async function followEpochs(network: Network, server: string): Promise<Network> {
  const verifier = new Ed25519Verifier();
  for (let current = network; ; ) {
    const url = `${server}/.smalti/epochs?group=${current.group}&from=${current.epoch}`;
    const hops = read(await fetchBytes(url, limits.syncBytesMax), hopsShape, "hops");
    const next = walkHops({ network: current, verifier }, hops.ok ? hops.value : []);
    if (next.epoch === current.epoch) return current;
    current = withDagNames(next);
  }
}

/** Idle timeout of a request, milliseconds. */
const timeoutMs = 15_000;

/** Fetches a response body, and stops after `bytesMax` + 1 bytes: a dishonest server may send forever. */
async function fetchBytes(url: string, bytesMax: number): Promise<Uint8Array> {
  const stop = new AbortController();
  const onTimeout = (): void =>
    stop.abort(new CodedError("SILENT", `${url}: no byte within ${timeoutMs} ms`));
  let timer = setTimeout(onTimeout, timeoutMs);
  const pieces: Uint8Array[] = [];
  let length = 0;
  try {
    const { body } = await fetch(url, { signal: stop.signal });
    const reader = body?.getReader();
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) {
      clearTimeout(timer);
      timer = setTimeout(onTimeout, timeoutMs);
      length += next.value.length;
      pieces.push(next.value);
      if (length <= bytesMax) continue;
      stop.abort();
      break;
    }
  } finally {
    clearTimeout(timer);
  }
  return concatBytes(pieces).subarray(0, bytesMax + 1);
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);

/** Verifies a `tlog-proof` about a path. Error codes: MALFORMED_*, NO_QUORUM, WRONG_PROOF, INCOMPLETE_PROOF. */
export function checkProof(network: Network, proof: string): Result<ProvenPath> {
  return checkPathProof({ network, verifier: new Ed25519Verifier() }, proof);
}

/**
 * Verifies a consistency proof: one checkpoint's transparency log is a prefix of another's. Error codes: those of {@link
 * checkProof}, INCONSISTENT.
 */
export function checkGrowth(network: Network, proof: string): Result<Consistent> {
  return checkConsistency({ network, verifier: new Ed25519Verifier() }, proof);
}

/**
 * Verifies with a path proof that `bytes` are the file at `path`. Error codes: those of {@link checkProof}, OTHER_PATH,
 * OTHER_BYTES.
 */
export function checkFile(
  network: Network,
  proof: string,
  file: { readonly path: string; readonly bytes: Uint8Array },
): Result<ProvenPath> {
  const proven = checkProof(network, proof);
  if (!proven.ok) return proven;
  const { path, entry } = proven.value;
  if (path !== file.path) return fail("OTHER_PATH", `the proof is about ${path}, not ${file.path}`);
  if (entry?.kind !== "file") return fail("OTHER_BYTES", `there is no file at ${path}`);
  return sha256(file.bytes) === entry.digest
    ? proven
    : fail("OTHER_BYTES", `these bytes are not the file at ${path}`);
}

/**
 * Fetches a file and its proof from a server. Returns the file only if it matches the proof and belongs to the newest
 * state that the server can prove. `maxAgeS` limits the seconds since a quorum confirmed that state; without it, a
 * server can present an old state. Error codes: those of {@link checkFile}, NOT_NEWEST, STALE.
 */
// biome-ignore lint/complexity/useMaxParams: the fourth one is new, and optional
export async function fetchVerified(
  known: Network,
  server: string,
  path: string,
  { maxAgeS = Number.POSITIVE_INFINITY }: { readonly maxAgeS?: number } = {},
): Promise<Result<{ readonly bytes: Uint8Array; readonly proven: ProvenPath }>> {
  const url = path.split("/").map(encodeURIComponent).join("/");
  const proof = await fetchBytes(`${server}/.smalti/proof/latest/${url}`, limits.proofBytesMax);
  const text = new TextDecoder().decode(proof);
  const first = checkProof(known, text);
  const isLaterEpoch = !first.ok && first.error.code === "OTHER_EPOCH";
  const network = isLaterEpoch ? await followEpochs(known, server) : known;
  const claimed = isLaterEpoch ? checkProof(network, text) : first;
  if (!claimed.ok) return claimed;
  const { height, leaseS, isNewest, entry } = claimed.value;
  if (!(isNewest || (await isNewestAt(network, server, height))))
    return fail("NOT_NEWEST", `state ${height} is not the newest one that ${server} proves`);
  if (Date.now() / 1000 - leaseS > maxAgeS)
    return fail("STALE", `no quorum confirmed state ${height} for ${maxAgeS} s`);
  const size = entry?.kind === "file" ? entry.size : 0;
  const bytes = await fetchBytes(`${server}/@${height}/${url}`, size);
  const proven = checkFile(network, text, { path, bytes });
  return proven.ok ? { ok: true, value: { bytes, proven: proven.value } } : proven;
}

/**
 * Earlier releases prove the newest state by the first log leaf of its height. Their head shows whether it is the
 * newest.
 */
async function isNewestAt(network: Network, server: string, height: number): Promise<boolean> {
  const bytes = await fetchBytes(`${server}/.smalti/head`, limits.proofBytesMax);
  const json: unknown = JSON.parse(new TextDecoder().decode(bytes));
  const head = verifyHead({ network, verifier: new Ed25519Verifier() }, json);
  return head.ok && head.value.height === height;
}
