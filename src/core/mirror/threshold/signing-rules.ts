import { type PublicKey, type Steps, withoutEnd } from "../../base/index.ts";
import { isPlainTreeName } from "../tree/path.ts";

/** Forms of signatures that other programs check. */
export const signatureForms = ["openpgp", "ssh", "minisign", "signify", "nix", "note"] as const;
/** One of {@link signatureForms}. */
export type SignatureForm = (typeof signatureForms)[number];

/** What the writers sign together with a joint key: files of a tree. */
export interface SigningRule {
  readonly form: SignatureForm;
  readonly tree: string;
  /** Names on the way to the files. `*` stands for any letters, the name `**` for any names. */
  readonly path: readonly string[];
  /** Days for which a signature counts. A new one follows each day. */
  readonly days?: number | undefined;
  /** Seconds after which an update appears without a signature; `undefined` if it waits. */
  readonly patienceS?: number | undefined;
}

const prefix = "sign:";
/** What a joint key may sign before anybody says so: nothing. */
export const noRule: string = prefix;
/** The key signs the checkpoints of the log. */
export const logRule: string = `${prefix}log`;

/** Whether a pattern of a grant says what a joint key signs, in a form that can be read. */
export function isSigningPattern(pattern: string): boolean {
  return pattern === noRule || pattern === logRule || readRule(pattern) !== undefined;
}

const form = /^sign:([a-z]+)(?:,days=([1-9]\d{0,2}))?(?:,wait=([1-9]\d{0,6}))?:([^/]+)\/(.+)$/;

/** Reads a rule from the pattern of a grant; `undefined` if it is none. */
export function readRule(pattern: string): SigningRule | undefined {
  const [, name, days, wait, tree = "", path = ""] = form.exec(pattern) ?? [];
  const known = signatureForms.find((one) => one === name);
  const names = path.split("/");
  if (known === undefined || !isPlainTreeName(tree) || names.includes("")) return undefined;
  return {
    ...{ form: known, tree, path: names },
    days: days === undefined ? undefined : Number(days),
    patienceS: wait === undefined ? undefined : Number(wait),
  };
}

/** The pattern that {@link readRule} reads. */
export function writeRule({ form: name, tree, path, days, patienceS }: SigningRule): string {
  const fresh = days === undefined ? "" : `,days=${days}`;
  const wait = patienceS === undefined ? "" : `,wait=${patienceS}`;
  return `${prefix}${name}${fresh}${wait}:${tree}/${path.join("/")}`;
}

/** A rule with its key. */
export interface KeyRule {
  readonly key: PublicKey;
  readonly name: string;
  readonly rule: SigningRule;
}

/** The publishers of a policy, as far as rules concern them. */
type Publishers = readonly {
  readonly key: PublicKey;
  readonly name: string;
  readonly trees: readonly string[];
}[];

/** Bound: weak: an entry goes with its policy. */
const rulesOf = new WeakMap<Publishers, readonly KeyRule[]>();

/** All rules of a policy. */
export function signingRules({
  publishers,
}: {
  readonly publishers: Publishers;
}): readonly KeyRule[] {
  const known = rulesOf.get(publishers);
  if (known !== undefined) return known;
  const rules = publishers.flatMap(({ key, name, trees }) =>
    trees.flatMap((pattern) => {
      const rule = pattern.startsWith(prefix) ? readRule(pattern) : undefined;
      return rule === undefined ? [] : [{ key, name, rule }];
    }),
  );
  rulesOf.set(publishers, rules);
  return rules;
}

/** Names that files with signatures have. */
const ofSignature = /(^|\/)(InRelease|Release\.gpg)$|\.(asc|sig|minisig|sshsig|note)$/;

/** Whether a file looks like a signature of another one. */
export const isSignature = (path: string): boolean => ofSignature.test(path);

/** Whether a rule covers a path of its tree, and not only because it covers what that is a signature of. */
export function isCovered({ path: pattern }: Pick<SigningRule, "path">, path: string): boolean {
  // Most paths differ in their first name already.
  const [first = ""] = pattern;
  if (!first.includes("*") && !path.startsWith(first)) return false;
  if (!isNamed(pattern, path)) return false;
  return !isSignature(path) || !isNamed(pattern, signedBy(path));
}

/** The file to which a signature belongs. */
const signedBy = (path: string): string =>
  path.endsWith("InRelease")
    ? `${path.slice(0, -"InRelease".length)}Release`
    : path.slice(0, path.lastIndexOf("."));

/** The rules that cover a path. A file gets one signature of each form: the first rule decides by whom. */
export function rulesOn(rules: readonly KeyRule[], path: string): readonly KeyRule[] {
  const on = rules.filter(({ rule }) => isCovered(rule, path));
  return on.filter((one, i) => on.findIndex(({ rule }) => rule.form === one.rule.form) === i);
}

function isNamed(pattern: readonly string[], path: string): boolean {
  return matches(pattern, path.split("/"), {
    isAny: (name) => name === "**",
    fits: (name, found) =>
      name === found ||
      matches([...name], [...found], {
        isAny: (letter) => letter === "*",
        fits: (letter, other) => letter === other,
      }),
  });
}

/** Compares items with a pattern in which some stand for any number of items. Time: the product of both lengths. */
function matches(
  pattern: readonly string[],
  items: readonly string[],
  {
    isAny,
    fits,
  }: { isAny: (one: string) => boolean; fits: (one: string, item: string) => boolean },
): boolean {
  let [at, item] = [0, 0];
  let [any, from] = [-1, 0];
  while (item < items.length) {
    const one = pattern[at];
    if (one !== undefined && isAny(one)) {
      [any, from] = [at, item];
      at++;
    } else if (one !== undefined && fits(one, items[item] ?? "")) {
      at++;
      item++;
    } else if (any >= 0) {
      from++;
      [at, item] = [any + 1, from];
    } else return false;
  }
  return pattern.slice(at).every(isAny);
}

const pathsPerStep = 1000;

/** The rules that apply to some changes of their tree; none for most. */
export function* rulesFor(
  rules: readonly KeyRule[],
  changes: readonly { readonly path: string }[],
): Steps<readonly KeyRule[]> {
  const found = new Set<KeyRule>();
  for (const one of rules)
    for (const [i, { path }] of changes.entries()) {
      if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
      if (!isCovered(one.rule, path)) continue;
      found.add(one);
      break;
    }
  return [...found];
}

/** Paths that a form of signatures makes beside a file, or in its place. Publishers need not have them. */
export function madeBeside(form: SignatureForm, path: string): readonly string[] {
  const isRelease = /(^|\/)Release$/.test(path);
  const beside: Readonly<Record<SignatureForm, readonly string[]>> = {
    openpgp: isRelease
      ? [`${path.slice(0, -"Release".length)}InRelease`, `${path}.gpg`]
      : [`${path}.asc`],
    ssh: [`${path}.sshsig`],
    minisign: [`${path}.minisig`],
    signify: [`${path}.sig`],
    nix: [],
    note: [`${path}.note`],
  };
  return beside[form];
}

/** The description without the signature of this key. */
export function unsignedNarinfo(text: string, name: string): string {
  const lines = text.split("\n").filter((line) => !line.startsWith(`Sig: ${name}:`));
  return `${withoutEnd(lines.join("\n"), "\n")}\n`;
}
