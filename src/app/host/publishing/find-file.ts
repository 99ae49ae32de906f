import type { Steps } from "../../../core/base/index.ts";
import type { ChangeList } from "../../../core/mirror/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { PublishedFile, TakedownFilter } from "../content/index.ts";

/** Returns the first file that a change list adds and that `matches`. */
export function* findFile(
  { tree, changes }: ChangeList,
  matches: (file: PublishedFile) => boolean,
): Steps<PublishedFile | undefined> {
  for (const { path, leaf } of changes) {
    yield 1;
    const file = leaf?.kind === "file" ? { tree, path, digest: leaf.digest } : undefined;
    if (file !== undefined && matches(file)) return file;
  }
  return undefined;
}

/** Returns the first file of a list, as `TREE/path`, for which this host refuses its availability vote. */
export async function withheldPath(
  list: ChangeList,
  takedowns: TakedownFilter,
): Promise<string | undefined> {
  if (takedowns.isEmpty) return undefined;
  const file = await runInSlices(findFile(list, (one) => takedowns.isBarred(one)));
  return file && `${file.tree}/${file.path}`;
}
