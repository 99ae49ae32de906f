// Judges the signed indices of repositories by the rules of apt and dnf.

import { shellQuote } from "../../../core/base/index.ts";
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
import { certifiedRules } from "../health/index.ts";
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
  for (const directory of directories) {
    const index = await readIndex(state, directory, rules);
    const fault = index && (await findFault(state, index));
    if (!fault || findings.has(fault.next)) continue;
    const why = `${index.release ? "apt" : "dnf"} ${fault.isPartial ? "may refuse" : "refuses"} ${index.path}: ${fault.why}`;
    const code = fault.isPartial ? "index-doubtful" : "index-refused";
    findings.set(fault.next, conclusion(code, oneLine(why, 600), oneLine(fault.next, 1000)));
  }
  return [...findings.values()];
}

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
  const contentFault = async (): Promise<Fault | undefined> => {
    const why = await (release
      ? suiteFault(state, { directory, release })
      : repomdFault(state, { directory, text }));
    return why === undefined ? undefined : { why, next: rewriteCure(index) };
  };
  return (
    dateFault(index) ??
    (await contentFault()) ??
    (await signatureFault(state, index)) ??
    nameFault(index)
  );
}

function rewriteCure({ root, isManaged }: Index): string {
  return isManaged
    ? `undo the update that changed it; find that with: smalti log ${shellQuote(root.replace(/\/.*/s, ""))}; then: smalti rollback --help`
    : `let the tool that writes ${root} generate and sign its indices again, and publish the whole directory; if it is imported, run the import again`;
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
    ? `sign again: smalti repo set ${shellQuote(index.root)} --gpg-key KEY`
    : rewriteCure(index);

function nameFault({ release, directory, ...index }: Index): Fault | undefined {
  const names = ["Suite", "Codename"].flatMap(
    (field) => (release && fieldOf(release, field)) || [],
  );
  const suite = directory.slice(directory.lastIndexOf("/") + 1);
  if (names.length === 0 || names.some((name) => name.split("/")[0] === suite)) return undefined;
  return {
    why: `it names the suite ${names.join(" or ")}, not ${suite}`,
    next: `make ${directory} a link to the suite that it copies; or ${rewriteCure({ ...index, release, directory })}`,
    isPartial: true,
  };
}

async function signatureFault(state: State, index: Index): Promise<Fault | undefined> {
  const { signed, rule, release, isManaged } = index;
  if (signed === undefined) return release || isManaged ? unsignedFault(index) : undefined;
  const signer = rule && isSignedByWriters(signed, rule) ? rule : undefined;
  for (const key of await publishedKeys(state, index)) {
    const fault = await (signer
      ? writersKeyFault(signed, key, signer)
      : ownKeyFault(signed, key, index));
    if (fault !== undefined) return fault;
  }
  return undefined;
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
    next: `save the output of smalti key show ${signer.name}, publish it as ${path}, and tell the users; or sign with the earlier key again: smalti key sign --help`,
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
    next: `if the key has expired, extend it; export the key that signs as ${path}; then ${signAgain(index)}`,
  };
}

function unsignedFault({ root, rule }: Index): Fault {
  const patterns = signedPatterns(root).map(shellQuote).join(" ");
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
