import { foreignIndexError, type RepositoryDraft } from "./package-format.ts";

/** A client that has just read an entry point must still find the index that it names. */
const versionsKept = 32;
const hashedFile =
  /^(dists\/[^/]+\/[^/]+\/(debian-installer\/)?[^/]+\/by-hash\/SHA256\/|repodata\/)[0-9a-f]{64}[-a-z.]*$/;

/**
 * Adds files that are named by their hash to the list at `path`, and deletes the oldest of each index. Every edit writes
 * that list, so two concurrent ones conflict, even if they change different indices.
 */
export async function recordVersions(
  path: string,
  files: readonly string[],
  draft: RepositoryDraft,
): Promise<void> {
  const before = ((await draft.read(path))?.toString() ?? "").split("\n").filter(Boolean);
  if (!before.every((file) => hashedFile.test(file))) throw foreignIndexError(path);
  const counts = new Map<string, number>();
  const kept: string[] = [];
  for (const file of new Set([...files.toSorted(), ...before])) {
    const index = file.replace(/[0-9a-f]{64}/, "");
    const count = counts.get(index) ?? 0;
    counts.set(index, count + 1);
    if (count < versionsKept) kept.push(`${file}\n`);
    else await draft.write(file, undefined);
  }
  await draft.write(path, kept.length === 0 ? undefined : Buffer.from(kept.join("")));
}
