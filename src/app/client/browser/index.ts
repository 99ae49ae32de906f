/**
 * Verification for web pages (`smalti/client`): checks a file's bytes against the genesis without trusting a server and
 * without Node. The page supplies the genesis.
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

/** Parses and checks a genesis. Throws GENESIS_*, RULE_*. */
export function genesisOf(text: string): Network {
  return readGenesis(text, "genesis", [dagForVerifiers, ...votingForVerifiers]);
}

/** Does the same for a page that also judges evidence, which needs more code. */
export function genesisForJudges(text: string): Network {
  return readGenesis(text, "genesis", [dagForJudges, ...votingForJudges]);
}

/**
 * Judges a proof of misbehaviour, as hosts serve it below `/.smalti/evidence`. The network must come from
 * {@link genesisForJudges}. Faults: MALFORMED_*, NOT_PROVEN.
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
  for (let now = network; ; ) {
    const url = `${server}/.smalti/epochs?group=${now.group}&from=${now.epoch}`;
    const hops = read(await answerOf(url, limits.syncBytesMax), hopsShape, "hops");
    const next = walkHops({ network: now, verifier }, hops.ok ? hops.value : []);
    if (next.epoch === now.epoch) return now;
    now = withDagNames(next);
  }
}

/** Time without a byte after which a request is given up, milliseconds. */
const timeoutMs = 15_000;

/** Reads an answer, and one byte more than `most` at the most: a server that lies may never end. */
async function answerOf(url: string, most: number): Promise<Uint8Array> {
  const stop = new AbortController();
  const late = (): void =>
    stop.abort(new CodedError("SILENT", `${url}: no byte within ${timeoutMs} ms`));
  let timer = setTimeout(late, timeoutMs);
  const pieces: Uint8Array[] = [];
  let length = 0;
  try {
    const { body } = await fetch(url, { signal: stop.signal });
    const reader = body?.getReader();
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) {
      clearTimeout(timer);
      timer = setTimeout(late, timeoutMs);
      length += next.value.length;
      pieces.push(next.value);
      if (length <= most) continue;
      stop.abort();
      break;
    }
  } finally {
    clearTimeout(timer);
  }
  return concatBytes(pieces).subarray(0, most + 1);
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);

/** Verifies a `tlog-proof` about a path. Faults: MALFORMED_*, NO_QUORUM, WRONG_PROOF, INCOMPLETE_PROOF. */
export function checkProof(network: Network, proof: string): Result<ProvenPath> {
  return checkPathProof({ network, verifier: new Ed25519Verifier() }, proof);
}

/** Verifies that one checkpoint's log is a prefix of another's. Faults: those of the proof, INCONSISTENT. */
export function checkGrowth(network: Network, proof: string): Result<Consistent> {
  return checkConsistency({ network, verifier: new Ed25519Verifier() }, proof);
}

/** Verifies that the bytes are the file at `path`, by a proof about it. Also faults: OTHER_PATH, OTHER_BYTES. */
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
 * Fetches a file and its proof from a reader. Returns the file only if it matches the proof, and is of the newest state
 * that the reader can prove. `maxAgeS` bounds the seconds since a quorum confirmed that state; without it, a reader can
 * show an old one. Faults: those of {@link checkFile}, NOT_NEWEST, STALE.
 */
// biome-ignore lint/complexity/useMaxParams: the fourth one is new, and optional
export async function fetchVerified(
  known: Network,
  server: string,
  path: string,
  { maxAgeS = Number.POSITIVE_INFINITY }: { readonly maxAgeS?: number } = {},
): Promise<Result<{ readonly bytes: Uint8Array; readonly proven: ProvenPath }>> {
  const url = path.split("/").map(encodeURIComponent).join("/");
  const proof = await answerOf(`${server}/.smalti/proof/latest/${url}`, limits.proofBytesMax);
  const text = new TextDecoder().decode(proof);
  const first = checkProof(known, text);
  const isLater = !first.ok && first.error.code === "OTHER_EPOCH";
  const network = isLater ? await followEpochs(known, server) : known;
  const claimed = isLater ? checkProof(network, text) : first;
  if (!claimed.ok) return claimed;
  const { height, leaseS, isNewest, entry } = claimed.value;
  if (!(isNewest || (await isNewestAt(network, server, height))))
    return fail("NOT_NEWEST", `state ${height} is not the newest one that ${server} proves`);
  if (Date.now() / 1000 - leaseS > maxAgeS)
    return fail("STALE", `no quorum confirmed state ${height} for ${maxAgeS} s`);
  const size = entry?.kind === "file" ? entry.size : 0;
  const bytes = await answerOf(`${server}/@${height}/${url}`, size);
  const proven = checkFile(network, text, { path, bytes });
  return proven.ok ? { ok: true, value: { bytes, proven: proven.value } } : proven;
}

/** Earlier releases prove the newest state by the leaf with which its height began. Their head tells whether it is. */
async function isNewestAt(network: Network, server: string, height: number): Promise<boolean> {
  const bytes = await answerOf(`${server}/.smalti/head`, limits.proofBytesMax);
  const json: unknown = JSON.parse(new TextDecoder().decode(bytes));
  const head = verifyHead({ network, verifier: new Ed25519Verifier() }, json);
  return head.ok && head.value.height === height;
}
