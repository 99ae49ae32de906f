import type { FastifyInstance } from "fastify";
import { type Digest, isDigest } from "../../../../core/base/index.ts";
import {
  type FileLocation,
  type FileLocations,
  fileLocationsEndpoint,
  type NamedFile,
} from "../../../shared/api/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { runFairly } from "../limits/fair-share.ts";
import { refuseCode } from "../responses.ts";

/** An index of the published files. */
interface FileLookup {
  /** Waits up to `waitMs` for the index. Resolves with whether it is complete. */
  ready(waitMs: number): Promise<boolean>;
  find(sha256: Digest): readonly FileLocation[];
  findByName(name: string): readonly NamedFile[];
  readonly small: NamedFile | undefined;
}

/** How long a request waits for the index, milliseconds: a lookup, and a request for just any small file. */
const lookupWaitMs = 20_000;
const sampleWaitMs = 2000;

/** Serves the locations of published files, by digest and by name. */
export function fileLocationsRoute(server: FastifyInstance, currentIndex: () => FileLookup): void {
  // A lookup follows each path through many heights.
  const lookups = new FairLimiter(1);
  server.get(fileLocationsEndpoint.route, async (request, reply) => {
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
    const found = await runFairly(request, lookups, () => lookUp(currentIndex(), { sha256, name }));
    return reply.header("cache-control", "no-store").send(found);
  });
}

function lookUp(
  files: FileLookup,
  { sha256, name }: { readonly sha256: Digest | undefined; readonly name: unknown },
): FileLocations {
  return {
    places: sha256 === undefined ? [] : files.find(sha256),
    named: typeof name === "string" && name !== "" ? files.findByName(name) : [],
    small: files.small ?? null,
  };
}
