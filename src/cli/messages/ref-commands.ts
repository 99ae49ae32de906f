import { writeFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import type { Command } from "commander";
import {
  askRelay,
  checkRegisterReceipt,
  HttpWay,
  type ReadRegister,
  RegisterClient,
  togetherBy,
  writeRegisterReceipt,
} from "../../app/client/registers/index.ts";
import { askAny, type EpochTrust, refuseSecret } from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import {
  CodedError,
  fromUtf8,
  isRegisterName,
  limits,
  toBase64,
  utf8,
} from "../../core/base/index.ts";
import type { RegisterRecord } from "../../core/register/index.ts";
import { readLines } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  clientOf,
  keyOf,
  secondsFlag,
  serversOf,
  trustOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { say, sayEvent, sayJson, sayTable } from "../lib/output.ts";
import { allowPrivateKeysOption, type PrivateKeysFlag } from "../lib/private-keys-flag.ts";
import { newestTrust } from "../members/change.ts";

interface SetOptions extends CommonOptions, PrivateKeysFlag {
  readonly receipt?: string;
}

/** `smalti ref`: registers, which are small named values that the writers store without ordering them. */
export function refCommands(program: Command): void {
  const ref = program
    .command("ref")
    .description("small named values, read and written through a quorum of the writers");
  const writing = (command: Command): Command =>
    withOutput(withTrust(command))
      .option("--key <file>", "key file of the publisher")
      .option("--receipt <file>", "save a proof that a quorum has stored it");
  writing(
    ref
      .command("set <name> <value>")
      .description("set a name to a value (- for standard input); needs the right ref:NAME")
      .addOption(allowPrivateKeysOption()),
  ).action(async (name: string, text: string, options: SetOptions) => {
    const value = text === "-" ? await buffer(process.stdin) : utf8(text);
    if (value.length > limits.registerValueBytesMax)
      throw new ConfigError(
        "USAGE",
        `a value has at most ${limits.registerValueBytesMax} bytes; publish a file instead, and set the name to its digest`,
      );
    return write(name, Uint8Array.from(value), options);
  });
  writing(ref.command("rm <name>").description("remove a name")).action(
    (name: string, options: SetOptions) => write(name, undefined, options),
  );
  readCommands(ref);
  withOutput(withTrust(ref.command("verify <file>").description("check a receipt offline"))).action(
    verify,
  );
}

function readCommands(ref: Command): void {
  const reading = (command: Command): Command =>
    withOutput(withTrust(command)).option(
      "--max-age <time>",
      "refuse to read if the writers last confirmed the newest state longer ago (90s, 24h, none)",
      secondsFlag,
    );
  reading(
    ref
      .command("get <name...>")
      .description("print the value of a name, or the values of several at one moment"),
  )
    .option("--raw", "write exactly the stored bytes")
    .action(get);
  reading(ref.command("ls [prefix]").description("list names and their values")).action(list);
  reading(
    ref
      .command("history <name>")
      .description("list the earlier values of a name that the writers remember"),
  ).action(history);
  reading(
    ref.command("watch <name>").description("print the value of a name, and every new one"),
  ).action(watch);
}

/** Time that a finished command gives the remaining writers to store what a quorum has, milliseconds. */
const graceMs = 50;

function checkName(name: string): void {
  if (!isRegisterName(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} cannot be a register's name: tree names separated by slashes, at most ${limits.registerNameBytesMax} characters`,
    );
}

/** Makes a client of registers. With `--max-age`, it first checks when the writers last confirmed the newest state. */
async function registersOf(
  options: CommonOptions,
): Promise<{ readonly trust: EpochTrust; readonly registers: RegisterClient }> {
  const trust = await newestTrust(options);
  if (Number.isFinite(options.maxAge ?? Number.POSITIVE_INFINITY))
    await (await clientOf(options)).client.newestHead();
  const { verifier } = trust;
  return { trust, registers: new RegisterClient({ way: new HttpWay(trust), verifier, graceMs }) };
}

async function write(
  name: string,
  value: Uint8Array | undefined,
  options: SetOptions,
): Promise<void> {
  checkName(name);
  const { signer } = await keyOf(options, "publisher");
  if (value !== undefined)
    refuseSecret(value, "the value", { allowPrivateKeys: options.allowPrivateKeys, signer });
  const { trust, registers } = await registersOf(options);
  const written = await registers.write(name, value, signer);
  if (options.receipt !== undefined)
    await writeFile(options.receipt, writeRegisterReceipt(written, trust.hops));
  const { record, stored } = written;
  const servers = stored.votes.map(([author]) => trust.network.writers[author]?.name ?? "");
  if (options.output === "json")
    return sayJson({ ...rowOf(name, record), epoch: stored.epoch, stored: servers });
  const what = value === undefined ? `${name} is removed` : `${name} is set`;
  say(`${pc.green(what)}; ${servers.length} writers have stored it`);
}

/** Reads registers at one moment: from quorums of the writers, or with `--from` through any one host. */
async function readAll(
  names: readonly string[],
  options: CommonOptions,
): Promise<readonly (RegisterRecord | undefined)[]> {
  const { trust, registers } = await registersOf(options);
  const through = async (name: string): Promise<Pick<ReadRegister, "record">> => {
    const { answer } = await askAny(serversOf(options, trust), async (server, signal) => {
      const found = await askRelay(trust, server, { name, signal });
      if (!found.ok) throw new CodedError(found.error.code, `${server}: ${found.error.detail}`);
      return found.value;
    });
    return answer;
  };
  const found =
    options.from === undefined
      ? await registers.readTogether(names)
      : await togetherBy(through, names);
  return found.map(({ record }) => record);
}

async function get(
  names: readonly string[],
  options: CommonOptions & { readonly raw?: true },
): Promise<void> {
  for (const name of names) checkName(name);
  const isOne = names.length === 1;
  if (options.raw === true && !isOne)
    throw new ConfigError(
      "USAGE",
      "--raw writes the bytes of one name; read several with: -o json",
    );
  const records = await readAll(names, options);
  const found = names.map((name, i) => ({ name, record: records[i] }));
  if (options.output === "json") {
    const rows = found.map(({ name, record }) => rowOf(name, record));
    return sayJson(isOne ? rows[0] : rows);
  }
  const [missing] = found.filter(({ record }) => record?.value === undefined);
  if (missing !== undefined)
    throw new CodedError(
      "NOT_FOUND",
      `${missing.name} has no value; list names with: smalti ref ls`,
    );
  const [first] = records;
  if (options.raw === true) process.stdout.write(first?.value ?? "");
  else if (isOne && first !== undefined) say(textOf(first));
  else
    sayTable(
      ["name", "value"],
      records.flatMap((one) => (one === undefined ? [] : [[one.name, textOf(one)]])),
    );
}

async function list(prefix: string | undefined, options: CommonOptions): Promise<void> {
  const { registers } = await registersOf(options);
  const found: RegisterRecord[] = [];
  for await (const record of registers.list(prefix)) found.push(record);
  if (options.output === "json") return sayJson(found.map((one) => rowOf(one.name, one)));
  sayTable(
    ["name", "value", "written", "by"],
    found.map((one) => [one.name, textOf(one), `${one.at.n} times`, one.at.client.slice(0, 16)]),
  );
}

async function history(name: string, options: CommonOptions): Promise<void> {
  checkName(name);
  const { registers } = await registersOf(options);
  const past = await registers.past(name);
  if (options.output === "json") return sayJson(past.map((one) => rowOf(name, one)));
  sayTable(
    ["", "value", "by"],
    past.map((one) => [String(one.at.n), textOf(one), one.at.client.slice(0, 16)]),
  );
}

async function watch(name: string, options: CommonOptions): Promise<void> {
  checkName(name);
  const { registers } = await registersOf(options);
  for await (const record of registers.watch(name)) {
    if (options.output === "json") sayEvent(rowOf(name, record));
    else say(record === undefined ? pc.dim("(no value yet)") : textOf(record));
  }
}

async function verify(file: string, options: CommonOptions): Promise<void> {
  const proven = checkRegisterReceipt(await trustOf(options), await readLines(file));
  if (!proven.ok) throw new CodedError(proven.error.code, `${file}: ${proven.error.detail}`);
  const { record, epoch, servers } = proven.value;
  if (options.output === "json") return sayJson({ ...rowOf(record.name, record), epoch, servers });
  say(`${pc.green("verified")}: ${record.name} was ${textOf(record)}`);
  say(`stored by ${servers.join(", ")} in epoch ${epoch}, written by ${record.at.client}`);
}

function textOf({ value }: RegisterRecord): string {
  if (value === undefined) return pc.dim("(removed)");
  return fromUtf8(value)?.replace(/\r?\n$/, "") ?? `base64:${toBase64(value)}`;
}

function rowOf(name: string, record: RegisterRecord | undefined): object {
  const value = record?.value;
  return {
    name,
    value: value === undefined ? null : (fromUtf8(value) ?? null),
    base64: value === undefined ? null : toBase64(value),
    n: record?.at.n ?? 0,
    by: record?.at.client ?? null,
  };
}
