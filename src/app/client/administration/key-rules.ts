import { limits } from "../../../core/base/index.ts";
import {
  logRule,
  noRule,
  readRule,
  type SignatureForm,
  signatureForms,
  writeRule,
} from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { ruleFault } from "../health/index.ts";

/** The options of `smalti key sign` that become part of a signing rule. */
export interface SigningTerms {
  readonly as?: SignatureForm;
  readonly days?: number;
  readonly timeout?: number;
  readonly keepSignatures?: true;
}

/** Formats a stored signing rule for display. */
export function patternText(pattern: string): string {
  if (pattern === logRule) return "the log";
  const rule = readRule(pattern);
  if (rule === undefined) return "";
  const days = rule.days === undefined ? "" : `, for ${rule.days} days`;
  const timeout = rule.timeoutS === undefined ? "" : `, timeout ${rule.timeoutS} s`;
  return `${rule.tree}/${rule.path.join("/")} (${rule.form}${days}${timeout}${rule.keepsSignatures ? ", keeps signatures" : ""})`;
}

/** Formats a stored signing rule for JSON output. */
export function patternJson(pattern: string): object {
  const rule = readRule(pattern);
  if (rule === undefined) return { log: true };
  const { form, tree, path, days, timeoutS, keepsSignatures } = rule;
  return {
    as: form,
    files: `${tree}/${path.join("/")}`,
    days,
    patienceS: timeoutS,
    keepsSignatures,
  };
}

/** The signature format that programs expect for a file of this name. */
function defaultFormat(pattern: string): SignatureForm {
  if (/(^|\/)(Release|repomd\.xml)$/.test(pattern)) return "openpgp";
  if (/\.(pkg|db|files)\.tar[^/]*$/.test(pattern)) return "pacman";
  if (pattern.endsWith(".narinfo")) return "nix";
  throw new ConfigError(
    "USAGE",
    `cannot infer the signature format for ${pattern}; choose one with --as ${signatureForms.join(", ")}`,
  );
}

/** Time after which a pending update expires, seconds. */
const updateExpiryS = 86_400;

function checkTerms(
  form: SignatureForm,
  {
    name,
    path,
    days,
    timeout,
  }: {
    readonly name: string;
    readonly path: readonly string[];
    readonly days: number | undefined;
    readonly timeout: number | undefined;
  },
): void {
  if (days !== undefined && !(form === "openpgp" && path.at(-1) === "Release"))
    throw new ConfigError("USAGE", "--days applies only to apt Release files");
  if (days !== undefined && (days < 2 || days > 999))
    throw new ConfigError(
      "USAGE",
      "--days takes 2 to 999: the writers renew signatures once a day",
    );
  if (timeout !== undefined && !(timeout >= 1 && timeout < updateExpiryS))
    throw new ConfigError(
      "USAGE",
      "--timeout takes 1s to 23h: a pending update expires after a day",
    );
  if (form === "note" && name.includes("+"))
    throw new ConfigError(
      "USAGE",
      `the key name ${name} contains +, which signed notes do not allow`,
    );
}

/** Builds a stored signing rule from a pattern on the command line. Throws USAGE. */
export function buildSigningRule(
  name: string,
  pattern: string,
  { as, days, timeout, keepSignatures }: SigningTerms,
): string {
  const [tree = "", ...path] = pattern.split("/");
  const form = as ?? defaultFormat(pattern);
  checkTerms(form, { name, path, days, timeout });
  if (/[?[\]{},]/.test(pattern) || path.includes("..") || path.includes("."))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(pattern)} is not a valid pattern: the only wildcards are * and **; separate several patterns with spaces`,
    );
  const terms = { form, tree, path, days, timeoutS: timeout, keepsSignatures: keepSignatures };
  const fault = ruleFault(terms);
  if (fault !== undefined)
    throw new ConfigError("USAGE", `cannot sign ${JSON.stringify(pattern)}: ${fault}`);
  const rule = writeRule(terms);
  if (Buffer.byteLength(rule) > limits.grantBytesMax)
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(pattern)} is too long: a rule has at most ${limits.grantBytesMax} bytes; shorten it with * or **`,
    );
  if (readRule(rule) !== undefined) return rule;
  throw new ConfigError(
    "USAGE",
    `${JSON.stringify(pattern)} is not a valid pattern: write TREE/PATH, where * matches any part of a name, and ** any directories`,
  );
}

/** Whether one of `rules` covers the same files in the same format as `pattern`. */
export function hasSameTarget(pattern: string, rules: readonly string[]): boolean {
  const withoutTerms = (text: string): string => text.replace(/^(sign:\w*)[^:]*/, "$1");
  return pattern !== noRule && rules.some((rule) => withoutTerms(rule) === withoutTerms(pattern));
}

/** The file pattern of a stored signing rule, as written on the command line. */
export function ruleFilePattern(pattern: string): string | undefined {
  const rule = readRule(pattern);
  return rule && `${rule.tree}/${rule.path.join("/")}`;
}
