import { posix } from "node:path";
import { CodedError, shellQuote } from "../../../core/base/index.ts";
import type { Change, Leaf } from "../../../core/mirror/index.ts";
import type { Spool } from "../local/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { NoticeBoard } from "../verify/index.ts";
import type { Remote } from "./compared.ts";
import type { ImportHooks } from "./import-hooks.ts";

/**
 * Drops the changes that would add taken-down content, and reports them. The writers would refuse every import for as
 * long as the source has such a file. Returns `differences` itself if there is no notice, and otherwise `into`.
 */
export async function withoutTakenDown(
  differences: Spool<OrderedDifference>,
  { client, head, tree, warn }: Remote,
  into: Spool<OrderedDifference>,
): Promise<Spool<OrderedDifference>> {
  if (differences.length === 0) return differences;
  const takedowns = await (await NoticeBoard.open(client, await head)).lookupBelow(tree);
  if (takedowns === undefined) return differences;
  let first: string | undefined;
  for (const difference of differences) {
    const { path, after } = difference;
    await takedowns.load([after]);
    if (takedowns.find(path, after) !== undefined) first ??= path;
    else into.push(difference);
  }
  const others = differences.length - into.length - 1;
  if (first !== undefined)
    warn(
      `skipped, since the content was taken down: ${JSON.stringify(first)}${others > 0 ? ` and ${others} more` : ""}; see: smalti takedown ls`,
    );
  return into;
}

/**
 * Throws TAKEN_DOWN if a file that an import requires is taken down, or one beside them that it replaces or deletes: the
 * content of that one may return in another file.
 */
export async function refuseTakenDownRequired(
  required: ImportHooks["required"],
  differences: Iterable<OrderedDifference>,
  { client, head, tree }: Remote,
): Promise<void> {
  if (!required?.size) return;
  const takedowns = await (await NoticeBoard.open(client, await head)).lookupBelow(tree);
  if (takedowns === undefined) return;
  const refuse = async (path: string, leaf: Leaf | undefined): Promise<void> => {
    await takedowns.load([leaf]);
    if (leaf !== undefined && takedowns.find(path, leaf) !== undefined)
      throw new CodedError(
        "TAKEN_DOWN",
        `${JSON.stringify(path)} was taken down, and the import would need it or publish its content again; remove that content from the source, and before the next import run: smalti rm ${shellQuote(`${tree}/${path.split("/")[0]}`)} --max-delete 100%`,
      );
  };
  for (const [path, { leaf }] of required) await refuse(path, leaf);
  // The tree may have other files too, also at its root.
  const directories = new Set(required.keys().map((path) => posix.dirname(path)));
  directories.delete(".");
  for (const { path, before } of differences)
    if (directories.has(posix.dirname(path))) await refuse(path, before);
}

/** Throws TAKEN_DOWN if an embargoed release adds taken-down content. The writers would notice only at its end. */
export async function refuseTakenDownRelease(
  changes: AsyncIterable<Change>,
  { client, head, tree }: Remote,
): Promise<void> {
  const findNotice = await (await NoticeBoard.open(client, await head)).privateLookupBelow(tree);
  if (findNotice === undefined) return;
  for await (const { path, leaf } of changes) {
    if (findNotice(path, leaf) !== undefined)
      throw new CodedError(
        "TAKEN_DOWN",
        `the content of ${JSON.stringify(path)} was taken down; leave the file out, or see: smalti takedown ls`,
      );
  }
}
