import { isDeepStrictEqual } from "node:util";
import ssri from "ssri";
import * as v from "valibot";
import { newestOf } from "../../repository-layout/index.ts";
import { SourceError } from "../source-error.ts";

/** The listed keys come first in the published JSON, in this order. Writers of earlier releases expect that. */
const manifestSchema = v.looseObject({
  dist: v.looseObject({ tarball: v.string(), integrity: v.optional(v.unknown()) }),
});
/** A registry's metadata for one version. */
type Manifest = v.InferOutput<typeof manifestSchema>;

const anyRecord = v.record(v.string(), v.unknown());

/** Returns a function that keeps the entries of a record whose values fit a schema. */
function keepValid<T>(schema: v.GenericSchema<unknown, T>) {
  return (record: Readonly<Record<string, unknown>>): Record<string, T> =>
    Object.fromEntries(
      Object.entries(record).flatMap(([key, value]) => {
        const parsed = v.safeParse(schema, value);
        return parsed.success ? [[key, parsed.output] as const] : [];
      }),
    );
}

/** The published fields of a packument. Others (counts, readme, internals) change too often to be compared. */
const packumentSchema = v.object({
  name: v.string(),
  "dist-tags": v.optional(v.record(v.string(), v.string()), {}),
  // A version without a tarball cannot be installed. Old registries have some.
  versions: v.pipe(v.optional(anyRecord, {}), v.transform(keepValid(manifestSchema))),
  // `unpublished` is an object.
  time: v.optional(v.pipe(anyRecord, v.transform(keepValid(v.string())))),
});
/** A registry's document about one package. */
export type Packument = v.InferOutput<typeof packumentSchema>;

/** Parses a packument (npm's metadata document for a package). Throws {@link SourceError} if it is malformed. */
export function readPackument(text: string, label: string): Packument {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    throw new SourceError(`${label} is not JSON`);
  }
  const parsed = v.safeParse(packumentSchema, json);
  if (!parsed.success)
    throw new SourceError(`${label} is not a packument: ${parsed.issues[0].message}`);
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
export function selectVersions(upstream: Packument, versions: ReadonlySet<string>): Packument {
  const tags = select(upstream["dist-tags"], (version) => versions.has(version));
  const latest = tags["latest"] ?? newestOf(versions);
  const chosen = Object.entries(upstream.versions).filter(([version]) => versions.has(version));
  return {
    name: upstream.name,
    "dist-tags": latest === undefined ? tags : { ...tags, latest },
    versions: Object.fromEntries(
      chosen.map(([version, manifest]) => [
        version,
        withTreeName(upstream.name, version, manifest),
      ]),
    ),
    ...(upstream.time && { time: select(upstream.time, (_, version) => versions.has(version)) }),
  };
}

/** Whether a published packument is a subset of the registry's: it has no other field, and no field twice. */
export function isSubsetOfPackument(text: string, upstream: Packument): boolean {
  const subset = readPackument(text, "the published index.json");
  if (JSON.stringify(subset) !== text || subset.name !== upstream.name) return false;
  const { latest, ...tags } = subset["dist-tags"];
  return (
    Object.values(subset["dist-tags"]).every((version) =>
      Object.hasOwn(subset.versions, version),
    ) &&
    isSubset(tags, upstream["dist-tags"]) &&
    (latest === undefined || isLatest(latest, subset, upstream)) &&
    isSubset(subset.versions, upstream.versions, (claimed, actual, version) =>
      [actual, withTreeName(upstream.name, version, actual)].some((form) =>
        isDeepStrictEqual(claimed, form),
      ),
    ) &&
    isSubset(subset.time ?? {}, upstream.time ?? {})
  );
}

/** Whether `whole` has each entry of `subset`, with the same value. */
function isSubset<T>(
  subset: Readonly<Record<string, T>>,
  whole: Readonly<Record<string, T>>,
  isSame: (claimed: T, actual: T, key: string) => boolean = (a, b) => isDeepStrictEqual(a, b),
): boolean {
  return Object.entries(subset).every(([key, value]) => {
    const actual = Object.hasOwn(whole, key) ? whole[key] : undefined;
    return actual !== undefined && isSame(value, actual, key);
  });
}

/** The tag may name another version only if the subset lacks the latest one. It must then name the subset's newest. */
export function isLatest(latest: string, subset: Packument, upstream: Packument): boolean {
  const upstreamLatest = upstream["dist-tags"]["latest"];
  if (latest === upstreamLatest) return true;
  const isOmitted = upstreamLatest === undefined || !Object.hasOwn(subset.versions, upstreamLatest);
  return isOmitted && latest === newestOf(Object.keys(subset.versions));
}

/** The file name in a tarball's URL, as hosts extract it to point clients to their own copy. */
const lastSegment = (tarball: string): string => tarball.replace(/^.*\//, "");

/**
 * Returns the name of a tarball in the tree. Registries may use any URL, even one with the same ending for all
 * versions; the name is then the one that npm would give.
 */
export function tarballName(name: string, version: string, tarball: string): string {
  const file = URL.canParse(tarball) ? lastSegment(new URL(tarball).pathname) : "";
  const isUsual = /^[\w.~+-]+\.tgz$/.test(file) && file.endsWith(`-${version}.tgz`);
  return isUsual ? file : `${lastSegment(name)}-${version}.tgz`;
}

/** Appends the name in the tree as a fragment, if the URL ends differently. Servers never see what follows `#`. */
function withTreeName(name: string, version: string, manifest: Manifest): Manifest {
  const { tarball } = manifest.dist;
  const file = tarballName(name, version, tarball);
  if (lastSegment(tarball) === file) return manifest;
  return {
    ...manifest,
    dist: { ...manifest.dist, tarball: `${tarball.replace(/#.*/, "")}#/${file}` },
  };
}

/** Returns the registry's URL for a tarball in the tree, as this or an earlier release names it. */
export function tarballUrl(upstream: Packument, file: string): string | undefined {
  const versions = Object.entries(upstream.versions);
  const [, found] =
    versions.find(
      ([version, { dist }]) => tarballName(upstream.name, version, dist.tarball) === file,
    ) ??
    versions.find(([, { dist }]) => lastSegment(dist.tarball.replace(/[?#].*/, "")) === file) ??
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
