import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { homeOf, loadGenesis, memberFault } from "../../app/host/config/index.ts";
import { type CeremonyResult, runCeremony } from "../../app/host/setup/index.ts";
import {
  ConfigError,
  formatJoinRequest,
  parseJoinRequest,
} from "../../app/shared/genesis/index.ts";
import { type SignedValue, valueBytesMax } from "../../core/agreement/index.ts";
import { CodedError, messageOf, protocolVersions, toBase64 } from "../../core/base/index.ts";
import {
  addressFault,
  isJoinRequestSigned,
  type Member,
  signJoinRequest,
} from "../../core/committee/index.ts";
import { Ed25519Verifier, type Signer } from "../../core/crypto/index.ts";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory, withHome } from "../lib/context.ts";
import { printLine, printStderr } from "../lib/output.ts";
import { parsePastedKey } from "../lib/public-key.ts";
import { type CeremonyFlags, ceremonySettings, withCeremony } from "./ceremony-flags.ts";
import {
  type GenesisFlags,
  readWriterEntry,
  refuseUnreachable,
  withGenesis,
  writeGenesis,
} from "./write-genesis.ts";

interface AgreeFlags extends GenesisFlags, CeremonyFlags, CommonOptions {
  readonly writer: string;
}

/**
 * `smalti genesis agree`: the genesis ceremony. All operators create the genesis together, without trusting one
 * another.
 */
export function agreeCommand(genesis: Command): void {
  withCeremony(
    withGenesis(
      withHome(
        genesis
          .command("agree")
          .description(
            "create a genesis in a ceremony that all operators run at the same time; all get the same file, or learn who misbehaved",
          ),
      ),
    ).requiredOption(
      "--writer <json-file>",
      "file with this writer's entry, as printed by smalti init -o json",
    ),
    {
      others:
        "for each other operator: the writer's node key (smalti show-node-id), and the URL of its --listen address",
      isNeeded: true,
    },
  ).action(agree);
}

async function agree(options: AgreeFlags): Promise<void> {
  const entry = await readWriterEntry(options.writer);
  const keys = await loadWriterKeys(options, entry);
  const { name, consensus, rule = "", threshold = 0, epoch } = options;
  const { embargoes = false, jointKeys = false } = options;
  const administrators = (options.administrator ?? []).map(parsePastedKey).sort();
  const verifier = new Ed25519Verifier();
  const { protocol } = options;
  const plan = { name, administrators, threshold, consensus, rule, epoch };
  // Earlier releases compare and sign this plan too, so version 1 keeps their form. Later versions ignore both flags.
  const rules = protocol === protocolVersions.oldest ? { embargoes, jointKeys } : { protocol };
  const agreed = await runCeremony({
    plan: { ...plan, ...rules },
    signer: keys.node,
    verifier,
    ...ceremonySettings(options, entry.nodeKey),
    // The signatures prove possession of all three keys, and are valid for this ceremony only.
    value: (ceremony) => {
      const request = formatJoinRequest(ceremony, signJoinRequest(ceremony, entry, keys));
      const value = Buffer.from(JSON.stringify(JSON.parse(request)));
      if (value.length <= valueBytesMax) return value;
      throw new ConfigError("USAGE", `${options.writer} is longer than ${valueBytesMax} bytes`);
    },
  });
  const writers = await collectWriters(agreed, { verifier, out: options.out });
  await writeGenesis(writers, options.at, { ...options, administrator: administrators });
  const { group } = await loadGenesis(options.out);
  printLine(`all agreed after ${agreed.rounds} rounds; the network's identity is ${group}`);
}

/** Loads the keys that an entry names. Throws KEY_*, USAGE. */
async function loadWriterKeys(
  options: AgreeFlags,
  { nodeKey, blockKey, cosignKey }: Member,
): Promise<Readonly<Record<"node" | "block" | "cosign", Signer>>> {
  const { keysDirectory } = homeOf(homeDirectory(options));
  const load = async (role: "node" | "block" | "cosign", key: string): Promise<LoadedKey> => {
    const file = join(keysDirectory, `${role}.json`);
    const loaded = await loadKeyFile(file, role);
    if (loaded.publicKey === key) return loaded;
    throw new ConfigError(
      "USAGE",
      `${options.writer} does not match the key in ${file}; check --writer and --home`,
    );
  };
  const [node, block, cosign] = await Promise.all([
    load("node", nodeKey),
    load("block", blockKey),
    load("cosign", cosignKey),
  ]);
  return { node: node.signer, block: block.signer, cosign: cosign.signer };
}

interface EntryCheckOptions {
  readonly verifier: Ed25519Verifier;
  /** Proofs are saved next to this file. */
  readonly out: string;
}

/**
 * Returns the entries of all writers. Saves proofs of equivocation, then throws NO_AGREEMENT if an entry is missing or
 * conflicts.
 */
async function collectWriters(
  agreed: CeremonyResult,
  options: EntryCheckOptions,
): Promise<readonly Member[]> {
  const { decisions, ceremony } = agreed;
  const writers: Member[] = [];
  const problems: string[] = [];
  for (const [key, { value, signedValues }] of decisions) {
    const entry = parseEntry(value, { key, ceremony, verifier: options.verifier });
    if (typeof entry !== "string") writers.push(entry);
    if (signedValues.length > 1)
      problems.push(
        `${key} signed two entries: ${await saveProof(key, { said: signedValues, ceremony }, options)}`,
      );
    else if (typeof entry === "string") problems.push(`${key} ${entry}`);
  }
  problems.push(...findConflicts(writers));
  if (writers.length < decisions.size || findConflicts(writers).length > 0)
    throw new CodedError(
      "NO_AGREEMENT",
      `the ceremony failed, and no genesis was written\n  ${problems.join("\n  ")}`,
    );
  for (const problem of problems) printStderr(`smalti: ${problem}`);
  return writers;
}

/** Returns the entry of a writer, or why it has none. */
function parseEntry(
  value: Uint8Array | undefined,
  {
    key,
    ceremony,
    verifier,
  }: Pick<CeremonyResult, "ceremony"> & { key: string } & Pick<EntryCheckOptions, "verifier">,
): Member | string {
  if (value === undefined) return "did not reach enough of the other operators";
  try {
    const request = parseJoinRequest(Buffer.from(value).toString(), key);
    const { member } = request;
    if (member.nodeKey !== key || !isJoinRequestSigned(ceremony, request, verifier))
      return "sent an entry that its keys did not sign";
    refuseUnreachable(member.name, member.http, member.address);
    const fault = addressFault(member) ?? memberFault(member);
    return fault === undefined ? member : `has an invalid address: ${fault}`;
  } catch (error) {
    return `sent no valid entry: ${messageOf(error)}`;
  }
}

/**
 * Finds names and addresses that two writers claim. Only the operators, who know one another, can resolve such a
 * conflict.
 */
function findConflicts(writers: readonly Member[]): readonly string[] {
  return writers.flatMap((writer, i) =>
    writers
      .slice(i + 1)
      .flatMap((other) =>
        (["name", "http", "address"] as const)
          .filter((field) => writer[field] === other[field])
          .map(
            (field) =>
              `${writer.nodeKey} and ${other.nodeKey} have the same ${field}: ${writer[field]}`,
          ),
      ),
  );
}

async function saveProof(
  key: string,
  {
    said: signedValues,
    ceremony,
  }: { readonly said: readonly SignedValue[]; readonly ceremony: string },
  { out }: Pick<EntryCheckOptions, "out">,
): Promise<string> {
  const file = resolve(`${out}.${key.slice(0, 16)}.proof`);
  const signed = signedValues.map(({ bytes, signature }) => ({
    said: toBase64(bytes),
    signature: toBase64(signature),
  }));
  await writeFile(
    file,
    `${JSON.stringify({ ceremony, key, sender: signedValues[0]?.sender, signed }, undefined, 2)}\n`,
  );
  return file;
}
