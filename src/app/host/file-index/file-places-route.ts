import type { FastifyInstance } from "fastify";
import { type Digest, isDigest } from "../../../core/base/index.ts";
import { refuseCode } from "../gateway/index.ts";
import type { FileIndex } from "./file-index.ts";

/** Time that a question waits for the index, and one for any small file, milliseconds. */
const [indexingMs, glanceMs] = [20_000, 2000];

/** Tells where published files are: those with some bytes, and those with some name. */
export function filePlacesRoute(server: FastifyInstance, now: () => FileIndex): void {
  server.get("/.smalti/v1/places", async (request, reply) => {
    const { sha256, name } = request.query as { sha256?: unknown; name?: unknown };
    if (sha256 !== undefined && !isDigest(sha256))
      return refuseCode(reply, "BAD_REQUEST", "sha256 must be 64 lower-case hex digits");
    const isAsked = sha256 !== undefined || name !== undefined;
    // An answer from half an index would deny files that are published.
    if (!(await now().ready(isAsked ? indexingMs : glanceMs)) && isAsked)
      return refuseCode(reply, "BUSY", "this host indexes its files now; ask again in a minute");
    return reply.header("cache-control", "no-store").send(placesIn(now(), { sha256, name }));
  });
}

function placesIn(
  files: FileIndex,
  { sha256, name }: { readonly sha256: Digest | undefined; readonly name: unknown },
): object {
  return {
    places: sha256 === undefined ? [] : files.find(sha256),
    named: typeof name === "string" && name !== "" ? files.named(name) : [],
    small: files.small ?? null,
  };
}
