import {
  CodedError,
  type Digest,
  encodePath,
  fail,
  limits,
  ok,
  type Result,
} from "../../../core/base/index.ts";
import { bytes, list, read } from "../../../core/codec/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { chunksDigest, type Entry, type NamedEntry } from "../../../core/mirror/index.ts";
import {
  checkPathProof,
  isFromPastEpoch,
  type ProvenPath,
  type Trust,
  verifyHead,
  walkHops,
} from "../../../core/proof/index.ts";
import { type LoadedNetwork as Network, withDagNames } from "../../shared/genesis/index.ts";
import {
  cachingNodeReader,
  findPath,
  mayBeEarlier,
  provePath,
  type ReadNode,
  readChunkList,
} from "../../shared/static-layout/index.ts";
import { type Fetched, fetchBytes } from "./fetch-bytes.ts";
import { runCheck } from "./run-check.ts";
import { fetchOrOpen, followStaticEpochs, isReplaced, type StaticMirror } from "./static-mirror.ts";

/** What the newest state of a server has at a path, and where the content is. */
export interface VerifiedLookup {
  readonly proven: ProvenPath;
  /** The epoch of the writers that certified the state. */
  readonly epoch: number;
  /** For a directory on a static mirror: fetches its verified entries. */
  list?(): Promise<readonly { readonly name: string; readonly entry: Entry }[]>;
  /** The URL of the content. The caller must verify what it receives against `proven.entry`. */
  readonly url: string;
  /** Fetches the verified SHA-256 of each 256 KiB of the file, 32 bytes each; `undefined` if there is no such list. */
  chunkList(): Promise<Uint8Array | undefined>;
}

interface Lookup extends VerifiedLookup {
  readonly network: Trust["network"];
  /** Whether a wrong response may be due to an unfinished update of a static mirror. */
  isLate?(response: Fetched, digest: Digest): Promise<boolean>;
}

interface Target {
  readonly known: Network;
  readonly server: string;
  readonly path: string;
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);
const trustIn = (network: Trust["network"]): Trust => ({
  network,
  verifier: new Ed25519Verifier(),
});
/**
 * Returns the network in the newest epoch that a server can prove. The committee of each epoch certifies the next one.
 * A page that stores the result knows the current writers. The server can withhold newer epochs but not forge any.
 */
export async function followEpochs(network: Network, server: string): Promise<Network> {
  for (let current = network; ;) {
    const response = await fetchOrOpen(
      server,
      `epochs?group=${current.group}&from=${current.epoch}`,
      limits.syncBytesMax,
    );
    if ("layout" in response) return withDagNames(await followStaticEpochs(current, response));
    const hops = read(response, hopsShape, "hops");
    const next = await runCheck(() => walkHops(trustIn(current), hops.ok ? hops.value : []));
    if (next.epoch === current.epoch) return current;
    current = withDagNames(next);
  }
}

/** Proves what the newest state of a host or a static mirror has at a path. */
export async function lookUp(
  target: Target,
  maxAgeS = Number.POSITIVE_INFINITY,
): Promise<Result<Lookup>> {
  const { server, path } = target;
  const response = await fetchOrOpen(
    server,
    `proof/latest/${encodePath(path)}`,
    limits.proofBytesMax,
  );
  const found = await ("layout" in response
    ? inMirror(target, response).catch(asFailure)
    : inProof(target, new TextDecoder().decode(response)));
  if (!found.ok) return found;
  const { proven, network } = found.value;
  if (isFromPastEpoch(network, proven)) return fail("STALE", "the state is of an earlier epoch");
  if (Date.now() / 1000 - proven.leaseS > maxAgeS)
    return fail("STALE", `no quorum confirmed state ${proven.height} for ${maxAgeS} s`);
  return proven.path === path
    ? found
    : fail("OTHER_PATH", `the proof is about ${proven.path}, not ${path}`);
}

function asFailure(error: unknown): Result<never> {
  if (error instanceof CodedError) return fail(error.code, error.message);
  throw error;
}

async function inProof({ known, server, path }: Target, text: string): Promise<Result<Lookup>> {
  const first = await runCheck(() => checkPathProof(trustIn(known), text));
  const isLaterEpoch = !first.ok && first.error.code === "OTHER_EPOCH";
  const network = isLaterEpoch ? await followEpochs(known, server) : known;
  const claimed = isLaterEpoch
    ? await runCheck(() => checkPathProof(trustIn(network), text))
    : first;
  if (!claimed.ok) return claimed;
  const { height, isNewest, entry } = claimed.value;
  if (!(isNewest || (await isNewestAt(network, server, height))))
    return fail("NOT_NEWEST", `state ${height} is not the newest one that ${server} proves`);
  return ok({
    proven: claimed.value,
    network,
    epoch: network.epoch,
    url: `${server}/@${height}/${encodePath(path)}`,
    chunkList: async () => {
      if (entry?.kind !== "file" || entry.chunks === undefined) return undefined;
      const length = 32 * Math.ceil(entry.size / limits.blobChunkBytes);
      const { bytes } = await fetchBytes(
        `${server}/.smalti/v1/blobs/${entry.digest}/chunks`,
        length,
      );
      return bytes.length === length && chunksDigest(bytes) === entry.chunks ? bytes : undefined;
    },
  });
}

/**
 * Earlier releases prove the newest state by the first log leaf of its height. Their head shows whether it is the
 * newest.
 */
async function isNewestAt(network: Network, server: string, height: number): Promise<boolean> {
  const { bytes } = await fetchBytes(`${server}/.smalti/head`, limits.proofBytesMax);
  const head = await runCheck(() =>
    verifyHead(trustIn(network), JSON.parse(new TextDecoder().decode(bytes))),
  );
  return head.ok && head.value.height === height;
}

async function listNode(
  readNode: ReadNode,
  at: Parameters<ReadNode>[0],
): Promise<readonly NamedEntry[]> {
  const { node, children } = await readNode(at);
  if (node.kind === "bucket") return node.entries;
  const lists: (readonly NamedEntry[])[] = [];
  for (const [i, child] of node.children.entries())
    if (child) lists.push(await listNode(readNode, { root: child.root, ref: children[i] }));
  return lists.flat();
}

async function inMirror(
  { known, server, path }: Target,
  mirror: StaticMirror,
): Promise<Result<Lookup>> {
  const trust = trustIn(await followStaticEpochs(known, mirror));
  const head = await runCheck(() => verifyHead(trust, mirror.json));
  if (!head.ok) return head;
  const state = { ...mirror, head: head.value, readNode: cachingNodeReader(mirror.read) };
  const proof = await provePath(state, path);
  const proven = await runCheck(() => checkPathProof(trust, proof));
  if (!proven.ok) return proven;
  const slot = await findPath(state, path);
  return ok({
    proven: proven.value,
    network: trust.network,
    epoch: trust.network.epoch,
    list: async () =>
      slot?.entry.kind === "directory"
        ? listNode(state.readNode, { root: slot.entry.root, ref: slot.ref })
        : [],
    url: `${server}/${encodePath(path)}`,
    chunkList: async () => slot && readChunkList(mirror.read, slot),
    isLate: async ({ status, bytes, lastModified }, digest) =>
      slot?.entry.kind === "file" &&
      (status !== 200 ||
        bytes.length !== slot.entry.size ||
        mayBeEarlier(slot, { digest, lastModified }) ||
        isReplaced(trust.network, mirror, {
          path,
          digest: slot.entry.digest,
          height: head.value.height,
        }).catch(() => true)),
  });
}
