import type { Digest } from "../../../core/base/index.ts";
import { isTreeName, MirroredSet, parsePath } from "../../../core/mirror/index.ts";
import { call, fileLocationsEndpoint } from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";
import { findHolders } from "./listings.ts";
import { findRepository, RepositoryFiles, type RepositoryPlace } from "./repository-files.ts";

type State = Pick<RepositoryPlace, "client" | "head">;

const searchTimeoutMs = 5000;

/** Returns each `TREE/PATH` within some patterns at which an index lists a content. Servers suggest them, and proofs decide. */
export async function findListedCopies(
  state: State,
  sha256: Digest,
  patterns: readonly string[],
): Promise<readonly string[]> {
  const hints = new Set<string>();
  await requestQuorum(state.client.servers, async (server, signal) => {
    const options = { deadlineMs: searchTimeoutMs, signal };
    const { places } = await call(server, fileLocationsEndpoint, { sha256, name: "" }, options);
    for (const { path } of places) hints.add(path);
  });
  const scope = new MirroredSet(patterns);
  const listed: string[] = [];
  for (const hint of hints) {
    const [, tree = "", path = ""] = /^([^/]*)\/(.*)$/s.exec(hint) ?? [];
    const isCovered =
      isTreeName(tree) && parsePath(path).ok && (patterns.includes("*") || scope.has(tree, path));
    if (isCovered && (await isListed({ ...state, tree }, path, sha256)))
      listed.push(hint.replace(/\.metadata$/, ""));
  }
  return listed;
}

/** pip fails on a wheel whose metadata are withheld. */
async function isListed(
  place: Omit<RepositoryPlace, "directory">,
  treePath: string,
  content: Digest,
): Promise<boolean> {
  const tree = new RepositoryFiles({ ...place, directory: "" });
  const found =
    (await tree.file(treePath))?.digest === content && (await findRepository(tree, treePath));
  if (!found) return false;
  const files = new RepositoryFiles({ ...place, directory: found.directory });
  return (await findHolders(files, new Set([found.path.replace(/\.metadata$/, "")]))).size > 0;
}
