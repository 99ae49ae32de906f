import { type Command, Option } from "commander";
import {
  addRules,
  awaitKey,
  buildRules,
  checkImportable,
  checkKeyName,
  type DecidedRequest,
  fetchKeyByName,
  generationChange,
  importChange,
  type KeyRequest,
  refuseKnownName,
  removeRules,
  type SigningTerms,
} from "../../app/client/administration/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, type PublicKey, shellQuote, toHex } from "../../core/base/index.ts";
import { signatureForms } from "../../core/mirror/index.ts";
import { readForeignSecret } from "../../io/files/index.ts";
import { type CommonOptions, openClient, withOutput, withTrust } from "../lib/context.ts";
import { loadSources } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { proposeAndCheck, proposeChange } from "../lib/propose-change.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import { type SignerOptions, withSigners } from "../lib/signers.ts";
import { addTimeoutOption } from "../lib/timeout-flag.ts";
import { natural } from "../lib/value-flags.ts";
import { disposalAdvice, expiryWarning } from "./imported-key.ts";
import { listKeys } from "./key-list.ts";
import { showKey } from "./key-show.ts";
import { parsePrivateKey } from "./private-key-formats.ts";
import { warnOfSoleHolder } from "./sole-holder.ts";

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

const formatOption = (description: string): Option =>
  new Option("--as <format>", description).choices([...signatureForms]);

interface SignOptions extends SignerOptions, SigningTerms {
  readonly log?: true;
}

async function checkNewName(request: KeyRequest, options: CommonOptions): Promise<void> {
  checkKeyName(request.name);
  await refuseKnownName(request, await loadSources(options));
}

/** `smalti key create`. */
export async function create(name: string, options: NewKeyOptions): Promise<void> {
  const request = { name, command: "create", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  // If other administrators must sign first, that may take long, so do not wait.
  const changeId = await proposeAndCheck(generationChange(request), {
    ...options,
    output: "table",
  });
  if (changeId !== undefined) await printWhenReady({ ...request, changeId }, options);
}

/** `smalti key import`. */
async function importKey(name: string, file: string, options: NewKeyOptions): Promise<void> {
  const privateKey = parsePrivateKey(await readForeignSecret(file));
  if (privateKey.name !== undefined && privateKey.name !== name)
    throw new ConfigError(
      "USAGE",
      `nix identifies this key by its name, so import it under that name: smalti key import ${shellQuote(privateKey.name)} ${shellQuote(file)}${repeatedFlags(options, "signWith")}`,
    );
  const request = { name, command: "import", allowsAbsent: options.allowAbsent === true } as const;
  await checkNewName(request, options);
  const sources = await loadSources(options);
  await checkImportable(privateKey, sources);
  const warning = expiryWarning(privateKey, name);
  if (warning !== undefined) printStderr(warning);
  const change = await importChange(request, privateKey, sources);
  const changeId = await proposeAndCheck(change, { ...options, output: "table" });
  if (changeId === undefined)
    return printStderr(`keep ${file} until smalti key ls shows the key as ready`);
  if ((await printWhenReady({ ...request, changeId }, options)) !== toHex(privateKey.publicKey))
    throw new CodedError(
      "REFUSED",
      `another key named ${name} was created meanwhile; keep ${file}`,
    );
  printStderr(disposalAdvice(privateKey, file));
}

/** Waits for a new key, and prints its public key. */
async function printWhenReady(request: DecidedRequest, options: SignerOptions): Promise<PublicKey> {
  const { name } = request;
  const sources = await loadSources(options);
  const publicKey = await awaitKey(request, sources, printStderr);
  if (options.isQuiet === true) return publicKey;
  warnOfSoleHolder(sources.trust.network);
  if (options.output === "json") printJson({ name, publicKey });
  else {
    printLine(`${name}: ${publicKey}`);
    printStderr(
      `choose what it signs: smalti key sign ${name} TREE/PATH --as FORMAT${repeatedFlags(options, "signWith")}`,
    );
  }
  return publicKey;
}

/** `smalti key sign`. */
export async function sign(
  name: string,
  patterns: readonly string[],
  options: SignOptions,
): Promise<void> {
  const rules = buildRules(name, patterns, options);
  const sources = await loadSources(options);
  const key = await fetchKeyByName(name, sources, repeatedFlags(options, "signWith"));
  const survey = options.isQuiet
    ? undefined
    : { openClient: async () => (await openClient(options)).client, warn: printStderr };
  await proposeChange(await addRules(key, rules, { sources, survey }), options);
}

async function unsign(
  name: string,
  patterns: readonly string[],
  options: SignerOptions & { readonly log?: true },
): Promise<void> {
  const sources = await loadSources(options);
  const key = await fetchKeyByName(name, sources, repeatedFlags(options, "signWith"));
  await proposeChange(
    await removeRules(key, { patterns, isLog: options.log === true }, sources),
    options,
  );
}
