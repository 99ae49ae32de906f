import { writeFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import type { Command } from "commander";
import { refuseSecret } from "../../app/client/publish/index.ts";
import {
  checkRegisterReceipt,
  HttpRegisterTransport,
  type ReadRegister,
  RegisterClient,
  readAtomically,
  readThroughRelay,
  writeRegisterReceipt,
} from "../../app/client/registers/index.ts";
import { type EpochTrust, requestAny } from "../../app/client/verify/index.ts";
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
import { readSignedText } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  loadOfflineTrust,
  loadRoleKey,
  openClient,
  secondsFlag,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printEvent, printJson, printLine, printTable } from "../lib/output.ts";
import { allowPrivateKeysOption, type PrivateKeysFlag } from "../lib/private-keys-flag.ts";

interface SetOptions extends CommonOptions, PrivateKeysFlag {
  readonly receipt?: string;
}

/** `smalti ref`: registers, which are small named values that the writers store without ordering them. */
export function refCommands(program: Command): void {
  const ref = program
    .command("ref")
    .description("read and write registers: small named values stored by a quorum of writers");
  const withWriteOptions = (command: Command): Command =>
    withOutput(withTrust(command))
      .option("--key <file>", "key file of the publisher")
      .option("--receipt <file>", "save a proof that a quorum has stored it");
  withWriteOptions(
    ref
      .command("set <name> <value>")
      .description(
        "set a register (- reads the value from standard input); needs the right ref:NAME",
      )
      .addOption(allowPrivateKeysOption()),
  ).action(async (name: string, text: string, options: SetOptions) => {
    const value = text === "-" ? await buffer(process.stdin) : utf8(text);
    if (value.length > limits.registerValueBytesMax)
      throw new ConfigError(
        "USAGE",
        `a value has at most ${limits.registerValueBytesMax} bytes; publish a file instead, and set the register to its digest`,
      );
    return write(name, Uint8Array.from(value), options);
  });
  withWriteOptions(ref.command("rm <name>").description("remove a register")).action(
    (name: string, options: SetOptions) => write(name, undefined, options),
  );
  readCommands(ref);
  withOutput(withTrust(ref.command("verify <file>").description("check a receipt offline"))).action(
    verify,
  );
}

function readCommands(ref: Command): void {
  const withReadOptions = (command: Command): Command =>
    withOutput(withTrust(command)).option(
      "--max-age <time>",
      "fail if the writers have not confirmed the newest state within this time, such as 15m or 7d",
      secondsFlag,
    );
  withReadOptions(
    ref
      .command("get <name...>")
      .description("print the value of a register; several registers are read atomically"),
  )
    .option("--raw", "write exactly the stored bytes")
    .action(get);
  withReadOptions(ref.command("ls [prefix]").description("list registers and their values")).action(
    list,
  );
  withReadOptions(
    ref
      .command("history <name>")
      .description("list the earlier values of a register that the writers still store"),
  ).action(history);
  withReadOptions(
    ref
      .command("watch <name>")
      .description("print the value of a register, and then each new value"),
  ).action(watch);
}

/** How long a finished command lets the remaining writers store a value that a quorum already has, milliseconds. */
const graceMs = 50;

function checkName(name: string): void {
  if (!isRegisterName(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} is not a valid register name: use tree names separated by slashes, at most ${limits.registerNameBytesMax} characters`,
    );
}

/** Creates a register client. With `--max-age`, first checks when the writers last confirmed the newest state. */
async function openRegisters(
  options: CommonOptions,
): Promise<{ readonly trust: EpochTrust; readonly registers: RegisterClient }> {
  const trust = await loadNewestTrust(options, { mayBeStale: true });
  if (Number.isFinite(options.maxAge ?? Number.POSITIVE_INFINITY))
    await (await openClient(options)).client.newestHead();
  const { verifier } = trust;
  return {
    trust,
    registers: new RegisterClient({ way: new HttpRegisterTransport(trust), verifier, graceMs }),
  };
}

async function write(
  name: string,
  value: Uint8Array | undefined,
  options: SetOptions,
): Promise<void> {
  checkName(name);
  const { signer } = await loadRoleKey(options, "publisher");
  if (value !== undefined)
    refuseSecret(value, "the value", { allowPrivateKeys: options.allowPrivateKeys, signer });
  const { trust, registers } = await openRegisters(options);
  const written = await registers.write(name, value, signer);
  if (options.receipt !== undefined)
    await writeFile(options.receipt, writeRegisterReceipt(written, trust.hops));
  const { record, stored } = written;
  const servers = stored.votes.map(([author]) => trust.network.writers[author]?.name ?? "");
  if (options.output === "json")
    return printJson({ ...toJsonRow(name, record), epoch: stored.epoch, stored: servers });
  const summary = value === undefined ? `${name} is removed` : `${name} is set`;
  printLine(`${pc.green(summary)}; ${servers.length} writers have stored it`);
}

/** Reads several registers atomically: from quorums of the writers, or with `--from` through any one host. */
async function readAll(
  names: readonly string[],
  options: CommonOptions,
): Promise<readonly (RegisterRecord | undefined)[]> {
  const { trust, registers } = await openRegisters(options);
  const readViaRelay = async (name: string): Promise<Pick<ReadRegister, "record">> => {
    const { response } = await requestAny(selectServers(options, trust), async (server, signal) => {
      const result = await readThroughRelay(trust, server, { name, signal });
      if (!result.ok) throw new CodedError(result.error.code, `${server}: ${result.error.detail}`);
      return result.value;
    });
    return response;
  };
  const results =
    options.from === undefined
      ? await registers.readTogether(names)
      : await readAtomically(readViaRelay, names);
  return results.map(({ record }) => record);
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
      "--raw writes the bytes of one register; read several with: -o json",
    );
  const records = await readAll(names, options);
  const entries = names.map((name, i) => ({ name, record: records[i] }));
  if (options.output === "json") {
    const rows = entries.map(({ name, record }) => toJsonRow(name, record));
    return printJson(isOne ? rows[0] : rows);
  }
  const [missing] = entries.filter(({ record }) => record?.value === undefined);
  if (missing !== undefined)
    throw new CodedError(
      "NOT_FOUND",
      `${missing.name} has no value; list the registers with: smalti ref ls`,
    );
  const [first] = records;
  if (options.raw === true) process.stdout.write(first?.value ?? "");
  else if (isOne && first !== undefined) printLine(valueText(first));
  else
    printTable(
      ["name", "value"],
      records.flatMap((record) => (record === undefined ? [] : [[record.name, valueText(record)]])),
    );
}

async function list(prefix: string | undefined, options: CommonOptions): Promise<void> {
  const { registers } = await openRegisters(options);
  const records: RegisterRecord[] = [];
  for await (const record of registers.list(prefix)) records.push(record);
  if (options.output === "json")
    return printJson(records.map((record) => toJsonRow(record.name, record)));
  printTable(
    ["name", "value", "written", "by"],
    records.map((record) => [
      record.name,
      valueText(record),
      `${record.at.n} times`,
      record.at.client.slice(0, 16),
    ]),
  );
}

async function history(name: string, options: CommonOptions): Promise<void> {
  checkName(name);
  const { registers } = await openRegisters(options);
  const past = await registers.past(name);
  if (options.output === "json") return printJson(past.map((record) => toJsonRow(name, record)));
  printTable(
    ["", "value", "by"],
    past.map((record) => [String(record.at.n), valueText(record), record.at.client.slice(0, 16)]),
  );
}

async function watch(name: string, options: CommonOptions): Promise<void> {
  checkName(name);
  const { registers } = await openRegisters(options);
  for await (const record of registers.watch(name)) {
    if (options.output === "json") printEvent(toJsonRow(name, record));
    else printLine(record === undefined ? pc.dim("(no value yet)") : valueText(record));
  }
}

async function verify(file: string, options: CommonOptions): Promise<void> {
  const proven = checkRegisterReceipt(await loadOfflineTrust(options), await readSignedText(file));
  if (!proven.ok) throw new CodedError(proven.error.code, `${file}: ${proven.error.detail}`);
  const { record, epoch, servers } = proven.value;
  if (options.output === "json")
    return printJson({ ...toJsonRow(record.name, record), epoch, servers });
  printLine(`${pc.green("verified")}: ${record.name} was ${valueText(record)}`);
  printLine(`stored by ${servers.join(", ")} in epoch ${epoch}, written by ${record.at.client}`);
}

function valueText({ value }: RegisterRecord): string {
  if (value === undefined) return pc.dim("(removed)");
  return fromUtf8(value)?.replace(/\r?\n$/, "") ?? `base64:${toBase64(value)}`;
}

function toJsonRow(name: string, record: RegisterRecord | undefined): object {
  const value = record?.value;
  return {
    name,
    value: value === undefined ? null : (fromUtf8(value) ?? null),
    base64: value === undefined ? null : toBase64(value),
    n: record?.at.n ?? 0,
    by: record?.at.client ?? null,
  };
}
