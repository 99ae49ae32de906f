import { git } from "./git-clone.ts";

/** Most addresses that a note names. */
const namedMax = 5;

/** Says what clients of the repository need that it does not have itself. */
export async function notesOf(clone: string): Promise<readonly string[]> {
  const notes: string[] = [];
  const everywhere = ":(glob)**/.gitattributes";
  // The exit code is 1 if nothing is found, and 128 if there is no commit.
  const search = ["grep", "--name-only", "-e", "filter=lfs", "HEAD", "--", everywhere];
  if ((await git(clone, search, { fine: [1, 128] })).length > 0)
    notes.push(
      "files in Git LFS are not part of the repository: clients fetch them from its LFS server",
    );
  const modules = ["config", "--blob=HEAD:.gitmodules", "--get-regexp", "^submodule\\..*\\.url$"];
  const urls = (await git(clone, modules, { fine: [1, 128] })).toString().trim().split("\n");
  const beside = urls.map((line) => line.split(" ")[1] ?? "").filter((url) => /^\.\.?\//.test(url));
  if (beside.length > 0)
    notes.push(
      `submodules at relative addresses must be imported beside this repository: ${beside.slice(0, namedMax).join(", ")}${beside.length > namedMax ? " …" : ""}`,
    );
  return notes;
}
