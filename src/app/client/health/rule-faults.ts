import { limits } from "../../../core/base/index.ts";
import {
  areExclusive,
  isCovered,
  parsePath,
  type SignatureForm,
  type SigningRule,
  signatureFilePaths,
  writeRule,
} from "../../../core/mirror/index.ts";

/** Names of files that are never text. */
const binaryName = /\.(iso|img|tar|t?gz|bz2|xz|zst|zip|deb|rpm|apk|whl|jar|exe|dmg)$/;

/** Whether a format signs a short text itself, instead of the hash of any file. */
export const isTextFormat = (form: SignatureForm): boolean => form === "signify" || form === "note";

/** Why no file could get a useful signature from a rule; `undefined` if one could. */
export function ruleFault(rule: SigningRule): string | undefined {
  const { form, path, days, keepsSignatures } = rule;
  if (keepsSignatures && !(form === "openpgp" && path.at(-1) === "Release"))
    return "--keep-signatures applies only to apt Release files";
  if (keepsSignatures && days !== undefined)
    return "--days rewrites Valid-Until every day, which would invalidate the signature that --keep-signatures keeps; omit --days, and write Valid-Until into Release yourself";
  // The caller reports these as syntax errors.
  if (path.length === 0 || path.includes("")) return undefined;
  const example = path.join("/");
  const invalid = [example, ...signatureFilePaths(form, example)]
    .map(parsePath)
    .find(({ ok }) => !ok);
  if (invalid?.ok === false)
    return `a tree cannot store such a file with its signature: ${invalid.error.detail}`;
  return nameFault(form, path.at(-1) ?? "");
}

function nameFault(form: SignatureForm, name: string): string | undefined {
  const ending = name.slice(name.lastIndexOf("*") + 1);
  const mayBeNarinfo =
    name.endsWith(".narinfo") || (name.includes("*") && ".narinfo".endsWith(ending));
  if (form === "nix" && !mayBeNarinfo)
    return "nix signs only .narinfo files; choose another format with --as";
  if (form === "openpgp" && (name === "InRelease" || name === "Release.gpg"))
    return `the writers generate ${name}; name the Release file instead`;
  if (isTextFormat(form) && binaryName.test(name))
    return `${form} signs only texts of up to ${limits.signedBytesMax} bytes; sign a list of checksums, or use --as minisign`;
  return undefined;
}

/** A rule, and the name of its key. */
export interface NamedRule {
  readonly name: string;
  readonly rule: SigningRule;
}

/** Whether `first` takes every file of `second`, and gives it another signature than `second` would. */
export function overrides(first: NamedRule, second: NamedRule): boolean {
  const a = first.rule;
  const b = second.rule;
  if (a.tree !== b.tree || !areExclusive(a.form, b.form)) return false;
  if (first.name === second.name && writeRule({ ...a, path: b.path }) === writeRule(b))
    return false;
  // As a path, a `*` is matched only by a wildcard. Each `**` is tried with no names, one, and more than `a` has.
  return [0, 1, a.path.length + 1].every((depth) => {
    const names = b.path.flatMap((name) => (name === "**" ? Array<string>(depth).fill("*") : name));
    return isCovered(a, names.join("/"));
  });
}
