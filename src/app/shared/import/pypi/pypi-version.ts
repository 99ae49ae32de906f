/** A version as in PEP 440, appendix B, with all spellings that installers accept. */
const spelling =
  /^v?(?:(?<epoch>\d+)!)?(?<release>\d+(?:\.\d+)*)(?:[-_.]?(?<pre>alpha|a|beta|b|preview|pre|rc|c)[-_.]?(?<preNumber>\d*))?(?:-(?<postAlone>\d+)|[-_.]?(?<post>post|rev|r)[-_.]?(?<postNumber>\d*))?(?:[-_.]?(?<dev>dev)[-_.]?(?<devNumber>\d*))?(?:\+(?<local>[a-z0-9]+(?:[-_.][a-z0-9]+)*))?$/i;

const stages: Readonly<Record<string, string>> = {
  alpha: "a",
  beta: "b",
  c: "rc",
  pre: "rc",
  preview: "rc",
};

const numberOf = (digits: string | undefined): string =>
  (digits ?? "").replace(/^0+(?=\d)/, "") || "0";

interface Normal {
  readonly version: string;
  readonly local: string | undefined;
}

/** Returns the one spelling of a version, and apart from it the local label. Old versions may have no such form. */
function normalOf(text: string): Normal {
  const parts = spelling.exec(text)?.groups;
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
  const numbers = release.split(".").map(numberOf).join(".");
  const stage = pre?.toLowerCase();
  const version = [
    `${numberOf(epoch)}!${numbers.replace(/(\.0)+$/, "")}`,
    stage === undefined ? "" : `${stages[stage] ?? stage}${numberOf(preNumber)}`,
    post === undefined && postAlone === undefined ? "" : `post${numberOf(postAlone ?? postNumber)}`,
    dev === undefined ? "" : `dev${numberOf(devNumber)}`,
  ].join(".");
  const local = parts["local"]?.toLowerCase().split(/[-_.]/).map(labelOf).join(".");
  return { version, local };
}

const labelOf = (part: string): string => (/^\d+$/.test(part) ? numberOf(part) : part);

/** Whether `NAME==wanted` installs the version `found` (PEP 440, "Version matching"). */
export function matches(found: string, wanted: string): boolean {
  const [one, other] = [normalOf(found), normalOf(wanted)];
  return one.version === other.version && (other.local === undefined || one.local === other.local);
}

const archive = /\.(whl|zip|egg|exe|msi|rpm|deb|dmg|t(ar\.)?(gz|bz2|xz|lz|lzma|Z)|tbz|tlz|tar)$/i;
/** What old tools put between the version and the type of a file. */
const platform = /(\.(win|linux|macosx)[-\w.]*)?(-py\d[\d.]*)?$/;

/** Whether a file name is that of a release, by its type. Pages also link to other things. */
export function isRelease(filename: string): boolean {
  return archive.test(filename);
}

/** Returns the version in a file name: the part after the project's normalised name, up to the tags of a wheel. */
export function versionOf(filename: string, project: string): string {
  const stem = filename.replace(archive, "");
  const rest = stem.replace(new RegExp(`^${project.replaceAll("-", "[-_.]+")}-`, "i"), "");
  return filename.endsWith(".whl") ? (rest.split("-", 1)[0] ?? "") : rest.replace(platform, "");
}
