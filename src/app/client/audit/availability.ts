import { randomInt } from "node:crypto";
import { encodePath } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { getBytes, ServerError } from "../../shared/http/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { sampleFiles } from "./sample-files.ts";

/** A file of a certified state, and which servers have it. */
export interface FileAvailability {
  /** Starts with the tree's name. */
  readonly path: string;
  readonly size: number;
  readonly has: readonly string[];
  readonly lacks: readonly string[];
}

/** Directory nodes that the sample reads at each level. */
const sampleWidth = 256;
/** Timeout for fetching one byte, milliseconds. */
const timeoutMs = 5000;
/** A server gets no more requests after so many have failed. */
const failuresMax = 2;
/** Error codes that mean that the content is not on the server's disk. Bound: a constant. */
const lossCodes: ReadonlySet<string> = new Set(["BLOB_MISSING", "BLOB_CORRUPT"]);

/**
 * Samples files of a state at random, and requests one byte of each from every server. To respond, a server must read
 * and verify that part of its disk. Servers that do not respond are in neither list. Files that are or were taken down
 * are left out.
 */
export async function sampleAvailability(
  client: MirrorClient,
  head: VerifiedHead,
  { servers, sample }: { readonly servers: readonly string[]; readonly sample: number },
): Promise<readonly FileAvailability[]> {
  const files = new Map<string, number>();
  const notices = await viewOfState(client, head).notices();
  const drawn = await sampleFiles(client, head.trees, { count: sample, width: sampleWidth });
  for (const { path, file } of drawn.files)
    if ((await notices.covering(path, file.digest)).length === 0) files.set(path, file.size);
  const results = await Promise.all(
    servers.map(async (server) => {
      const hasFile = new Map<string, boolean | undefined>();
      let failures = 0;
      for (const [path, size] of files) {
        const name = encodePath(path);
        hasFile.set(path, await hasByte(`${server}/@${head.height}/${name}`, size));
        if (hasFile.get(path) === undefined && ++failures === failuresMax) break;
      }
      return [server, hasFile] as const;
    }),
  );
  const serversWhere = (path: string, expected: boolean): readonly string[] =>
    results.flatMap(([server, hasFile]) => (hasFile.get(path) === expected ? [server] : []));
  return [...files].map(([path, size]) => ({
    path,
    size,
    has: serversWhere(path, true),
    lacks: serversWhere(path, false),
  }));
}

async function hasByte(url: string, size: number): Promise<boolean | undefined> {
  const offset = size === 0 ? 0 : randomInt(Math.min(size, 2 ** 47));
  const headers: Record<string, string> = size === 0 ? {} : { range: `bytes=${offset}-${offset}` };
  return getBytes(url, 1, { headers, timeoutMs }).then(
    ({ length }) => length === Math.min(size, 1),
    // A busy or lagging server may still have the file.
    (error: unknown) =>
      error instanceof ServerError && lossCodes.has(error.code) ? false : undefined,
  );
}
