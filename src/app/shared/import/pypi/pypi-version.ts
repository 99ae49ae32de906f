/** A version as in PEP 440, appendix B, with all spellings that installers accept. */
const versionPattern =
  /^v?(?:(?<epoch>\d+)!)?(?<release>\d+(?:\.\d+)*)(?:[-_.]?(?<pre>alpha|a|beta|b|preview|pre|rc|c)[-_.]?(?<preNumber>\d*))?(?:-(?<postAlone>\d+)|[-_.]?(?<post>post|rev|r)[-_.]?(?<postNumber>\d*))?(?:[-_.]?(?<dev>dev)[-_.]?(?<devNumber>\d*))?(?:\+(?<local>[a-z0-9]+(?:[-_.][a-z0-9]+)*))?$/i;

const stages: Readonly<Record<string, string>> = {
  alpha: "a",
  beta: "b",
  c: "rc",
  pre: "rc",
  preview: "rc",
};

const normaliseNumber = (digits: string | undefined): string =>
  (digits ?? "").replace(/^0+(?=\d)/, "") || "0";

interface NormalisedVersion {
  readonly version: string;
  readonly local: string | undefined;
}

/**
 * Returns the canonical spelling of a version, and its local label separately. Old versions may have no canonical form.
 */
function normalise(text: string): NormalisedVersion {
  const parts = versionPattern.exec(text)?.groups;
  if (parts === undefined) return { version: text, local: undefined };
  const {
    epoch,
    release = "",
    pre,
    preNumber,
    postAlone,
    post,
    postNumber,
    dev,
    devNumber,
  } = parts;
  const numbers = release.split(".").map(normaliseNumber).join(".");
  const stage = pre?.toLowerCase();
  const version = [
    `${normaliseNumber(epoch)}!${numbers.replace(/(\.0)+$/, "")}`,
    stage === undefined ? "" : `${stages[stage] ?? stage}${normaliseNumber(preNumber)}`,
    post === undefined && postAlone === undefined
      ? ""
      : `post${normaliseNumber(postAlone ?? postNumber)}`,
    dev === undefined ? "" : `dev${normaliseNumber(devNumber)}`,
  ].join(".");
  const local = parts["local"]?.toLowerCase().split(/[-_.]/).map(normaliseLabel).join(".");
  return { version, local };
}

const normaliseLabel = (part: string): string =>
  /^\d+$/.test(part) ? normaliseNumber(part) : part;

/** Whether `NAME==requested` installs the version `found` (PEP 440, "Version matching"). */
export function matches(found: string, requested: string): boolean {
  const actual = normalise(found);
  const expected = normalise(requested);
  return (
    actual.version === expected.version &&
    (expected.local === undefined || actual.local === expected.local)
  );
}

const archive = /\.(whl|zip|egg|exe|msi|rpm|deb|dmg|t(ar\.)?(gz|bz2|xz|lz|lzma|Z)|tbz|tlz|tar)$/i;
/** What old tools put between the version and the type of a file. */
const platform = /(\.(win|linux|macosx)[-\w.]*)?(-py\d[\d.]*)?$/;

/** Whether a file name has the extension of a distribution. Pages also link to other things. */
export function isRelease(filename: string): boolean {
  return archive.test(filename);
}

/** Returns the version in a file name: the part after the project's normalised name, up to the tags of a wheel. */
export function versionOf(filename: string, project: string): string {
  const stem = filename.replace(archive, "");
  const rest = stem.replace(new RegExp(`^${project.replaceAll("-", "[-_.]+")}-`, "i"), "");
  return filename.endsWith(".whl") ? (rest.split("-", 1)[0] ?? "") : rest.replace(platform, "");
}

/** Normalises a name as in PEP 503. */
export const normaliseName = (name: string): string => name.toLowerCase().replace(/[-_.]+/g, "-");

/** Equal for all spellings of one version. */
export function canonicalVersion(text: string): string {
  const { version, local = "" } = normalise(text);
  return `${version}+${local}`;
}

/** Returns the parts by which versions are ordered (PEP 440, "Summary of permitted suffixes and relative ordering"). */
function orderOf(text: string): readonly (readonly (bigint | string)[])[] {
  const { version, local } = normalise(text);
  const [, epoch, release = "", stage, pre, post, dev] =
    /^(\d+)!([\d.]+)\.(?:(a|b|rc)(\d+))?\.(?:post(\d+))?\.(?:dev(\d+))?$/.exec(version) ?? [];
  if (epoch === undefined) return [[-1n], [text]];
  const stageless = post === undefined && dev !== undefined ? -1 : 3;
  return [
    [BigInt(epoch)],
    release.split(".").map(BigInt),
    [stage === undefined ? stageless : ["a", "b", "rc"].indexOf(stage), pre ?? 0].map(BigInt),
    [post ?? -1, dev === undefined, dev ?? 0].map(BigInt),
    local?.split(".").map((part) => (/^\d+$/.test(part) ? BigInt(part) : part)) ?? [],
  ];
}

/** A missing part comes before a text, and that before a number. */
function compareParts(a: bigint | string | undefined, b: bigint | string | undefined): number {
  const rank = (part: unknown): number => ["undefined", "string", "bigint"].indexOf(typeof part);
  return rank(a) - rank(b) || Number((a ?? 0) > (b ?? 0)) - Number((a ?? 0) < (b ?? 0));
}

/** Negative if `a` is older. An invalid version is older than all valid ones. */
export function comparePythonVersions(a: string, b: string): number {
  const other = orderOf(b);
  for (const [i, parts] of orderOf(a).entries())
    for (let j = 0; j < Math.max(parts.length, other[i]?.length ?? 0); j++) {
      const order = compareParts(parts[j], other[i]?.[j]);
      if (order !== 0) return order;
    }
  return 0;
}

/** Whether installers take a version only on request. */
export const isPrerelease = (text: string): boolean =>
  /\.(a|b|rc|dev)\d/.test(normalise(text).version);
