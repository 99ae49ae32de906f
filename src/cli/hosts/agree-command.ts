import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { homeOf, loadGenesis, memberFault } from "../../app/host/config/index.ts";
import { type Agreed, holdCeremony } from "../../app/host/setup/index.ts";
import {
  ConfigError,
  formatJoinRequest,
  parseJoinRequest,
} from "../../app/shared/genesis/index.ts";
import { type SignedValue, valueBytesMax } from "../../core/agreement/index.ts";
import { CodedError, protocolVersions, toBase64 } from "../../core/base/index.ts";
import {
  addressFault,
  isJoinRequestSigned,
  type Member,
  signJoinRequest,
} from "../../core/committee/index.ts";
import { Ed25519Verifier, type Signer } from "../../core/crypto/index.ts";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory, withHome } from "../lib/context.ts";
import { note, say } from "../lib/output.ts";
import { publicKeyIn } from "../lib/public-key.ts";
import { type CeremonyFlags, ceremonyOf, withCeremony } from "./ceremony-flags.ts";
import {
  entryIn,
  type GenesisFlags,
  refuseUnreachable,
  withGenesis,
  writeGenesis,
} from "./write-genesis.ts";

interface AgreeFlags extends GenesisFlags, CeremonyFlags, CommonOptions {
  readonly writer: string;
}

/** `smalti genesis agree`: all operators make the genesis together, and nobody has to trust another one. */
export function agreeCommand(genesis: Command): void {
  withCeremony(
    withGenesis(
      withHome(
        genesis
          .command("agree")
          .description(
            "make a genesis together with the other operators, who run this at the same time: all get the same file, or learn who cheated",
          ),
      ),
    ).requiredOption(
      "--writer <json-file>",
      "this writer's entry, as smalti init -o json prints it",
    ),
    {
      others:
        "each other operator: node key of the writer (smalti show-node-id), and where its command listens",
      isNeeded: true,
    },
  ).action(agree);
}

async function agree(options: AgreeFlags): Promise<void> {
  const entry = await entryIn(options.writer);
  const keys = await keysOf(options, entry);
  const { name, consensus, rule = "", threshold = 0, epoch } = options;
  const { embargoes = false, jointKeys = false } = options;
  const administrators = (options.administrator ?? []).map(publicKeyIn).sort();
  const verifier = new Ed25519Verifier();
  const { protocol } = options;
  const plan = { name, administrators, threshold, consensus, rule, epoch };
  // Earlier releases compare and sign this plan too, so version 1 keeps their form. Later versions ignore both flags.
  const rules = protocol === protocolVersions.oldest ? { embargoes, jointKeys } : { protocol };
  const agreed = await holdCeremony({
    plan: { ...plan, ...rules },
    ...{ signer: keys.node, verifier },
    ...ceremonyOf(options, entry.nodeKey),
    // Only who has all three keys can name them, and only for this ceremony.
    value: (ceremony) => {
      const request = formatJoinRequest(ceremony, signJoinRequest(ceremony, entry, keys));
      const value = Buffer.from(JSON.stringify(JSON.parse(request)));
      if (value.length <= valueBytesMax) return value;
      throw new ConfigError("USAGE", `${options.writer} is longer than ${valueBytesMax} bytes`);
    },
  });
  const writers = await writersIn(agreed, { verifier, out: options.out });
  await writeGenesis(writers, options.at, { ...options, administrator: administrators });
  const { group } = await loadGenesis(options.out);
  say(`all agreed after ${agreed.rounds} rounds; the network's identity is ${group}`);
}

/** Loads the keys that an entry names. Throws KEY_*, USAGE. */
async function keysOf(
  options: AgreeFlags,
  { nodeKey, blockKey, cosignKey }: Member,
): Promise<Readonly<Record<"node" | "block" | "cosign", Signer>>> {
  const { keysDirectory } = homeOf(homeDirectory(options));
  const load = async (role: "node" | "block" | "cosign", key: string): Promise<LoadedKey> => {
    const file = join(keysDirectory, `${role}.json`);
    const loaded = await loadKeyFile(file, role);
    if (loaded.publicKey === key) return loaded;
    throw new ConfigError("USAGE", `${options.writer} is not the entry of the writer with ${file}`);
  };
  const [node, block, cosign] = await Promise.all([
    load("node", nodeKey),
    load("block", blockKey),
    load("cosign", cosignKey),
  ]);
  return { node: node.signer, block: block.signer, cosign: cosign.signer };
}

interface Judging {
  readonly verifier: Ed25519Verifier;
  /** Proofs are saved beside this file. */
  readonly out: string;
}

/** Returns the entries of all writers. Throws NO_AGREEMENT if somebody has none, after it saved proofs of lies. */
async function writersIn(agreed: Agreed, by: Judging): Promise<readonly Member[]> {
  const { decisions, ceremony } = agreed;
  const writers: Member[] = [];
  const problems: string[] = [];
  for (const [key, { value, said }] of decisions) {
    const entry = entryOf(value, { key, ceremony, verifier: by.verifier });
    if (typeof entry !== "string") writers.push(entry);
    if (said.length > 1)
      problems.push(`${key} signed two entries: ${await saveProof(key, { said, ceremony }, by)}`);
    else if (typeof entry === "string") problems.push(`${key} ${entry}`);
  }
  problems.push(...conflictsOf(writers));
  if (writers.length < decisions.size || conflictsOf(writers).length > 0)
    throw new CodedError("NO_AGREEMENT", `there is no genesis\n  ${problems.join("\n  ")}`);
  for (const problem of problems) note(`smalti: ${problem}`);
  return writers;
}

/** Returns the entry of a writer, or why it has none. */
function entryOf(
  value: Uint8Array | undefined,
  {
    key,
    ceremony,
    verifier,
  }: Pick<Agreed, "ceremony"> & { key: string } & Pick<Judging, "verifier">,
): Member | string {
  if (value === undefined) return "was not heard by enough others";
  try {
    const request = parseJoinRequest(Buffer.from(value).toString(), key);
    const { member } = request;
    if (member.nodeKey !== key || !isJoinRequestSigned(ceremony, request, verifier))
      return "sent an entry that its keys did not sign";
    refuseUnreachable(member.name, member.http, member.address);
    const fault = addressFault(member) ?? memberFault(member);
    return fault === undefined ? member : `has a wrong address: ${fault}`;
  } catch (error) {
    return `sent no valid entry: ${error instanceof Error ? error.message : String(error)}`;
  }
}

/** Names that two writers claim. Nobody can tell whose they are, but the operators know one another. */
function conflictsOf(writers: readonly Member[]): readonly string[] {
  return writers.flatMap((one, i) =>
    writers
      .slice(i + 1)
      .flatMap((other) =>
        (["name", "http", "address"] as const)
          .filter((what) => one[what] === other[what])
          .map((what) => `${one.nodeKey} and ${other.nodeKey} have the same ${what}: ${one[what]}`),
      ),
  );
}

async function saveProof(
  key: string,
  { said, ceremony }: { readonly said: readonly SignedValue[]; readonly ceremony: string },
  { out }: Pick<Judging, "out">,
): Promise<string> {
  const file = resolve(`${out}.${key.slice(0, 16)}.proof`);
  const signed = said.map(({ bytes, signature }) => ({
    said: toBase64(bytes),
    signature: toBase64(signature),
  }));
  await writeFile(
    file,
    `${JSON.stringify({ ceremony, key, sender: said[0]?.sender, signed }, undefined, 2)}\n`,
  );
  return file;
}
