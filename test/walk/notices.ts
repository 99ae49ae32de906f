import { type Model, type Notice, type TreeFile, trees } from "./model.ts";

/** What takedowns mean for the files of the model. */

const covers = (notice: Notice, tree: string, text: string): boolean =>
  notice.text === text && (notice.trees?.includes(tree) ?? true);

export function wasTakenDown({ notices }: Model, tree: string, text: string): boolean {
  return notices.some((notice) => covers(notice, tree, text));
}

/** The notice that is in force for a text in a tree. */
export function noticeFor({ notices }: Model, tree: string, text: string): Notice | undefined {
  return notices.find((notice) => !notice.isLifted && covers(notice, tree, text));
}

/** Whether a notice covers a file, or did so while the file was published. Then every copy may be gone. */
export function mayBeErased(model: Model, { tree, path, text }: TreeFile): boolean {
  return (
    noticeFor(model, tree, text) !== undefined || model.noticed.get(`${tree}/${path}`) === text
  );
}

export function filesOf({ files }: Model): readonly TreeFile[] {
  return [...files].flatMap(([tree, paths]) =>
    [...paths].map(([path, text]) => ({ tree, path, text })),
  );
}

export function readableFiles(model: Model): readonly TreeFile[] {
  return filesOf(model).filter((file) => !mayBeErased(model, file));
}

/** The trees without a file that may be gone although no notice is in force. Only they can be downloaded whole. */
export function completeTrees(model: Model): readonly string[] {
  const mayLack = (tree: string): boolean =>
    [...model.noticed].some(
      ([name, text]) => name.startsWith(`${tree}/`) && noticeFor(model, tree, text) === undefined,
    );
  return trees.filter((tree) => !mayLack(tree));
}

/** Whether hosts may lack content that they erased before its notice was lifted. */
export function mayHaveErased({ mayCollect, notices }: Model): boolean {
  return mayCollect && notices.some(({ isLifted }) => isLifted);
}
