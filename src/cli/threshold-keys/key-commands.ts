import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import {
  certifiedPolicy,
  fetchLeafIndex,
  fetchProtocol,
  shareRecipients,
} from "../../app/client/publish/index.ts";
import { type EpochTrust, requestQuorum } from "../../app/client/verify/index.ts";
import { call, thresholdKeysEndpoint } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import {
  CodedError,
  type Digest,
  hasRule,
  limits,
  type PublicKey,
  shellQuote,
  toHex,
} from "../../core/base/index.ts";
import { firstEpochOf } from "../../core/committee/index.ts";
import {
  dealImportedKey,
  formatClash,
  isPlainTreeName,
  logRule,
  noRule,
  patternsDigest,
  signatureForms,
} from "../../core/mirror/index.ts";
import { readForeignSecret } from "../../io/files/index.ts";
import { type CommonOptions, selectServers, withOutput, withTrust } from "../lib/context.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import { addTimeoutOption } from "../lib/timeout-flag.ts";
import {
  loadNewestTrust,
  proposeAndCheck,
  proposeChange,
  type SignerOptions,
  withSigners,
} from "../members/change.ts";
import { natural } from "../trees/reading.ts";
import { checkRules } from "./check-rules.ts";
import { disposalAdvice, expiryWarning } from "./imported-key.ts";
import { listKeys } from "./key-list.ts";
import {
  buildSigningRule,
  hasSameTarget,
  patternText,
  ruleFilePattern,
  type SigningTerms,
} from "./key-rules.ts";
import { showKey } from "./key-show.ts";
import { type KeyRequest, refuseRepeat, waitingText } from "./new-key.ts";
import { parsePrivateKey } from "./private-key-formats.ts";
import { warnOfSoleHolder } from "./sole-holder.ts";
import {
  fetchKeyByName,
  fetchKeyRows,
  fetchPolicyKeys,
  isDropped,
  type PolicyKey,
} from "./threshold-keys.ts";

/** `smalti key`: threshold keys, of which each writer holds a share. */
export function keyCommands(program: Command): void {
  const key = program
    .command("key")
    .description(
      "manage threshold signing keys for apt, nix, ssh and minisign (for key files, see smalti keys --help)",
    );
  withOutput(
    withTrust(
      key.command("ls").description("list the threshold keys and the files that they sign"),
    ),
  ).action(listKeys);
  withSigners(
    key
      .command("create <name>")
      .description(
        "create a threshold key by distributed key generation (DKG) among the writers; no machine holds the whole key, unless there is only one writer",
      ),
  )
    .addOption(absentOption())
    .action(create);
  withSigners(
    key
      .command("import <name> <file>")
      .description(
        "split an existing private key among the writers, so that its users keep the same public key",
      ),
  )
    .addOption(absentOption())
    .action(importKey);
  const signCommand = withSigners(
    key
      .command("sign <name> [patterns...]")
      .description(
        "sign the files that match these patterns when they are published, such as 'debian/dists/*/Release'",
      ),
  )
    .addOption(
      formatOption(
        "signature format; inferred for Release, repomd.xml, .narinfo and pacman's archives",
      ),
    )
    .option(
      "--keep-signatures",
      "add the signature of an apt Release file to the publisher's own, so that users of either key accept it",
    )
    .option(
      "--days <count>",
      "number of days for which the signature of an apt Release file is valid",
      natural,
    )
    .option(
      "--log",
      "sign the checkpoints of the transparency log, for external monitors and witnesses",
    )
    .action(sign);
  addTimeoutOption(signCommand, "publish an update unsigned if signing takes longer than this");
  withSigners(
    key
      .command("unsign <name> [patterns...]")
      .description("stop signing the files that match these patterns"),
  )
    .option("--log", "stop signing the checkpoints of the transparency log")
    .action(unsign);
  withTrust(
    key
      .command("show <name>")
      .description("print the public key in the format that another program needs"),
  )
    .addOption(
      new Option("--as <format>", "key format; log is for monitors of the transparency log")
        .choices([...signatureForms, "log"])
        .default("openpgp"),
    )
    .action(showKey);
}

const absentOption = (): Option =>
  new Option(
    "--allow-absent",
    "proceed without writers that are down; until they have shares, one faulty writer can make the key unusable",
  );

interface NewKeyOptions extends SignerOptions {
  readonly allowAbsent?: true;
}

const absentField = ({ allowAbsent }: NewKeyOptions): { readonly allowsAbsent?: true } =>
  allowAbsent ? { allowsAbsent: true } : {};

const formatOption = (description: string): Option =>
  new Option("--as <format>", description).choices([...signatureForms]);

/** Timeout of key generation (DKG), delay before the missing writers are named, and poll interval, milliseconds. */
const timeoutMs = 720_000;
const progressDelayMs = 5000;
const pollMs = 300;

/** Refuses names that no new key can have. `create --allow-absent` also applies to a key that is not finished yet. */
async function checkNewName(request: KeyRequest, options: CommonOptions): Promise<void> {
  const { name } = request;
  if (!isPlainTreeName(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} is not a valid key name: use at most 64 ASCII letters, digits and . _ + -`,
    );
  const trust = await loadNewestTrust(options);
  const lists = await requestQuorum(selectServers(options, trust), (server, signal) =>
    call(server, thresholdKeysEndpoint, {}, { signal }),
  );
  const rows = lists.flatMap(({ keys }) => keys.find((row) => row.name === name) ?? []);
  // Execution decides if the servers disagree.
  if (rows.length > Math.min(trust.network.faults.f, lists.length - 1) && rows.length > 0)
    refuseRepeat(
      request,
      rows.every(({ publicKey }) => publicKey !== undefined),
    );
  // A split keeps the policy, and loses the shares.
  if (firstEpochOf(trust.network).parent === undefined) return;
  const lost = (await fetchPolicyKeys(options, trust)).find((key) => key.name === name);
  if (lost !== undefined)
    throw new ConfigError(
      "USAGE",
      `key ${name} already exists. If smalti key ls shows it as lost, first run: smalti publisher revoke ${lost.publicKey}`,
    );
}

/** `smalti key create`. */
export async function create(name: string, options: NewKeyOptions): Promise<void> {
  const request = { name, command: "create", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  // If other administrators must sign first, that may take long, so do not wait.
  const changeId = await proposeAndCheck(
    { kind: "joint-key", name, ...absentField(options) },
    { ...options, output: "table" },
  );
  if (changeId !== undefined) await awaitKey({ ...request, changeId }, options);
}

/** Imports an existing private key, by dealing shares of it to the writers. */
async function importKey(name: string, file: string, options: NewKeyOptions): Promise<void> {
  const privateKey = parsePrivateKey(await readForeignSecret(file));
  if (privateKey.name !== undefined && privateKey.name !== name)
    throw new ConfigError(
      "USAGE",
      `nix identifies this key by its name, so import it under that name: smalti key import ${shellQuote(privateKey.name)} ${shellQuote(file)}${repeatedFlags(options, "signWith")}`,
    );
  const request = { name, command: "import", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  const trust = await loadNewestTrust(options);
  const policy = await certifiedPolicy(trust, selectServers(options, trust));
  const other = policy?.publishers.find(
    (publisher) => publisher.key === toHex(privateKey.publicKey),
  );
  if (other !== undefined)
    throw new ConfigError("USAGE", `this key is already a publisher, named ${other.name}`);
  if (1000 * (privateKey.createdS ?? 0) > Date.now() + limits.clockAheadMs)
    throw new ConfigError(
      "USAGE",
      "this key is dated in the future, so verifiers would refuse its signatures; check the clocks",
    );
  const warning = expiryWarning(privateKey, name);
  if (warning !== undefined) printStderr(warning);
  const recipients = await shareRecipients(trust, selectServers(options, trust), "dkg");
  const to = trust.network.configuration;
  const imported = {
    createdS: privateKey.createdS ?? Math.floor(Date.now() / 1000),
    dealt: dealImportedKey(name, privateKey.seed, { to, recipients, random: randomBytes }),
    ...(privateKey.number === undefined ? {} : { number: privateKey.number }),
  };
  const changeId = await proposeAndCheck(
    { kind: "joint-key", name, brought: imported, ...absentField(options) },
    { ...options, output: "table" },
  );
  if (changeId === undefined)
    return printStderr(`keep ${file} until smalti key ls shows the key as ready`);
  if ((await awaitKey({ ...request, changeId }, options)) !== toHex(privateKey.publicKey))
    throw new CodedError(
      "REFUSED",
      `another key named ${name} was created meanwhile; keep ${file}`,
    );
  printStderr(disposalAdvice(privateKey, file));
}

/** A request, and the id of the change that the administrators made of it. */
type DecidedRequest = KeyRequest & { readonly changeId: Digest };

/** Waits until the writers have generated or received a key, and prints its public key. */
async function awaitKey(request: DecidedRequest, options: SignerOptions): Promise<PublicKey> {
  const { name } = request;
  const trust = await loadNewestTrust(options);
  // A state from before the change may have a revoked key of the same name.
  const logSizeMin =
    (await fetchLeafIndex(trust, selectServers(options, trust), request.changeId)) + 1;
  const startedMs = performance.now();
  let missing: readonly string[] = [];
  for (let ms = 0; ms < timeoutMs; ms = performance.now() - startedMs) {
    const ready = (await fetchPolicyKeys(options, trust, logSizeMin)).find(
      (key) => key.name === name,
    );
    if (ready === undefined) {
      if (ms > progressDelayMs) missing = await checkProgress(request, missing, { options, trust });
      await sleep(pollMs);
      continue;
    }
    const { publicKey } = ready;
    if (options.isQuiet === true) return publicKey;
    warnOfSoleHolder(trust.network);
    if (options.output === "json") printJson({ name, publicKey });
    else {
      printLine(`${name}: ${publicKey}`);
      printStderr(
        `choose what it signs: smalti key sign ${name} TREE/PATH --as FORMAT${repeatedFlags(options, "signWith")}`,
      );
    }
    return publicKey;
  }
  throw new CodedError(
    "NO_QUORUM",
    `key generation has not finished yet${missing.length === 0 ? "" : `: waiting for ${missing.join(", ")}`}. It continues in the background; see: smalti key ls`,
  );
}

/**
 * Returns the writers that have not confirmed their shares, and prints them unless they are `known`. Throws REFUSED if the
 * writers have dropped the key.
 */
async function checkProgress(
  request: DecidedRequest,
  known: readonly string[],
  { options, trust }: { readonly options: CommonOptions; readonly trust: EpochTrust },
): Promise<readonly string[]> {
  const { name, command } = request;
  const row = (await fetchKeyRows(options, trust)).find((one) => one.name === name);
  if (row === undefined && (await isDropped(request, options, trust)))
    throw new CodedError(
      "REFUSED",
      `the writers have dropped key ${name}, perhaps because it was revoked or the epoch ended; ${command === "import" ? "keep its file, and " : ""}see: smalti key ls`,
    );
  if (known.length > 0) return known;
  const waitsFor = row?.waitsFor ?? [];
  if (waitsFor.length > 0) printStderr(waitingText(request, waitsFor));
  return waitsFor;
}

interface SignOptions extends SignerOptions, SigningTerms {
  readonly log?: true;
}

/** `smalti key sign`. */
export async function sign(
  name: string,
  patterns: readonly string[],
  options: SignOptions,
): Promise<void> {
  const rules = [
    ...patterns.map((pattern) => buildSigningRule(name, pattern, options)),
    ...(options.log === true ? [logRule] : []),
  ];
  if (rules.length === 0)
    throw new ConfigError(
      "USAGE",
      "pass a pattern of the files to sign, such as 'debian/dists/*/Release'",
    );
  const trust = await loadNewestTrust(options);
  const key = await fetchKeyByName(name, options, trust);
  const keys = await fetchPolicyKeys(options, trust);
  for (const other of keys) {
    const taken =
      other.name === name ? [] : other.patterns.filter((pattern) => hasSameTarget(pattern, rules));
    if (taken.length > 0)
      throw new ConfigError(
        "USAGE",
        `${other.name} already signs ${taken.map(patternText).join(", ")}, and a file gets one signature per format; remove that rule with: smalti key unsign ${other.name} ${taken.includes(logRule) ? "--log" : "PATTERN"}`,
      );
  }
  // New terms take the position of the old ones, because the first matching rule wins.
  const replaced = key.patterns
    .filter((pattern) => pattern !== noRule)
    .map((pattern) => rules.find((rule) => hasSameTarget(pattern, [rule])) ?? pattern);
  const changed = { ...key, patterns: [...new Set([...replaced, ...rules])] };
  if (changed.patterns.length > limits.grantsMax)
    throw new ConfigError(
      "USAGE",
      `a key can have at most ${limits.grantsMax} patterns; combine them with * and **, or create another key`,
    );
  const clash = formatClash(changed.patterns, key.patterns);
  if (clash !== undefined)
    throw new ConfigError(
      "USAGE",
      `cannot add this rule: ${name} would be ${clash}; use another key: smalti key create NAME`,
    );
  await checkRules(
    keys.map((other) => (other.name === name ? changed : other)),
    rules,
    options,
  );
  await proposeRules(key, changed.patterns, { trust, options });
}

async function unsign(
  name: string,
  patterns: readonly string[],
  options: SignerOptions & { readonly log?: true },
): Promise<void> {
  const trust = await loadNewestTrust(options);
  const key = await fetchKeyByName(name, options, trust);
  const remaining = key.patterns.filter((pattern) => {
    const files = ruleFilePattern(pattern);
    return files === undefined
      ? !(pattern === logRule && options.log === true)
      : !patterns.includes(files);
  });
  const known = key.patterns.flatMap((pattern) => ruleFilePattern(pattern) ?? []);
  const unknown = patterns.filter((pattern) => !known.includes(pattern));
  if (unknown.length > 0 || remaining.length === key.patterns.length)
    throw new CodedError(
      "NOT_FOUND",
      `${name} does not sign ${unknown.join(", ") || "the log"}; see: smalti key ls`,
    );
  await proposeRules(key, remaining.length === 0 ? [noRule] : remaining, { trust, options });
}

/** The change replaces all rules of the key, so it holds only while they are the ones that were read. */
async function proposeRules(
  { name, publicKey, patterns }: PolicyKey,
  trees: readonly string[],
  { trust, options }: { readonly trust: EpochTrust; readonly options: SignerOptions },
): Promise<void> {
  const protocol = await fetchProtocol(trust, selectServers(options, trust));
  const replaces = hasRule("conditionalGrants", { protocol })
    ? patternsDigest(patterns)
    : undefined;
  await proposeChange(
    { kind: "grant", publishers: [publicKey], needs: 1, name, trees, replaces },
    options,
  );
}
