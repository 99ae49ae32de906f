import { randomInt } from "node:crypto";
import type { Entry } from "../../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { askBytes, ServerError } from "../../../shared/http/index.ts";
import type { MirrorClient } from "../read/mirror-client.ts";

/** A file of a certified state, and which servers have it. */
export interface HeldFile {
  /** Begins with the tree. */
  readonly path: string;
  readonly size: number;
  readonly has: readonly string[];
  readonly lacks: readonly string[];
}

/** Time for one byte, milliseconds. */
const timeoutMs = 5000;
/** Errors which say that content is not on the disk. Bound: constant: two codes. */
const lossCodes: ReadonlySet<string> = new Set(["BLOB_MISSING", "BLOB_CORRUPT"]);

/**
 * Draws files of a state at random, and asks each server for one byte of each: it reads and verifies the part of the disk
 * that has it. Servers that give no answer are in neither list.
 */
export async function holdersOf(
  client: MirrorClient,
  head: VerifiedHead,
  { servers, sample }: { readonly servers: readonly string[]; readonly sample: number },
): Promise<readonly HeldFile[]> {
  const files = new Map<string, number>();
  for (let i = 0; i < sample; i++) {
    const drawn = await drawFile(client, head);
    if (drawn !== undefined) files.set(drawn.path, drawn.size);
  }
  const answers = await Promise.all(
    servers.map(async (server) => {
      const said = new Map<string, boolean | undefined>();
      for (const [path, size] of files) {
        const name = path.split("/").map(encodeURIComponent).join("/");
        said.set(path, await hasByte(`${server}/@${head.height}/${name}`, size));
      }
      return [server, said] as const;
    }),
  );
  const saying = (path: string, what: boolean): readonly string[] =>
    answers.flatMap(([server, said]) => (said.get(path) === what ? [server] : []));
  return [...files].map(([path, size]) => ({
    ...{ path, size },
    has: saying(path, true),
    lacks: saying(path, false),
  }));
}

/** Draws a file uniformly, by the numbers of files in the directories. Returns `undefined` for a link or an empty state. */
async function drawFile(
  client: MirrorClient,
  { trees }: VerifiedHead,
): Promise<{ readonly path: string; readonly size: number } | undefined> {
  const names: string[] = [];
  const weightOf = (entry: Entry): number => (entry.kind === "directory" ? entry.count : 1);
  for (let root = trees; ; ) {
    const entries = await client.list(root);
    const count = entries.reduce((sum, { entry }) => sum + weightOf(entry), 0);
    if (count === 0) return undefined;
    let at = randomInt(count);
    const drawn = entries.find(({ entry }) => {
      at -= weightOf(entry);
      return at < 0;
    });
    if (drawn === undefined) return undefined;
    names.push(drawn.name);
    if (drawn.entry.kind === "file") return { path: names.join("/"), size: drawn.entry.size };
    if (drawn.entry.kind !== "directory") return undefined;
    root = drawn.entry.root;
  }
}

async function hasByte(url: string, size: number): Promise<boolean | undefined> {
  const at = size === 0 ? 0 : randomInt(Math.min(size, 2 ** 47));
  const headers: Record<string, string> = size === 0 ? {} : { range: `bytes=${at}-${at}` };
  return askBytes(url, 1, { headers, timeoutMs }).then(
    ({ length }) => length === Math.min(size, 1),
    // A busy server, or one that is behind, may have it.
    (error: unknown) =>
      error instanceof ServerError && lossCodes.has(error.code) ? false : undefined,
  );
}
