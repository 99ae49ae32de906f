// Judges the signed indices of repositories by the rules of apt and dnf.

import { CodedError, shellQuote } from "../../../core/base/index.ts";
import { isCovered, type KeyRule } from "../../../core/mirror/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { fieldOf, type Stanza, stanzasOf, unverifiedText } from "../../shared/import/index.ts";
import {
  gpgKeyPath,
  keyFileName,
  markerDirectory,
  signedPatterns,
} from "../../shared/repository-layout/index.ts";
import { signedAtMs } from "../../shared/signatures/index.ts";
import { certifiedRules, probed } from "../health/index.ts";
import { type EpochTrust, fetchWhole } from "../verify/index.ts";
import { repomdFault, suiteFault } from "./index-contents.ts";
import {
  containsKey,
  isSignedByWriters,
  type SignedIndex,
  whyGpgvRefuses,
} from "./index-signature.ts";
import { type Certified, entryAt } from "./survey.ts";

/** As apt's `Acquire::Max-FutureTime`, milliseconds. */
const futureMs = 10_000;
/** No index is begun after this time, milliseconds. */
const allMs = 60_000;
const indexBytesMax = 4 * 1024 * 1024;
/** Where other tools' users put the key of a repository. */
const usualKeyNames = ["key.gpg", "public.key", "pubkey.gpg", "KEY.gpg", "gpg.key"];

type State = Certified & { readonly trust: EpochTrust };

/** A `Release` or a `repomd.xml`. */
interface Index {
  readonly directory: string;
  /** `TREE[/DIR]` of the repository. */
  readonly root: string;
  readonly path: string;
  readonly text: string;
  /** `undefined` for dnf. */
  readonly release: Stanza | undefined;
  readonly signed: SignedIndex | undefined;
  /** Whether smalti writes it. */
  readonly isManaged: boolean;
  /** The rule by which the writers sign it. */
  readonly rule: KeyRule | undefined;
}

interface Fault {
  readonly why: string;
  readonly next: string;
  /** Whether only some users are affected. */
  readonly isPartial?: boolean;
}

/** Reports the indices that their users' tools refuse. Suites with the same cure get one finding. */
export async function indexFindings(
  state: State,
  directories: readonly string[],
): Promise<readonly HealthFinding[]> {
  if (directories.length === 0) return [];
  const rules = await certifiedRules(state.trust, state.client.servers);
  const findings = new Map<string, HealthFinding>();
  const endMs = performance.now() + allMs;
  for (const directory of directories) {
    const found = await probed(oneLine(directory, 200), async () => {
      if (performance.now() > endMs) throw new CodedError("TOO_SLOW", "there is no time left");
      const index = await readIndex(state, directory, rules);
      const fault = index && (await findFault(state, index));
      return fault ? [findingOf(index, fault)] : [];
    });
    for (const finding of found)
      if (!findings.has(finding.next)) findings.set(finding.next, finding);
  }
  return [...findings.values()];
}

function findingOf({ release, path }: Index, { why, next, isPartial }: Fault): HealthFinding {
  const text = `${release ? "apt" : "dnf"} ${isPartial ? "may refuse" : "refuses"} ${path}: ${why}`;
  return conclusion(isPartial ? "index-doubtful" : "index-refused", oneLine(text, 600), next);
}

/** A publisher chooses the names of files, and must not write the advice. */
const plain = (path: string): string => (/^[\w./+@~-]{1,200}$/.test(path) ? path : "PATH");

async function readFile(state: State, path: string): Promise<Buffer | undefined> {
  const entry = await entryAt(state, path);
  const isReadable = entry?.kind === "file" && entry.size <= indexBytesMax;
  return isReadable ? fetchWhole(state.client, entry) : undefined;
}

async function readIndex(
  state: State,
  directory: string,
  rules: readonly KeyRule[],
): Promise<Index | undefined> {
  const isApt = !directory.endsWith("/repodata") || /\/dists\/repodata$/.test(directory);
  const path = `${directory}/${isApt ? "Release" : "repomd.xml"}`;
  const names = [path, `${path}.${isApt ? "gpg" : "asc"}`, `${directory}/InRelease`];
  const [plain, detached, inline] = await Promise.all(names.map((name) => readFile(state, name)));
  const text = inline ? unverifiedText(inline.toString()) : plain?.toString();
  if (text === undefined) return undefined;
  const root = directory.replace(isApt ? /\/dists\/[^/]+$/ : /\/repodata$/, "");
  const signature = inline ?? detached;
  const [tree, ...inTree] = path.split("/");
  return {
    directory,
    root,
    path,
    text,
    release: isApt ? (stanzasOf(text).next().value ?? new Map()) : undefined,
    signed: signature && { signature, text: inline ? undefined : plain },
    isManaged: (await entryAt(state, `${root}/${markerDirectory}`)) !== undefined,
    rule: rules.find(
      ({ rule }) =>
        rule.tree === tree && rule.form === "openpgp" && isCovered(rule, inTree.join("/")),
    ),
  };
}

async function findFault(state: State, index: Index): Promise<Fault | undefined> {
  const { directory, release, text } = index;
  const listed = await (release
    ? suiteFault(state, { directory, release })
    : repomdFault(state, { directory, text }));
  const isPartial = listed?.lacksSome === true && !index.isManaged;
  const next = `${rewriteCure(index)}${isPartial ? "; if it is imported with --package, this is intended" : ""}`;
  const contentFault = listed && { why: listed.why, next, isPartial };
  return (
    dateFault(index) ??
    (isPartial ? undefined : contentFault) ??
    (await signatureFault(state, index)) ??
    contentFault ??
    nameFault(index)
  );
}

function rewriteCure({ root, isManaged }: Index): string {
  return isManaged
    ? `undo the update that changed it; find that with: smalti log ${plain(root.replace(/\/.*/s, ""))}; then: smalti rollback --help`
    : `let the tool that writes ${plain(root)} generate and sign its indices again, and publish the whole directory; if it is imported, run the import again`;
}

function dateFault(index: Index): Fault | undefined {
  const { release = new Map(), signed, rule } = index;
  const timeOf = (field: string): number => Date.parse(fieldOf(release, field) ?? "");
  const isAhead = (ms = 0): boolean => ms > Date.now() + futureMs;
  const [dateMs, signedMs] = [timeOf("Date"), signed && signedAtMs(signed.signature)];
  const future = (what: string, ms = 0): Fault => ({
    why: `${what} is dated ${new Date(ms).toISOString()}, in the future`,
    next: clockCure(index),
  });
  if (isAhead(dateMs)) return future("it", dateMs);
  // Only some verifiers look at that time.
  if (isAhead(signedMs)) return { ...future("its signature", signedMs), isPartial: true };
  if (!(timeOf("Valid-Until") < Date.now())) return undefined;
  return {
    why: `it expired at ${new Date(timeOf("Valid-Until")).toISOString()} (Valid-Until)`,
    next:
      rule?.rule.days === undefined
        ? rewriteCure(index)
        : "the writers renew it daily: cure the findings about them, and check their clocks: smalti clock",
  };
}

function clockCure(index: Index): string {
  const reset =
    "correct the clock that is wrong (see: smalti clock); if the writers' clocks were ahead, run: smalti epoch reset-time TIME";
  if (index.rule) return `${reset}; if the key was created meanwhile, replace it`;
  return index.isManaged
    ? `${reset}; then ${index.signed ? signAgain(index) : "add a package to that suite"}`
    : `correct the clock of this machine, or of the one that signs; then ${signAgain(index)}`;
}

const signAgain = (index: Index): string =>
  index.isManaged
    ? `sign again: smalti repo set ${plain(index.root)} --gpg-key KEY`
    : rewriteCure(index);

function nameFault({ release, directory, ...index }: Index): Fault | undefined {
  const names = ["Suite", "Codename"].flatMap(
    (field) => (release && fieldOf(release, field)) || [],
  );
  const suite = directory.slice(directory.lastIndexOf("/") + 1);
  if (names.length === 0 || names.some((name) => name.split("/")[0] === suite)) return undefined;
  return {
    why: `it names the suite ${names.join(" or ")}, not ${suite}`,
    next: `make ${plain(directory)} a link to the suite that it copies; or ${rewriteCure({ ...index, release, directory })}`,
    isPartial: true,
  };
}

async function signatureFault(state: State, index: Index): Promise<Fault | undefined> {
  const { signed, rule, release, isManaged } = index;
  if (signed === undefined) return release || isManaged ? unsignedFault(index) : undefined;
  const signer = rule && isSignedByWriters(signed, rule) ? rule : undefined;
  const judge = (key: KeyFile): Promise<Fault | undefined> =>
    signer ? writersKeyFault(signed, key, signer) : ownKeyFault(signed, key, index);
  const keys = await publishedKeys(state, index);
  // Users have one of these files, and all of smalti's own must work.
  const own = keys.filter(({ path }) => /\/(key|gpg-key)\.asc$/.test(path) && isManaged);
  const faults: (Fault | undefined)[] = [];
  for (const key of own.length > 0 ? own : keys) faults.push(await judge(key));
  return own.length > 0 || faults.every(Boolean) ? faults.find(Boolean) : undefined;
}

interface KeyFile {
  readonly path: string;
  readonly bytes: Buffer;
}

async function writersKeyFault(
  signed: SignedIndex,
  { path, bytes }: KeyFile,
  signer: KeyRule,
): Promise<Fault | undefined> {
  if (containsKey(bytes, signer)) return undefined;
  if (signer.rule.keepsSignatures && (await whyGpgvRefuses(signed, bytes)) === undefined)
    return undefined;
  return {
    why: `the key ${signer.name} has signed it, but ${path} has another key`,
    next: `save the output of smalti key show ${signer.name}, publish it as ${plain(path)}, and tell the users; or sign with the earlier key again: smalti key sign --help`,
  };
}

async function ownKeyFault(
  signed: SignedIndex,
  { path, bytes }: KeyFile,
  index: Index,
): Promise<Fault | undefined> {
  const why = await whyGpgvRefuses(signed, bytes);
  if (why === undefined) return undefined;
  return {
    why: `the key ${path} does not verify it: ${why}`,
    next: `if the key has expired, extend it; export the key that signs as ${plain(path)}; then ${signAgain(index)}`,
  };
}

function unsignedFault({ root, rule }: Index): Fault {
  const patterns = signedPatterns(plain(root)).map(shellQuote).join(" ");
  return {
    why: "it is not signed",
    next: rule
      ? `cure the findings about the key ${rule.name}; see: smalti key ls`
      : `let the writers sign it; if smalti key ls shows no key: smalti key create archive; then: smalti key sign archive ${patterns}`,
    isPartial: true,
  };
}

/** The key files that users are told to download. Hosts serve the writers' current key beside an index that has none. */
async function publishedKeys(
  state: State,
  { root, directory, rule }: Index,
): Promise<readonly KeyFile[]> {
  const names = [keyFileName, ...(rule ? [] : [gpgKeyPath]), ...usualKeyNames];
  const paths = [`${directory}/${keyFileName}`, ...names.map((name) => `${root}/${name}`)];
  const files = await Promise.all(paths.map((path) => readFile(state, path)));
  return files.flatMap((bytes, i) => (bytes ? { path: paths[i] ?? "", bytes } : []));
}
