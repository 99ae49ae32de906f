import { isDeepStrictEqual } from "node:util";
import semver from "semver";
import ssri from "ssri";
import * as v from "valibot";
import { SourceError } from "../source.ts";

/** The named keys come first in what is published, in this order. Writers of earlier releases expect that. */
const manifest = v.looseObject({
  dist: v.looseObject({ tarball: v.string(), integrity: v.optional(v.unknown()) }),
});
/** What a registry says about a version. */
type Manifest = v.InferOutput<typeof manifest>;

const anything = v.record(v.string(), v.unknown());

/** Returns a function that keeps the entries of a record whose values fit a schema. */
function valid<T>(schema: v.GenericSchema<unknown, T>) {
  return (record: Readonly<Record<string, unknown>>): Record<string, T> =>
    Object.fromEntries(
      Object.entries(record).flatMap(([key, value]) => {
        const parsed = v.safeParse(schema, value);
        return parsed.success ? [[key, parsed.output] as const] : [];
      }),
    );
}

/** The published fields of a packument. Others (counts, readme, internals) change too often to be compared. */
const packument = v.object({
  name: v.string(),
  "dist-tags": v.optional(v.record(v.string(), v.string()), {}),
  // Nobody can install a version without a tarball. Old registries have some.
  versions: v.pipe(v.optional(anything, {}), v.transform(valid(manifest))),
  // `unpublished` is an object.
  time: v.optional(v.pipe(anything, v.transform(valid(v.string())))),
});
export type Packument = v.InferOutput<typeof packument>;

/** Reads a packument. Throws {@link SourceError} if it is none. */
export function readPackument(text: string, what: string): Packument {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    throw new SourceError(`${what} is not JSON`);
  }
  const parsed = v.safeParse(packument, json);
  if (!parsed.success)
    throw new SourceError(`${what} is not a packument: ${parsed.issues[0].message}`);
  return parsed.output;
}

/** Returns the entries of a record for which `keep` is true. */
function select<T>(
  record: Readonly<Record<string, T>>,
  keep: (value: T, key: string) => boolean,
): Record<string, T> {
  return Object.fromEntries(Object.entries(record).filter(([key, value]) => keep(value, key)));
}

/** Reduces a packument to some versions. `latest` must name one of them, because clients fail without it. */
export function partOf(all: Packument, versions: ReadonlySet<string>): Packument {
  const tags = select(all["dist-tags"], (version) => versions.has(version));
  const latest = tags["latest"] ?? newestOf(versions);
  const chosen = Object.entries(all.versions).filter(([version]) => versions.has(version));
  return {
    name: all.name,
    "dist-tags": latest === undefined ? tags : { ...tags, latest },
    versions: Object.fromEntries(
      chosen.map(([version, one]) => [version, published(all.name, version, one)]),
    ),
    ...(all.time && { time: select(all.time, (_, version) => versions.has(version)) }),
  };
}

/** Returns the newest version. A pre-release counts only if there is nothing else. */
function newestOf(versions: Iterable<string>): string | undefined {
  const known = [...versions].filter((version) => semver.valid(version, true) !== null);
  return semver.maxSatisfying(known, "*", true) ?? semver.rsort(known, true)[0];
}

/** Whether a published packument is part of the registry's: it has no other field, and no field twice. */
export function isPart(text: string, all: Packument): boolean {
  const part = readPackument(text, "what was published");
  if (JSON.stringify(part) !== text || part.name !== all.name) return false;
  const { latest, ...tags } = part["dist-tags"];
  return (
    Object.values(part["dist-tags"]).every((version) => Object.hasOwn(part.versions, version)) &&
    agrees(tags, all["dist-tags"]) &&
    (latest === undefined || isLatest(latest, part, all)) &&
    agrees(part.versions, all.versions, (one, other, version) =>
      [other, published(all.name, version, other)].some((form) => isDeepStrictEqual(one, form)),
    ) &&
    agrees(part.time ?? {}, all.time ?? {})
  );
}

/** Whether `whole` has each entry of `some`, with the same value. */
function agrees<T>(
  some: Readonly<Record<string, T>>,
  whole: Readonly<Record<string, T>>,
  isSame: (one: T, other: T, key: string) => boolean = isDeepStrictEqual,
): boolean {
  return Object.entries(some).every(([key, value]) => {
    const other = Object.hasOwn(whole, key) ? whole[key] : undefined;
    return other !== undefined && isSame(value, other, key);
  });
}

/** Only where a part lacks the latest version may the tag name another: its newest. */
function isLatest(latest: string, part: Packument, all: Packument): boolean {
  const known = all["dist-tags"]["latest"];
  if (latest === known) return true;
  const isLeftOut = known === undefined || !Object.hasOwn(part.versions, known);
  return isLeftOut && latest === newestOf(Object.keys(part.versions));
}

/** The file name in a tarball's address, as hosts find it to point clients to their own copy. */
const lastOf = (tarball: string): string => tarball.replace(/^.*\//, "");

/**
 * Returns the name of a tarball in the tree. Registries may use any address, even one that ends alike for all versions;
 * the name is then the one that npm gives.
 */
export function tarballName(name: string, version: string, tarball: string): string {
  const file = URL.canParse(tarball) ? lastOf(new URL(tarball).pathname) : "";
  const isUsual = /^[\w.~+-]+\.tgz$/.test(file) && file.endsWith(`-${version}.tgz`);
  return isUsual ? file : `${lastOf(name)}-${version}.tgz`;
}

/** Adds the name in the tree to an address that ends otherwise. Servers never see what follows `#`. */
function published(name: string, version: string, one: Manifest): Manifest {
  const { tarball } = one.dist;
  const file = tarballName(name, version, tarball);
  if (lastOf(tarball) === file) return one;
  return { ...one, dist: { ...one.dist, tarball: `${tarball.replace(/#.*/, "")}#/${file}` } };
}

/** Returns the address of a tarball in the tree, as this or an earlier release names it. */
export function addressOf(all: Packument, file: string): string | undefined {
  const versions = Object.entries(all.versions);
  const [, found] =
    versions.find(([version, { dist }]) => tarballName(all.name, version, dist.tarball) === file) ??
    versions.find(([, { dist }]) => lastOf(dist.tarball.replace(/[?#].*/, "")) === file) ??
    [];
  return found?.dist.tarball;
}

/** Returns the hashes of a tarball in the form of `integrity`. Old versions have only a SHA-1, in `shasum`. */
export function integrityOf({ dist }: Manifest): string | undefined {
  const { integrity, shasum } = dist;
  if (typeof integrity === "string" && ssri.parse(integrity) !== null) return integrity;
  return typeof shasum === "string" && /^[0-9a-f]{40}$/i.test(shasum)
    ? ssri.fromHex(shasum, "sha1").toString()
    : undefined;
}
