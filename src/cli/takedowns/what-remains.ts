import { type MirrorClient, requestAny } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import { call, fileLocationsEndpoint } from "../../app/shared/api/index.ts";
import { MirroredSet } from "../../core/mirror/index.ts";
import { pc } from "../lib/colours.ts";
import { printLine } from "../lib/output.ts";
import type { Subject } from "./notice-signers.ts";

const searchTimeoutMs = 5000;

/** Tells the signer what a takedown does not remove. */
export async function printWhatRemains(client: MirrorClient, subject: Subject): Promise<void> {
  printLine(
    "hosts that follow notices respond with 451, and erase the bytes after a day by default",
  );
  printLine(
    "what remains: the name, size and hash; other versions of the file; copies in caches, in backups, with downloaders, and on hosts that ignore notices. Revoke any leaked secret.",
  );
  const scope = new MirroredSet(subject.trees);
  if (scope.isAll || subject.trees.includes("*")) return;
  const others = (await findPaths(client, subject))?.filter((treePath) => {
    const { tree, path } = splitTarget(treePath);
    return !scope.has(tree, path);
  });
  if (others?.length === 0) return;
  const where =
    others === undefined
      ? "no host said whether other trees have the same bytes"
      : `a host reports the same bytes at ${others.map((path) => JSON.stringify(path)).join(", ")}`;
  printLine(
    `${pc.yellow("warning:")} ${where}. This notice leaves them available there, and by their hash. A takedown by digest covers all trees of a publisher, and an administrator's covers every tree.`,
  );
}

/** Returns paths that have or had the content, as one server claims; `undefined` if none responds. */
async function findPaths(
  { servers }: MirrorClient,
  { content: sha256 }: Subject,
): Promise<readonly string[] | undefined> {
  const found = await requestAny(servers, (server, signal) =>
    call(
      server,
      fileLocationsEndpoint,
      { sha256, name: "" },
      { deadlineMs: searchTimeoutMs, signal },
    ),
  ).catch(() => undefined);
  return found && [...new Set(found.response.places.map(({ path }) => path))];
}
