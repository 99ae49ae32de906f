import type { FastifyInstance } from "fastify";
import { type Digest, isDigest } from "../../../core/base/index.ts";
import { refuseCode } from "../gateway/index.ts";
import type { FileIndex } from "./file-index.ts";

/** How long a request waits for the index, milliseconds: a lookup, and a request for just any small file. */
const [lookupWaitMs, sampleWaitMs] = [20_000, 2000];

/** Serves the locations of published files, by digest and by name. */
export function fileLocationsRoute(server: FastifyInstance, currentIndex: () => FileIndex): void {
  server.get("/.smalti/v1/places", async (request, reply) => {
    const { sha256, name } = request.query as { sha256?: unknown; name?: unknown };
    if (sha256 !== undefined && !isDigest(sha256))
      return refuseCode(reply, "BAD_REQUEST", "sha256 must be 64 lower-case hex digits");
    const isLookup = sha256 !== undefined || name !== undefined;
    // A partial index would report published files as unknown.
    if (!(await currentIndex().ready(isLookup ? lookupWaitMs : sampleWaitMs)) && isLookup)
      return refuseCode(
        reply,
        "BUSY",
        "this host is still indexing its files; try again in a minute",
      );
    return reply.header("cache-control", "no-store").send(lookUp(currentIndex(), { sha256, name }));
  });
}

function lookUp(
  files: FileIndex,
  { sha256, name }: { readonly sha256: Digest | undefined; readonly name: unknown },
): object {
  return {
    places: sha256 === undefined ? [] : files.find(sha256),
    named: typeof name === "string" && name !== "" ? files.findByName(name) : [],
    small: files.small ?? null,
  };
}
