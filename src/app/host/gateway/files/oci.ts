import type { FastifyReply } from "fastify";
import { BoundedMap, type Digest } from "../../../../core/base/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import { parseLeniently } from "../../../shared/repository-layout/index.ts";
import type { Refusal } from "../refuse.ts";
import type { TreeHost } from "./tree-host.ts";
import { readerFor } from "./tree-host.ts";

/** Largest manifest that is read, in bytes. Registries need not accept larger ones (OCI distribution specification). */
const manifestBytesMax = 4 * 1024 * 1024;
const mediaType = /^application\/[a-z0-9.+-]{1,100}$/;

interface Manifest {
  readonly digest: Digest;
  readonly size: number;
}

/** The tree that OCI clients use as a registry. */
export const ociTree = "v2";

/** Error codes of the OCI distribution specification, by the kind of resource. */
const ociCodes: readonly (readonly [string, string])[] = [
  ["manifests", "MANIFEST_UNKNOWN"],
  ["blobs", "BLOB_UNKNOWN"],
];

/** Refuses a request in the format of the OCI distribution specification. */
export function refuseOci(
  reply: FastifyReply,
  { status, message }: Refusal,
  names: readonly string[],
): FastifyReply {
  const [, code = "NAME_UNKNOWN"] = ociCodes.find(([kind]) => names.at(-2) === kind) ?? [];
  return reply
    .code(status)
    .header("cache-control", "no-store")
    .type("application/json")
    .send({ errors: [{ code, message, detail: names.join("/") }] });
}

/** Whether a path is that of a registry's manifest: `v2/NAME/manifests/REFERENCE`. */
export function isManifest(tree: string, names: readonly string[]): boolean {
  return tree === ociTree && names.length >= 3 && names.at(-2) === "manifests";
}

/** Returns the media type that a manifest declares, or the one that registries assume if it declares none. */
function manifestType(manifest: object): string | undefined {
  const declared = "mediaType" in manifest ? manifest.mediaType : undefined;
  if (declared !== undefined)
    return typeof declared === "string" && mediaType.test(declared) ? declared : undefined;
  const isDocker = refersToDocker(manifest);
  if ("manifests" in manifest)
    return isDocker
      ? "application/vnd.docker.distribution.manifest.list.v2+json"
      : "application/vnd.oci.image.index.v1+json";
  if ("config" in manifest)
    return isDocker
      ? "application/vnd.docker.distribution.manifest.v2+json"
      : "application/vnd.oci.image.manifest.v1+json";
  return "signatures" in manifest
    ? "application/vnd.docker.distribution.manifest.v1+prettyjws"
    : undefined;
}

/** Whether a manifest without a type is in Docker's format, which only the types of its parts reveal. */
function refersToDocker(manifest: object): boolean {
  const { config, manifests } = manifest as { config?: unknown; manifests?: unknown };
  const part: unknown = config ?? (Array.isArray(manifests) ? manifests[0] : undefined);
  const { mediaType: type } = (part ?? {}) as { mediaType?: unknown };
  return typeof type === "string" && type.startsWith("application/vnd.docker.");
}

/** A manifest's digest → its media type. Many tags can name one manifest. */
const knownTypes = new BoundedMap<Digest, string | undefined>(4096, "oldest");
/** Each task holds a whole manifest. */
const reading = new FairLimiter(4);

/** Returns the headers by which OCI clients recognise a manifest: its digest, and the media type in it. */
export async function manifestHeaders(
  host: TreeHost,
  file: Manifest,
  client: string,
): Promise<Readonly<Record<string, string>>> {
  const { digest, size } = file;
  const digestHeader = { "docker-content-digest": `sha256:${digest}` };
  if (size > manifestBytesMax || !host.blobs.has(digest)) return digestHeader;
  const type = knownTypes.has(digest)
    ? knownTypes.get(digest)
    : await reading.run(client, () => readType(host, file));
  return type === undefined ? digestHeader : { ...digestHeader, "content-type": type };
}

async function readType(host: TreeHost, file: Manifest): Promise<string | undefined> {
  const { digest, size } = file;
  if (knownTypes.has(digest)) return knownTypes.get(digest);
  try {
    const json = await readAll(readerFor(host, file).stream(digest, 0, size), size, "manifest");
    const type = manifestType(parseLeniently(json.toString()));
    knownTypes.set(digest, type);
    return type;
  } catch (error) {
    // A host reports a read error when it sends the bytes. On a proxy, that read might succeed.
    if (host.fetchNode !== undefined) throw error;
    return undefined;
  }
}
