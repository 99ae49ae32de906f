// Reads an npm tarball, and derives what a registry adds to its `package.json`.

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { posix } from "node:path";
import validVersion from "semver/functions/valid.js";
import { readTarball } from "./archives.ts";
import { demand, type InspectedPackage, type PackageFile, validField } from "./package-format.ts";

type Json = Readonly<Record<string, unknown>>;

/** The text of an index entry is the JSON of this. */
export interface NpmEntry {
  readonly version: string;
  readonly manifest: Json & { readonly dist: Json & { readonly tarball: string } };
  readonly time?: string | undefined;
  /** Without `latest`, the highest stable version gets that tag. */
  readonly tags: readonly string[];
  readonly isAdded?: true | undefined;
}

/** Every later edit must be able to write a manifest again, and clients download those of all versions. */
const manifestMax = { depth: 32, objects: 30_000, bytes: 1024 * 1024 };

/** The path of a version in a repository. */
export const tarballPath = (name: string, version: string): string =>
  `${name}/-/${posix.basename(name)}-${version}.tgz`;

const isObject = (value: unknown): value is Json => typeof value === "object" && value !== null;
const isShallow = (value: unknown, depth: number): boolean =>
  !isObject(value) || (depth > 0 && Object.values(value).every((one) => isShallow(one, depth - 1)));

function commandsOf(name: string, { bin, directories }: Json, files: readonly string[]): unknown {
  const directory = isObject(directories) ? directories["bin"] : undefined;
  // Normalising a path takes quadratic time.
  demand(
    [bin, directory].every((path) => typeof path !== "string" || path.length <= 4096),
    "the path of its commands is too long",
  );
  if (typeof bin === "string") return { [posix.basename(name)]: posix.normalize(bin) };
  if (Array.isArray(bin))
    return Object.fromEntries((listOf(bin) ?? []).map((path) => [posix.basename(path), path]));
  if (bin !== undefined || typeof directory !== "string") return textsOf(bin);
  const prefix = posix.join("/", directory, "/").slice(1);
  const commands = files.filter(
    (path) => path.startsWith(prefix) && !/(^|\/)\./.test(path.slice(prefix.length)),
  );
  return Object.fromEntries(commands.sort().map((path) => [posix.basename(path), path]));
}

/** Returns a tag that no client takes for a range. Throws BAD_PACKAGE. */
export const validTag = (tag: unknown): string =>
  validField("tag", tag, /^(?!v?\d+(\.|$)|x$|constructor$)[a-z0-9][\w.+~-]*$/i);

const textsOf = (value: unknown): Json | undefined =>
  isObject(value) && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).filter(([, one]) => typeof one === "string"))
    : undefined;
const listOf = (value: unknown): readonly string[] | undefined =>
  value === undefined ? undefined : [value].flat().filter((one) => typeof one === "string");

/** Clients parse these fields of all versions. One of another type could make them fail for the whole name. */
function respelledFields(json: Json): Json {
  const maps = ["dependencies", "optionalDependencies", "peerDependencies", "devDependencies"];
  const { deprecated } = json;
  return {
    ...Object.fromEntries([...maps, "engines"].map((key) => [key, textsOf(json[key])])),
    ...Object.fromEntries(["os", "cpu", "libc"].map((key) => [key, listOf(json[key])])),
    deprecated: typeof deprecated === "string" ? deprecated : undefined,
  };
}

/** `npm publish` gives a native addon this script, and Yarn relies on that. */
function scriptsOf(json: Json, files: readonly string[]): Json | undefined {
  const own = textsOf(json["scripts"]);
  const isAddon = files.includes("binding.gyp") && json["gypfile"] !== false;
  return isAddon && !own?.["install"] && !own?.["preinstall"]
    ? { ...own, install: "node-gyp rebuild" }
    : own;
}

async function hashesOf(file: string): Promise<Json> {
  const [sha1, sha512] = [createHash("sha1"), createHash("sha512")];
  for await (const piece of createReadStream(file))
    for (const hash of [sha1, sha512]) hash.update(piece);
  return { integrity: `sha512-${sha512.digest("base64")}`, shasum: sha1.digest("hex") };
}

/** Returns the path of an npm package, and its entry; `undefined` for a tarball without `package.json`. */
export async function inspectNpm(file: PackageFile): Promise<InspectedPackage | undefined> {
  // npm drops the first component of each path, whatever it is, and the last member at a path wins.
  const { names, content } = await readTarball(file, /^[^/]*\/+(\.\/+)*package\.json$/);
  if (content === undefined) return undefined;
  demand(content.length <= manifestMax.bytes, "its package.json is longer than 1 MiB");
  demand(
    content.filter((byte) => byte === 0x7b || byte === 0x5b).length <= manifestMax.objects,
    "its package.json has too many objects",
  );
  const json: unknown = JSON.parse(new TextDecoder().decode(content));
  demand(
    isObject(json) && isShallow(json, manifestMax.depth),
    "its package.json is no object, or nested too deeply",
  );
  const name = validField("name", json["name"], /^(@[a-z0-9~_-][\w.~-]*\/)?(?!-$)[\w~-][\w.~-]*$/i);
  const version = validVersion(validField("version", json["version"], /^[\w.+-]+$/), true);
  demand(version !== null, "its version is no semantic version");
  const files = names.map((path) => path.replace(/^[^/]*\/+(\.\/+)*/, ""));
  const scripts = scriptsOf(json, files);
  const path = tarballPath(name, version);
  const manifest = {
    dist: { tarball: `./-/${posix.basename(path)}`, ...(await hashesOf(file.file)) },
    ...Object.fromEntries(Object.entries(json).filter(([key]) => !/^(_|dist$|readme$)/.test(key))),
    ...respelledFields(json),
    version,
    bin: commandsOf(name, json, files),
    bundleDependencies: json["bundleDependencies"] ?? json["bundledDependencies"],
    scripts,
    hasInstallScript:
      ["preinstall", "install", "postinstall"].some((one) => scripts?.[one]) || undefined,
    _hasShrinkwrap: files.includes("npm-shrinkwrap.json"),
  };
  const tag = isObject(json["publishConfig"]) ? json["publishConfig"]["tag"] : undefined;
  const tags = tag === undefined || tag === "latest" ? [] : [validTag(tag)];
  const text = JSON.stringify({ version, manifest, tags, isAdded: true } satisfies NpmEntry);
  demand(text.length <= 2 * manifestMax.bytes, "it has too many commands");
  return { path, index: `${name}/index.json`, text };
}
