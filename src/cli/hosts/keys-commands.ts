import { randomBytes } from "node:crypto";
import { readdir, rm } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import type { Command } from "commander";
import * as v from "valibot";
import { homeOf } from "../../app/host/config/index.ts";
import { ConfigError, issueText } from "../../app/shared/genesis/index.ts";
import { CodedError, decodeTextFile, fromBase64, toBase64 } from "../../core/base/index.ts";
import {
  restoreSecret,
  type SecretShare,
  sharesMax,
  splitSecret,
} from "../../core/secret/index.ts";
import {
  createKeyFile,
  createSecretFile,
  isPassedSecret,
  loadKeyFile,
  readForeignSecret,
  readSecretBytes,
} from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";

/** `smalti keys`: creates and lists keys, and splits one into shares. */
export function keysCommands(program: Command): void {
  const keys = program
    .command("keys")
    .description(
      "create, list, split and restore local key files (for threshold keys, see smalti key --help)",
    );
  withOutput(
    withHome(
      keys
        .command("gen <role>")
        .description(
          "create a key file for a role: publisher or administrator; never overwrites a file",
        ),
    ),
  )
    .option("--out <file>", "file to write (default: in the home's keys directory)")
    .action(async (role: string, options: CommonOptions & { out?: string }) => {
      if (role !== "publisher" && role !== "administrator") {
        throw new ConfigError(
          "USAGE",
          `keys gen takes publisher or administrator, not ${role}; smalti init creates the keys of a host`,
        );
      }
      const path = resolve(
        options.out ?? join(homeOf(homeDirectory(options)).keysDirectory, `${role}.json`),
      );
      const key = await createKeyFile(path, role);
      if (options.output === "json") printJson({ role, publicKey: key.publicKey, file: path });
      else printLine(`${key.publicKey}  ${path}`);
    });
  withOutput(
    withHome(keys.command("ls").description("list the public keys in the home directory")),
  ).action(async (options: CommonOptions) => {
    const rows = await listKeys(options);
    if (options.output === "json") printJson(rows);
    else
      printTable(
        ["role", "public key", "file"],
        rows.map(({ role, publicKey, file }) => [role, publicKey, file]),
      );
  });
  splitCommand(keys);
  joinCommand(keys);
}

export async function listKeys(
  options: CommonOptions,
): Promise<{ role: string; publicKey: string; file: string }[]> {
  const home = homeDirectory(options);
  const rows: { role: string; publicKey: string; file: string }[] = [];
  for (const directory of [homeOf(home).keysDirectory, join(home, "keys")]) {
    const names: readonly string[] = await readdir(directory).catch(() => []);
    // s3.json holds the credentials of a bucket.
    for (const name of names
      .filter((entry) => entry.endsWith(".json") && entry !== "s3.json")
      .sort()) {
      const file = join(directory, name);
      const { role, publicKey } = await loadKeyFile(file);
      rows.push({ role, publicKey, file });
    }
  }
  return rows;
}

/** Size limit of a key file to split; far more than any key needs. */
const secretBytesMax = 16_384;

const countSchema = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(sharesMax));
/** The file format of one share of a split key. */
const shareSchema = v.strictObject({
  version: v.literal(1),
  /** Name of the file that was split. */
  secret: v.string(),
  needs: countSchema,
  number: countSchema,
  bytes: v.pipe(
    v.string(),
    v.maxLength(2 * secretBytesMax),
    v.transform((text) => fromBase64(text) ?? new Uint8Array(0)),
    v.minLength(1, "the share is not valid base64"),
  ),
});

async function readShare(path: string): Promise<SecretShare> {
  const text = decodeTextFile(await readForeignSecret(path), path);
  const parsed = v.safeParse(
    v.pipe(v.string(), v.parseJson(undefined, "it is not JSON"), shareSchema),
    text,
  );
  if (parsed.success) return parsed.output;
  throw new CodedError("KEY_MALFORMED", `${path} is not a key share: ${issueText(parsed.issues)}`);
}

function splitCommand(keys: Command): void {
  withOutput(
    keys
      .command("split <file>")
      .description("split a key into n shares, any k of which restore it (Shamir secret sharing)"),
  )
    .requiredOption("--needs <k>", "number of shares that restore the key", natural)
    .requiredOption("--of <n>", `number of shares to write, at most ${sharesMax}`, natural)
    .option("--out <dir>", "directory for the shares (default: that of the key file)")
    .action(async (file: string, options: SplitFlags) => {
      const { needs, of } = options;
      if (needs < 2 || needs > of || of > sharesMax)
        throw new ConfigError(
          "USAGE",
          `--needs must be between 2 and --of, and --of at most ${sharesMax}; got ${needs} of ${of}`,
        );
      const secret = await readSecretBytes(file);
      if (secret.length > secretBytesMax)
        throw new CodedError(
          "KEY_MALFORMED",
          `${file} has ${secret.length} bytes; a key has at most ${secretBytesMax}`,
        );
      const name = isPassedSecret(file) ? "key.json" : file;
      const directory = resolve(options.out ?? dirname(name));
      const shares = splitSecret(secret, { needs, of }, randomBytes);
      const files = await writeShares(join(directory, basename(name)), shares);
      if (options.output === "json") return printJson({ needs, files });
      for (const path of files) printLine(path);
      printStderr(
        `any ${needs} of them restore the key: give each share to a different person, then delete them from this machine`,
      );
    });
}

/** Writes all shares, or none. Returns the files. */
async function writeShares(
  key: string,
  shares: readonly SecretShare[],
): Promise<readonly string[]> {
  const files: string[] = [];
  try {
    for (const { bytes, ...share } of shares) {
      const path = `${key}.share-${share.number}`;
      const saved = { version: 1, secret: basename(key), ...share, bytes: toBase64(bytes) };
      await createSecretFile(path, `${JSON.stringify(saved, null, 2)}\n`);
      files.push(path);
    }
  } catch (error) {
    // A partial set of shares may still restore the key, and the user would not know to delete it.
    for (const path of files) await rm(path, { force: true });
    throw error;
  }
  return files;
}

interface SplitFlags extends CommonOptions {
  readonly needs: number;
  readonly of: number;
  readonly out?: string;
}

function joinCommand(keys: Command): void {
  withOutput(
    keys
      .command("join <share...>")
      .description("restore a key from its shares, and report invalid shares"),
  )
    .requiredOption("--out <file>", "file to write")
    .action(async (paths: readonly string[], options: CommonOptions & { out: string }) => {
      const shares = new Map<SecretShare, string>();
      for (const path of paths) shares.set(await readShare(path), path);
      const joined = restoreSecret([...shares.keys()]);
      if (!joined.ok) throw new CodedError(joined.error.code, joined.error.detail);
      const wrong = joined.value.wrong.flatMap((share) => shares.get(share) ?? []);
      for (const path of wrong)
        printStderr(`smalti: ${path} is invalid or belongs to another key, and was not used`);
      const file = resolve(options.out);
      await createSecretFile(file, joined.value.secret);
      if (options.output === "json") printJson({ file, wrong });
      else printLine(file);
    });
}
