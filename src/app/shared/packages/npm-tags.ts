// The tags, times and deprecations of one npm package.

import { CodedError } from "../../../core/base/index.ts";
import { newestOf } from "../repository-layout/index.ts";
import { type NpmEntry, validTag } from "./npm-package.ts";
import type { IndexEdit, PackageFormat } from "./package-format.ts";

/** A change to what a packument says about published versions. */
export type NpmAmendment =
  | { readonly kind: "tag"; readonly tag: string; readonly version: string | undefined }
  /** An empty message ends a deprecation. */
  | { readonly kind: "deprecate"; readonly version: string; readonly message: string };

type Entries = Map<string, NpmEntry>;

const parseAll = (texts: ReadonlyMap<string, string>): Entries =>
  new Map(Array.from(texts, ([path, text]) => [path, JSON.parse(text) as NpmEntry]));

function latestOf(entries: Entries): string | undefined {
  const all = [...entries.values()];
  const tagged = all.find(({ tags }) => tags.includes("latest"));
  return tagged?.version ?? newestOf(all.map(({ version }) => version));
}

function moveTag(entries: Entries, tag: string, version: string | undefined): void {
  for (const [path, entry] of entries) {
    const others = entry.tags.filter((one) => one !== tag);
    entries.set(path, {
      ...entry,
      tags: entry.version === version ? [...others, tag].sort() : others,
    });
  }
}

const textsOf = (entries: Entries): Map<string, string> =>
  new Map(Array.from(entries, ([path, entry]) => [path, JSON.stringify(entry)]));

/** Gives a new entry the tag of its upload, in place of that in its `package.json`. Throws BAD_PACKAGE. */
export function withNpmTag(
  text: string,
  tag: string,
): Readonly<Record<"text" | "version", string>> {
  const entry = {
    ...(JSON.parse(text) as NpmEntry),
    tags: tag === "latest" ? [] : [validTag(tag)],
  };
  return { text: JSON.stringify(entry), version: entry.version };
}

/** Implements `PackageFormat.merge`. A version with a tag of its own does not become the latest. */
export function mergeNpm(
  listed: ReadonlyMap<string, string>,
  added: ReadonlyMap<string, string>,
  { timeMs, describe }: { readonly timeMs: number } & Pick<PackageFormat, "describe">,
): IndexEdit {
  const [entries, time] = [parseAll(listed), new Date(timeMs).toISOString()];
  const fresh = [...parseAll(added)].filter(([path]) => !listed.has(path));
  const untagged = fresh.flatMap(([, { version, tags }]) => (tags.length === 0 ? version : []));
  const latest = newestOf([latestOf(entries) ?? "", ...untagged]);
  // Yarn refuses a version without a time.
  for (const [path, entry] of entries)
    if (entry.time === undefined && describe(path, listed.get(path) ?? "").isAdded)
      entries.set(path, { ...entry, time, isAdded: true });
  for (const [path, entry] of fresh) {
    entries.set(path, { ...entry, time });
    for (const tag of entry.tags) moveTag(entries, tag, entry.version);
  }
  if (fresh.length > 0) moveTag(entries, "latest", latest);
  return textsOf(entries);
}

/** Returns the entries of a package after some amendments. Throws NOT_FOUND, BAD_PACKAGE. */
export function amendNpm(
  listed: ReadonlyMap<string, string>,
  amendments: readonly NpmAmendment[],
): ReadonlyMap<string, string> {
  const entries = parseAll(listed);
  for (const amendment of amendments) {
    const found = [...entries].find(([, { version }]) => version === amendment.version);
    if (found === undefined && amendment.version !== undefined)
      throw new CodedError(
        "NOT_FOUND",
        `the package has no version ${JSON.stringify(amendment.version)}`,
      );
    if (amendment.kind === "tag") moveTag(entries, validTag(amendment.tag), amendment.version);
    else if (found !== undefined) {
      const manifest = { ...found[1].manifest, deprecated: amendment.message || undefined };
      entries.set(found[0], { ...found[1], manifest });
    }
  }
  // An import would undo the amendments, and leaves an added name alone.
  const [first] =
    amendments.length === 0 || entries.values().some(({ isAdded }) => isAdded) ? [] : entries;
  if (first !== undefined) entries.set(first[0], { ...first[1], isAdded: true });
  return textsOf(entries);
}
