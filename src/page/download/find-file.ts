import type { VerifiedLookup } from "../../app/client/browser/index.ts";
import { CodedError, type Digest, encodePath } from "../../core/base/index.ts";
import { isInForce, noticeCovers } from "../../core/mirror/index.ts";
import { askAll, newestFirst, openMirror } from "./mirrors.ts";
import type { Settings } from "./settings.ts";
import { fetchNotices } from "./takedowns.ts";

/** A URL at which a mirror may have the content. */
export interface Source {
  readonly mirror: string;
  readonly url: string;
}

/** A file that the writers certified. */
export interface PublishedFile {
  readonly digest: Digest;
  readonly size: number;
  /** The publisher's claim about the SHA-256 of each chunk. It may contradict `digest`. */
  readonly chunks: Uint8Array | undefined;
  readonly sources: readonly Source[];
}

/** Finds a file in the newest state that any mirror proves. Throws NO_SERVER, NOT_FOUND, TAKEN_DOWN. */
export async function findFile(settings: Settings): Promise<PublishedFile> {
  const { path } = settings;
  const mirrors = settings.mirrors.map((url) => openMirror(url, settings));
  const lookups = await askAll(mirrors, async (mirror) => ({
    ...(await mirror.lookUp(path)),
    mirror,
  }));
  const [newest] = lookups.sort(newestFirst);
  const { entry } = newest.proven;
  if (entry?.kind !== "file")
    throw new CodedError(
      "NOT_FOUND",
      `${path} is not a published file, or is behind a symbolic link. Tell the owner of this page.`,
    );
  const { digest, size } = entry;
  const current = lookups.filter(
    ({ proven }) => proven.entry?.kind === "file" && proven.entry.digest === digest,
  );
  const [notices, chunks] = await Promise.all([
    // The only mirror with the newest state may withhold its notices.
    askAll(mirrors, (mirror) => fetchNotices(mirror, digest, current.at(-1) ?? newest)),
    anyChunkList(current),
  ]);
  const [tree = "", ...names] = path.split("/");
  const notice = notices
    .flat()
    .find((one) => isInForce(one) && noticeCovers(one, { tree, path: names.join("/") }));
  if (notice !== undefined)
    throw new CodedError(
      "TAKEN_DOWN",
      `${path} was taken down by notice ${notice.number}: ${notice.reason}`,
    );
  // A mirror without a timely proof may still have the right bytes.
  const sources = mirrors.map(({ url }) => ({
    mirror: url,
    url: current.find(({ mirror }) => mirror.url === url)?.url ?? `${url}/${encodePath(path)}`,
  }));
  return { digest, size, chunks, sources };
}

function anyChunkList(lookups: readonly VerifiedLookup[]): Promise<Uint8Array | undefined> {
  return askAll(lookups, async (lookup) => {
    const list = await lookup.chunkList();
    if (list === undefined) throw new CodedError("NOT_FOUND", "has no chunk list");
    return list;
  }).then(
    ([list]) => list,
    () => undefined,
  );
}
