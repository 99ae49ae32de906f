import {
  hasRule,
  type PublicKey,
  type RuleContext,
  type Steps,
  trimEndChars,
} from "../../base/index.ts";
import { isPlainTreeName } from "../tree/path.ts";

/** Signature formats that external programs verify. */
export const signatureForms = [
  "openpgp",
  "ssh",
  "minisign",
  "signify",
  "nix",
  "note",
  "pacman",
] as const;
/** One of {@link signatureForms}. */
export type SignatureForm = (typeof signatureForms)[number];

/** Selects the files of a tree that a threshold key signs. */
export interface SigningRule {
  readonly form: SignatureForm;
  readonly tree: string;
  /**
   * The components of a path pattern. `*` matches any characters in a name, and the component `**` any number of names.
   */
  readonly path: readonly string[];
  /** Days for which a signature is valid. It is renewed daily. */
  readonly days?: number | undefined;
  /** Seconds after which an update is published unsigned; `undefined` if it waits indefinitely. */
  readonly timeoutS?: number | undefined;
  /** Whether the writers add their signature of a `Release` file to the publisher's, instead of replacing it. */
  readonly keepsSignatures?: true | undefined;
}

const prefix = "sign:";
/** The initial rule of a threshold key: it signs nothing. */
export const noRule: string = prefix;
/** The rule by which a key signs the checkpoints of the transparency log. */
export const logRule: string = `${prefix}log`;

/** Whether a grant's pattern is a well-formed rule for a threshold key. */
export function isSigningPattern(pattern: string): boolean {
  return pattern === noRule || pattern === logRule || readRule(pattern) !== undefined;
}

const rulePattern =
  /^sign:([a-z]+)(?:,days=([1-9]\d{0,2}))?(?:,wait=([1-9]\d{0,6}))?(,keep)?:([^/]+)\/(.+)$/;

/** Parses a rule from a grant's pattern; `undefined` if the pattern is not a rule. */
export function readRule(pattern: string): SigningRule | undefined {
  const [, name, days, wait, keep, tree = "", path = ""] = rulePattern.exec(pattern) ?? [];
  const format = signatureForms.find((candidate) => candidate === name);
  const names = path.split("/");
  if (format === undefined || !isPlainTreeName(tree) || names.includes("")) return undefined;
  // The writers cannot renew a publisher's signature.
  const mayKeep = format === "openpgp" && names.at(-1) === "Release" && days === undefined;
  if (keep !== undefined && !mayKeep) return undefined;
  return {
    form: format,
    tree,
    path: names,
    days: days === undefined ? undefined : Number(days),
    timeoutS: wait === undefined ? undefined : Number(wait),
    ...(keep === undefined ? {} : { keepsSignatures: true }),
  };
}

/** The pattern that {@link readRule} reads. */
export function writeRule({
  form: name,
  tree,
  path,
  days,
  timeoutS,
  keepsSignatures,
}: SigningRule): string {
  const validity = days === undefined ? "" : `,days=${days}`;
  const wait = timeoutS === undefined ? "" : `,wait=${timeoutS}`;
  return `${prefix}${name}${validity}${wait}${keepsSignatures ? ",keep" : ""}:${tree}/${path.join("/")}`;
}

/** Why a protocol version cannot have one of a grant's patterns; `undefined` if it can have all. */
export function unsupportedRuleFault(
  patterns: readonly string[],
  context: Pick<RuleContext, "protocol">,
): string | undefined {
  const isRevised = patterns
    .map(readRule)
    .some((rule) => rule?.form === "pacman" || rule?.keepsSignatures);
  if (!isRevised || hasRule("revisedSignatures", context)) return undefined;
  return `this signing rule needs protocol version 4, and the network runs version ${context.protocol}; run: smalti epoch upgrade`;
}

const formatsOf = (patterns: readonly string[]): readonly string[] =>
  patterns.flatMap((pattern) => (pattern === logRule ? "log" : (readRule(pattern)?.form ?? [])));

/**
 * Why one key must not have all these patterns; `undefined` if it may. `signify` signs a publisher's text as it is, so
 * its signatures and those of any other format can pass for one another. Only clashes with a pattern that is not in
 * `before` count, so that a key with several clashes can lose its rules one by one.
 */
export function formatClash(
  patterns: readonly string[],
  before: readonly string[] = [],
): string | undefined {
  const all = formatsOf(patterns);
  const added = formatsOf(patterns.filter((pattern) => !before.includes(pattern)));
  const other = (added.includes("signify") ? all : added).find((format) => format !== "signify");
  return other === undefined || !all.includes("signify")
    ? undefined
    : `a key for both signify and ${other}, and a signature in one of these formats can pass for one in the other`;
}

/** A rule with its key. */
export interface KeyRule {
  readonly key: PublicKey;
  readonly name: string;
  readonly rule: SigningRule;
}

/** The fields of a policy's publishers that rules need. */
type Publishers = readonly {
  readonly key: PublicKey;
  readonly name: string;
  readonly trees: readonly string[];
}[];

/** Caches the parsed rules. Bound: weak, so an entry is collected with its policy. */
const rulesCache = new WeakMap<Publishers, readonly KeyRule[]>();

/** All rules of a policy. */
export function signingRules({
  publishers,
}: {
  readonly publishers: Publishers;
}): readonly KeyRule[] {
  const cached = rulesCache.get(publishers);
  if (cached !== undefined) return cached;
  const rules = publishers.flatMap(({ key, name, trees }) =>
    trees.flatMap((pattern) => {
      const rule = pattern.startsWith(prefix) ? readRule(pattern) : undefined;
      return rule === undefined ? [] : [{ key, name, rule }];
    }),
  );
  rulesCache.set(publishers, rules);
  return rules;
}

/** Matches the names of signature files. */
const signatureFileName = /(^|\/)(InRelease|Release\.gpg)$|\.(asc|sig|minisig|sshsig|note)$/;

/** Whether a file looks like a signature of another one. */
export const isSignature = (path: string): boolean => signatureFileName.test(path);

/** Whether a rule covers a path of its tree. It does not cover the signature file of a file that it covers. */
export function isCovered({ path: pattern }: Pick<SigningRule, "path">, path: string): boolean {
  // Most paths already differ in their first component.
  const [first = ""] = pattern;
  if (!first.includes("*") && !path.startsWith(first)) return false;
  if (!matchesPath(pattern, path)) return false;
  return !isSignature(path) || !matchesPath(pattern, signedFile(path));
}

/** The file to which a signature belongs. */
export const signedFile = (path: string): string =>
  path.endsWith("InRelease")
    ? `${path.slice(0, -"InRelease".length)}Release`
    : path.slice(0, path.lastIndexOf("."));

/** Whether a path is one at which a rule stores the signature of a file. */
export function isSignatureOf(rule: SigningRule, path: string): boolean {
  if (!isSignature(path)) return false;
  const file = signedFile(path);
  return isCovered(rule, file) && signatureFilePaths(rule.form, file).includes(path);
}

/** Whether two formats store their signatures at the same path, so that a file can have only one of them. */
export function areExclusive(a: SignatureForm, b: SignatureForm): boolean {
  return a === b || [a, b].every((form) => form === "signify" || form === "pacman");
}

/** The rules that cover a path. A file gets one signature per format, from the key of the first such rule. */
export function rulesForPath(rules: readonly KeyRule[], path: string): readonly KeyRule[] {
  const covering = rules.filter(({ rule }) => isCovered(rule, path));
  return covering.filter(
    (keyRule, i) =>
      covering.findIndex(({ rule }) => areExclusive(rule.form, keyRule.rule.form)) === i,
  );
}

function matchesPath(pattern: readonly string[], path: string): boolean {
  return matches(pattern, path.split("/"), {
    isAny: (name) => name === "**",
    fits: (name, component) =>
      name === component ||
      matches([...name], [...component], {
        isAny: (letter) => letter === "*",
        fits: (letter, other) => letter === other,
      }),
  });
}

/** Glob matching, in which a wildcard matches any number of items. Its time is the product of both lengths. */
function matches(
  pattern: readonly string[],
  items: readonly string[],
  {
    isAny,
    fits,
  }: { isAny: (token: string) => boolean; fits: (token: string, item: string) => boolean },
): boolean {
  let patternIndex = 0;
  let itemIndex = 0;
  let wildcardIndex = -1;
  let wildcardStart = 0;
  while (itemIndex < items.length) {
    const token = pattern[patternIndex];
    if (token !== undefined && isAny(token)) {
      [wildcardIndex, wildcardStart] = [patternIndex, itemIndex];
      patternIndex++;
    } else if (token !== undefined && fits(token, items[itemIndex] ?? "")) {
      patternIndex++;
      itemIndex++;
    } else if (wildcardIndex >= 0) {
      wildcardStart++;
      [patternIndex, itemIndex] = [wildcardIndex + 1, wildcardStart];
    } else return false;
  }
  return pattern.slice(patternIndex).every(isAny);
}

/** Whether a change of a path needs a new signature. A publisher's new signature would replace the combined one. */
function needsSigning(rule: SigningRule, path: string): boolean {
  return isCovered(rule, path) || (rule.keepsSignatures === true && isSignatureOf(rule, path));
}

const pathsPerStep = 1000;

/** The rules that cover at least one of the changed paths. For most change lists there are none. */
export function* rulesForChanges(
  rules: readonly KeyRule[],
  changes: readonly { readonly path: string }[],
): Steps<readonly KeyRule[]> {
  const found = new Set<KeyRule>();
  for (const keyRule of rules)
    for (const [i, { path }] of changes.entries()) {
      if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
      if (!needsSigning(keyRule.rule, path)) continue;
      found.add(keyRule);
      break;
    }
  return [...found];
}

/** The paths of the signature files that a format adds for a file. Publishers need not supply them. */
export function signatureFilePaths(form: SignatureForm, path: string): readonly string[] {
  const isRelease = /(^|\/)Release$/.test(path);
  const pathsByFormat: Readonly<Record<SignatureForm, readonly string[]>> = {
    openpgp: isRelease
      ? [`${path.slice(0, -"Release".length)}InRelease`, `${path}.gpg`]
      : [`${path}.asc`],
    ssh: [`${path}.sshsig`],
    minisign: [`${path}.minisig`],
    signify: [`${path}.sig`],
    pacman: [`${path}.sig`],
    nix: [],
    note: [`${path}.note`],
  };
  return pathsByFormat[form];
}

/** Returns a Nix narinfo without this key's signature. */
export function unsignedNarinfo(text: string, name: string): string {
  const lines = text.split("\n").filter((line) => !line.startsWith(`Sig: ${name}:`));
  return `${trimEndChars(lines.join("\n"), "\n")}\n`;
}
