import { ConfigError } from "../../app/shared/genesis/index.ts";
import { limits } from "../../core/base/index.ts";
import {
  logRule,
  noRule,
  readRule,
  type SignatureForm,
  signatureForms,
  writeRule,
} from "../../core/mirror/index.ts";

/** What `smalti key sign` says about the signatures. */
export interface Terms {
  readonly as?: SignatureForm;
  readonly days?: number;
  readonly patience?: number;
}

/** The patterns of a key as people write them. */
export function patternText(pattern: string): string {
  if (pattern === logRule) return "the log";
  const rule = readRule(pattern);
  if (rule === undefined) return "";
  const days = rule.days === undefined ? "" : `, for ${rule.days} days`;
  const patience = rule.patienceS === undefined ? "" : `, waits ${rule.patienceS} s`;
  return `${rule.tree}/${rule.path.join("/")} (${rule.form}${days}${patience})`;
}

/** The same for programs. */
export function patternJson(pattern: string): object {
  const rule = readRule(pattern);
  if (rule === undefined) return { log: true };
  const { form, tree, path, days, patienceS } = rule;
  return { as: form, files: `${tree}/${path.join("/")}`, days, patienceS };
}

/** The form that programs expect beside a file of this name. */
function formFor(pattern: string): SignatureForm {
  if (/(^|\/)Release$/.test(pattern)) return "openpgp";
  if (pattern.endsWith(".narinfo")) return "nix";
  throw new ConfigError(
    "USAGE",
    `say which program will check the signature of ${pattern}: --as ${signatureForms.join(", ")}`,
  );
}

/** Time after which an update that waits expires, seconds. */
const updateS = 86_400;

function checkTerms(
  form: SignatureForm,
  {
    name,
    path,
    days,
    patience,
  }: {
    readonly name: string;
    readonly path: readonly string[];
    readonly days: number | undefined;
    readonly patience: number | undefined;
  },
): void {
  if (days !== undefined && !(form === "openpgp" && path.at(-1) === "Release"))
    throw new ConfigError("USAGE", "--days counts for Release files of apt only");
  if (days !== undefined && (days < 2 || days > 999))
    throw new ConfigError("USAGE", "--days takes 2 to 999: the writers sign again once a day");
  if (patience !== undefined && !(patience >= 1 && patience < updateS))
    throw new ConfigError("USAGE", "--patience takes 1s to 23h: no update waits for a day");
  if (form === "note" && name.includes("+"))
    throw new ConfigError("USAGE", `signed notes allow no + in the name of a key, as ${name} has`);
}

/** Makes a rule from a pattern as people write it. */
export function ruleOf(name: string, pattern: string, { as, days, patience }: Terms): string {
  const [tree = "", ...path] = pattern.split("/");
  const form = as ?? formFor(pattern);
  checkTerms(form, { name, path, days, patience });
  if (/[?[\]{},]/.test(pattern) || path.includes("..") || path.includes("."))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(pattern)} names no files: only * and ** stand for other letters; write several patterns with blanks between them`,
    );
  const rule = writeRule({ form, tree, path, days, patienceS: patience });
  if (Buffer.byteLength(rule) > limits.grantBytesMax)
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(pattern)} is too long: a rule has at most ${limits.grantBytesMax} bytes; let * or ** stand for a part of it`,
    );
  if (readRule(rule) !== undefined) return rule;
  throw new ConfigError(
    "USAGE",
    `${JSON.stringify(pattern)} names no files: write TREE/PATH, where * stands for any letters of a name, and ** for any directories`,
  );
}

/** Whether a rule for the same files and the same form is among these. */
export function isSame(pattern: string, rules: readonly string[]): boolean {
  const withoutTerms = (text: string): string => text.replace(/^(sign:\w*)[^:]*/, "$1");
  return pattern !== noRule && rules.some((rule) => withoutTerms(rule) === withoutTerms(pattern));
}

/** The files that a pattern names, as people write them. */
export function filesOf(pattern: string): string | undefined {
  const rule = readRule(pattern);
  return rule && `${rule.tree}/${rule.path.join("/")}`;
}
