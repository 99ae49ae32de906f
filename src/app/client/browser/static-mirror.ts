import { type Digest, limits } from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { type Trust, verifyHead, verifyHop } from "../../../core/proof/index.ts";
import {
  cachingNodeReader,
  findPath,
  type Layout,
  layoutOf,
  metadataNames,
  nextHeadUrl,
  PackReader,
  packBytesMax,
  type ReadRecord,
  readList,
} from "../../shared/static-layout/index.ts";
import { fetchBytes, revalidate } from "./fetch-bytes.ts";
import { runCheck } from "./run-check.ts";

type Network = Trust["network"];

/** The unverified head of a static mirror, and its packs. */
export interface StaticMirror {
  readonly directory: string;
  readonly json: Readonly<Record<string, unknown>>;
  readonly layout: Layout;
  readonly read: ReadRecord;
}

function fetchJson(url: string): Promise<StaticMirror["json"] | undefined> {
  return fetchBytes(url, limits.proofBytesMax, revalidate)
    .then(({ bytes, status }) =>
      status === 200 ? JSON.parse(new TextDecoder().decode(bytes)) : undefined,
    )
    .catch(() => undefined);
}

async function openStatic(server: string): Promise<StaticMirror | undefined> {
  for (const name of metadataNames) {
    const directory = `${server}/${name}`;
    const json = await fetchJson(`${directory}/head`);
    if (json === undefined) continue;
    const layout = layoutOf(json);
    const { read } = new PackReader(async (path, range) => {
      // A single range needs no CORS preflight.
      const { bytes, status } = await fetchBytes(`${directory}/${path}`, packBytesMax, {
        headers: { range },
      });
      return { bytes: status < 300 ? bytes : new Uint8Array(0), isWhole: status === 200 };
    });
    return layout && { directory, json, layout, read };
  }
  return undefined;
}

/** Requests a route of a host. If the server refuses because it is a static mirror, returns the mirror. */
export async function fetchOrOpen(
  server: string,
  route: string,
  bytesMax: number,
): Promise<Uint8Array | StaticMirror> {
  const response = fetchBytes(`${server}/.smalti/${route}`, bytesMax);
  // An error page without CORS headers is a TypeError.
  const isRefused = await response.then(
    ({ status }) => status >= 400,
    (error: unknown) => error instanceof TypeError,
  );
  return (isRefused ? await openStatic(server) : undefined) ?? (await response).bytes;
}

/** Follows the hops (epoch-change proofs) of a mirror as far as they verify. */
export async function followStaticEpochs(
  known: Network,
  { read, layout }: StaticMirror,
): Promise<Network> {
  const verifier = new Ed25519Verifier();
  let network = known;
  for await (const hop of readList(read, layout.hops, known.epoch)) {
    const next = await runCheck(() => verifyHop({ network, verifier }, hop));
    if (!next.ok) break;
    network = next.value;
  }
  return network;
}

/** Whether the head that is on its way to a mirror no longer has the content that a path has at `height`. */
export async function isReplaced(
  network: Network,
  { directory, read }: StaticMirror,
  {
    path,
    digest,
    height,
  }: { readonly height: number; readonly path: string; readonly digest: Digest },
): Promise<boolean> {
  const json = await fetchJson(nextHeadUrl(directory, path));
  const head = await runCheck(() => verifyHead({ network, verifier: new Ed25519Verifier() }, json));
  const layout = layoutOf(json);
  if (!head.ok) return head.error.code === "OTHER_EPOCH";
  if (!json || !layout || head.value.height <= height) return false;
  const slot = await findPath(
    { head: head.value, json, layout, readNode: cachingNodeReader(read) },
    path,
  );
  return slot?.entry.kind !== "file" || slot.entry.digest !== digest;
}
