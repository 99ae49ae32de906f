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
