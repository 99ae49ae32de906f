// Adapts published indices of npm and pip to one server. Any publisher may have written them.

import compareVersions from "semver/functions/compare.js";
import validVersion from "semver/functions/valid.js";

type Json = Record<string, unknown>;

const asObject = (value: unknown): Json =>
  typeof value === "object" && value !== null ? (value as Json) : {};

/** Parses JSON. Anything but an object counts as an empty one. */
export function parseLeniently(text: string): Json {
  try {
    return asObject(JSON.parse(text));
  } catch {
    return {};
  }
}

/** The file name in the URL of a tarball. */
export function tarballName(url: unknown): string | undefined {
  return typeof url === "string" ? url.slice(url.lastIndexOf("/") + 1) : undefined;
}

function tarballOf(manifest: unknown): string | undefined {
  return tarballName(asObject(asObject(manifest)["dist"])["tarball"]);
}

/** The file names in a packument. */
export const tarballsIn = (packument: Json): readonly string[] =>
  Object.values(asObject(packument["versions"])).flatMap((manifest) => tarballOf(manifest) ?? []);

/** The file names in a packument, or in the JSON page of a Python project. */
export function listedFiles(text: string): readonly unknown[] {
  const json = parseLeniently(text);
  return Array.isArray(json["files"])
    ? json["files"].map((file) => asObject(file)["filename"])
    : tarballsIn(json);
}

/** Changes the URLs of a packument. `urlOf` returns `"omit"` to drop a version, and `undefined` to leave it as it is. */
export function pointTarballs(packument: Json, urlOf: (file: string) => string | undefined): void {
  const [versions, tags] = [asObject(packument["versions"]), asObject(packument["dist-tags"])];
  const omitted = new Set<unknown>();
  for (const [version, manifest] of Object.entries(versions)) {
    const file = tarballOf(manifest);
    const url = file && urlOf(file);
    if (url === "omit" && delete versions[version]) omitted.add(version);
    else if (url) asObject(asObject(manifest)["dist"])["tarball"] = url;
  }
  for (const tag of Object.keys(tags).filter((one) => omitted.has(tags[one])))
    tags[tag] = tag === "latest" ? newestOf(Object.keys(versions)) : undefined;
}

/** Returns the newest version. A pre-release counts only if there is nothing else. */
export function newestOf(versions: Iterable<string>): string | undefined {
  const valid = [...versions]
    .filter((one) => validVersion(one, true) !== null)
    .sort((a, b) => compareVersions(b, a, true));
  return valid.find((one) => !validVersion(one, true)?.includes("-")) ?? valid[0];
}

/** Removes files from the page of a Python project: JSON, or HTML with one link on each line. */
export function withoutFiles(page: string, names: ReadonlySet<unknown>): string {
  const json = parseLeniently(page);
  if (Array.isArray(json["files"]))
    return JSON.stringify({
      ...json,
      files: json["files"].filter((file) => !names.has(asObject(file)["filename"])),
    });
  return page
    .split("\n")
    .filter((line) => !names.has(/^<a [^<>]*>([^<>]*)<\/a><br>$/.exec(line)?.[1]))
    .join("\n");
}
