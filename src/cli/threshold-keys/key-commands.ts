import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import { certifiedPolicy, type EpochTrust, shareRecipients } from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, limits, type PublicKey, toHex } from "../../core/base/index.ts";
import {
  dealOwnedKey,
  isPlainTreeName,
  logRule,
  noRule,
  readRule,
  signatureForms,
} from "../../core/mirror/index.ts";
import { readForeignSecret } from "../../io/files/index.ts";
import {
  type CommonOptions,
  clientOf,
  secondsFlag,
  serversOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { note, say, sayJson } from "../lib/output.ts";
import {
  type DeciderOptions,
  decideChange,
  isDecided,
  newestTrust,
  withSigners,
} from "../members/change.ts";
import { natural } from "../trees/reading.ts";
import { listKeys } from "./key-list.ts";
import { filesOf, isSame, patternText, ruleOf, type Terms } from "./key-rules.ts";
import { showKey } from "./key-show.ts";
import { type KeyRequest, refuseRepeat, waitingText } from "./new-key.ts";
import { readOwnedKey } from "./owned-key.ts";
import { type Found, keyNamed, keysOf, rowsOf } from "./threshold-keys.ts";

/** Keys that the writers hold together. */
export function keyCommands(program: Command): void {
  const key = program
    .command("key")
    .description(
      "keys that the writers hold together, and nobody alone: for apt, nix, ssh, minisign and others",
    );
  withOutput(withTrust(key.command("ls").description("list these keys and what they sign"))).action(
    listKeys,
  );
  withSigners(
    key
      .command("create <name>")
      .description("have the writers make a key; no machine ever has all of it"),
  )
    .addOption(absentOption())
    .action(create);
  withSigners(
    key
      .command("import <name> <file>")
      .description("divide an existing key among the writers, so that nobody needs a new one"),
  )
    .addOption(absentOption())
    .action(bring);
  withSigners(
    key
      .command("sign <name> [patterns...]")
      .description("have files signed when they are published, such as 'debian/dists/*/Release'"),
  )
    .addOption(formOption("form of the signatures (default: by the file's name)"))
    .option("--days <count>", "let a signature of a Release file count for so many days", natural)
    .option("--patience <time>", "publish without signatures after this time", secondsFlag)
    .option("--log", "sign the checkpoints of the log, so that other programs can follow it")
    .action(sign);
  withSigners(
    key.command("unsign <name> [patterns...]").description("end signing what these patterns name"),
  )
    .option("--log", "end signing the checkpoints of the log")
    .action(unsign);
  withTrust(
    key.command("show <name>").description("print the public key, as other programs take it"),
  )
    .addOption(
      new Option("--as <form>", "program that takes it; log: for those that follow the log")
        .choices([...signatureForms, "log"])
        .default("openpgp"),
    )
    .action(showKey);
}

const absentOption = (): Option =>
  new Option(
    "--allow-absent",
    "do without writers that are down; until they have shares, one faulty writer can make the key unusable",
  );

interface NewKeyOptions extends DeciderOptions {
  readonly allowAbsent?: true;
}

const absentIn = ({ allowAbsent }: NewKeyOptions): { readonly allowsAbsent?: true } =>
  allowAbsent ? { allowsAbsent: true } : {};

const formOption = (what: string): Option =>
  new Option("--as <form>", what).choices([...signatureForms]);

/** Time to wait until the writers have made a key, until it says for whom, and between two looks, milliseconds. */
const [timeoutMs, silentMs, pauseMs] = [720_000, 5000, 300];

/** Refuses names that no new key can have. `create --allow-absent` also applies to a key that is not finished yet. */
async function checkNewName(request: KeyRequest, options: CommonOptions): Promise<void> {
  const { name } = request;
  if (!isPlainTreeName(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} is no name for a key: it has at most 64 letters of A–Z, digits, and . _ + -`,
    );
  const trust = await newestTrust(options);
  const known = (await rowsOf(options, trust)).find((row) => row.name === name);
  if (known !== undefined) refuseRepeat(request, known.publicKey !== undefined);
}

async function create(name: string, options: NewKeyOptions): Promise<void> {
  const request = { name, command: "create", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  // Others must sign it first. They can do so much later.
  if (
    await isDecided(
      { kind: "joint-key", name, ...absentIn(options) },
      { ...options, output: "table" },
    )
  )
    await made(request, options);
}

/** Gives the writers a key that somebody has. */
async function bring(name: string, file: string, options: NewKeyOptions): Promise<void> {
  const owned = readOwnedKey(await readForeignSecret(file));
  if (owned.name !== undefined && owned.name !== name)
    throw new ConfigError(
      "USAGE",
      `nix finds this key by its name: smalti key import ${owned.name} ${file}`,
    );
  const request = { name, command: "import", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  const trust = await newestTrust(options);
  const policy = await certifiedPolicy(trust, serversOf(options, trust));
  const other = policy?.publishers.find((one) => one.key === toHex(owned.publicKey));
  if (other !== undefined)
    throw new ConfigError("USAGE", `this key has rights already, as ${other.name}`);
  const recipients = await shareRecipients(trust, serversOf(options, trust), "dkg");
  const to = trust.network.configuration;
  const brought = {
    createdS: owned.createdS ?? Math.floor(Date.now() / 1000),
    dealt: dealOwnedKey(name, owned.seed, { to, recipients, random: randomBytes }),
    ...(owned.number === undefined ? {} : { number: owned.number }),
  };
  const how = { ...options, output: "table" } as const;
  if (!(await isDecided({ kind: "joint-key", name, brought, ...absentIn(options) }, how)))
    return note(`keep ${file} until smalti key ls says that the writers have the key`);
  const publicKey = await made(request, options);
  if (publicKey !== toHex(owned.publicKey))
    throw new CodedError("KEY_MALFORMED", `${file} holds another public key than its secret gives`);
  note(`now destroy ${file} and all copies: whoever has one signs without the writers`);
}

/** Waits until the writers have a key, and tells which one. */
async function made(request: KeyRequest, options: DeciderOptions): Promise<PublicKey> {
  const { name } = request;
  const trust = await newestTrust(options);
  const startedMs = performance.now();
  let missing: readonly string[] = [];
  for (let ms = 0; ms < timeoutMs; ms = performance.now() - startedMs) {
    const found = (await keysOf(options, trust)).find((one) => one.name === name);
    if (found === undefined) {
      if (ms > silentMs && missing.length === 0)
        missing = await sayMissing(request, options, trust);
      await sleep(pauseMs);
      continue;
    }
    const { publicKey } = found;
    if (options.output === "json") sayJson({ name, publicKey });
    else {
      say(`${name}: ${publicKey}`);
      note(`choose what it signs: smalti key sign ${name} TREE/PATH --sign-with FILE`);
    }
    return publicKey;
  }
  throw new CodedError(
    "NO_QUORUM",
    `the writers have not made the key yet${missing.length === 0 ? "" : `: nothing from ${missing.join(", ")}`}. They go on, see: smalti key ls`,
  );
}

/** Says whose word about its share is missing. */
async function sayMissing(
  request: KeyRequest,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<readonly string[]> {
  const { waitsFor = [] } =
    (await rowsOf(options, trust)).find((row) => row.name === request.name) ?? {};
  if (waitsFor.length > 0) note(waitingText(request, waitsFor));
  return waitsFor;
}

interface SignOptions extends DeciderOptions, Terms {
  readonly log?: true;
}

async function sign(
  name: string,
  patterns: readonly string[],
  options: SignOptions,
): Promise<void> {
  const rules = [
    ...patterns.map((pattern) => ruleOf(name, pattern, options)),
    ...(options.log === true ? [logRule] : []),
  ];
  if (rules.length === 0)
    throw new ConfigError("USAGE", "name the files to sign, such as 'debian/dists/*/Release'");
  const trust = await newestTrust(options);
  const found = await keyNamed(name, options, trust);
  for (const other of await keysOf(options, trust)) {
    const taken = other.name === name ? [] : other.patterns.filter((one) => isSame(one, rules));
    if (taken.length > 0)
      throw new ConfigError(
        "USAGE",
        `${other.name} signs ${taken.map(patternText).join(", ")} already, and a file gets one signature of each form; end that with: smalti key unsign ${other.name} PATTERN`,
      );
  }
  const kept = found.patterns.filter((pattern) => !isSame(pattern, rules) && pattern !== noRule);
  if (kept.length + rules.length > limits.grantsMax)
    throw new ConfigError(
      "USAGE",
      `a key takes ${limits.grantsMax} patterns; let * and ** stand for names, or make another key`,
    );
  await decideRules(found, [...kept, ...rules], options);
  await noteNewTrees(rules, options);
}

/** Says which trees of these rules do not exist: the name may be a typing error. */
async function noteNewTrees(rules: readonly string[], options: CommonOptions): Promise<void> {
  const { client } = await clientOf(options);
  const trees = await client
    .newestHead()
    .then((head) => client.list(head.trees))
    // Nothing is published yet, or the servers do not answer now.
    .catch(() => undefined);
  const wanted = new Set(rules.flatMap((rule) => readRule(rule)?.tree ?? []));
  for (const tree of wanted)
    if (trees?.every(({ name }) => name !== tree) === true && !tree.includes("*"))
      note(`there is no tree ${tree} yet; its files are signed once somebody publishes them`);
}

async function unsign(
  name: string,
  patterns: readonly string[],
  options: DeciderOptions & { readonly log?: true },
): Promise<void> {
  const trust = await newestTrust(options);
  const found = await keyNamed(name, options, trust);
  const left = found.patterns.filter((pattern) => {
    const files = filesOf(pattern);
    return files === undefined
      ? !(pattern === logRule && options.log === true)
      : !patterns.includes(files);
  });
  const known = found.patterns.flatMap((pattern) => filesOf(pattern) ?? []);
  const unknown = patterns.filter((pattern) => !known.includes(pattern));
  if (unknown.length > 0 || left.length === found.patterns.length)
    throw new CodedError(
      "NOT_FOUND",
      `${name} does not sign ${unknown.join(", ") || "the log"}; see: smalti key ls`,
    );
  await decideRules(found, left.length === 0 ? [noRule] : left, options);
}

function decideRules(
  { name, publicKey }: Found,
  trees: readonly string[],
  options: DeciderOptions,
): Promise<void> {
  return decideChange({ kind: "grant", publishers: [publicKey], needs: 1, name, trees }, options);
}
