import { git } from "./git-command.ts";

/** Maximum number of URLs that a note lists. */
const listedMax = 5;

/** Returns notes on content that clients need and the repository does not contain: LFS files and submodules. */
export async function findExternalContent(clone: string): Promise<readonly string[]> {
  const notes: string[] = [];
  const attributesGlob = ":(glob)**/.gitattributes";
  // The exit code is 1 if nothing is found, and 128 if there is no commit.
  const search = ["grep", "--name-only", "-e", "filter=lfs", "HEAD", "--", attributesGlob];
  if ((await git(clone, search, { allowedExitCodes: [1, 128] })).length > 0)
    notes.push(
      "files in Git LFS are not part of the repository: clients fetch them from its LFS server",
    );
  const modules = ["config", "--blob=HEAD:.gitmodules", "--get-regexp", "^submodule\\..*\\.url$"];
  const urls = (await git(clone, modules, { allowedExitCodes: [1, 128] }))
    .toString()
    .trim()
    .split("\n");
  const relativeUrls = urls
    .map((line) => line.split(" ")[1] ?? "")
    .filter((url) => /^\.\.?\//.test(url));
  if (relativeUrls.length > 0)
    notes.push(
      `submodules at relative addresses must be imported beside this repository: ${relativeUrls.slice(0, listedMax).join(", ")}${relativeUrls.length > listedMax ? " …" : ""}`,
    );
  return notes;
}
