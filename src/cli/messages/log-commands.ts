import type { Command } from "commander";
import { Appender, BroadcastReader } from "../../app/client/broadcast/index.ts";
import { refuseSecret } from "../../app/client/publish/index.ts";
import type { Lie } from "../../app/client/verify/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import type { CodedError } from "../../core/base/index.ts";
import { loadKeyFile, newKey } from "../../io/files/index.ts";
import {
  type CommonOptions,
  chosenKey,
  loadTrust,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printEvent, printJson, printLine, printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption, type PrivateKeysFlag } from "../lib/private-keys-flag.ts";

/** Lines appended in one batch. */
const batchLines = 1000;

type AppendOptions = CommonOptions &
  PrivateKeysFlag & { readonly key?: string; readonly sequence?: number };

function printIndices(
  range: { readonly index: number; readonly count: number },
  options: CommonOptions,
): void {
  if (options.output === "json") return printJson(range);
  printLine(`${range.index}${range.count > 1 ? `…${range.index + range.count - 1}` : ""}`);
}

function indexFlag(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new ConfigError("USAGE", `${text} is not an index`);
  return Number(text);
}

/** Yields the lines of a stream as they arrive, byte for byte, without the line feeds (and carriage returns). */
async function* readLineBatches(input: AsyncIterable<Buffer>): AsyncGenerator<readonly Buffer[]> {
  let partial: Buffer[] = [];
  const finishLine = (end: Buffer): Buffer => {
    const line = Buffer.concat([...partial, end]);
    partial = [];
    return line.at(-1) === 0x0d ? line.subarray(0, -1) : line;
  };
  for await (const chunk of input) {
    const lines: Buffer[] = [];
    let from = 0;
    for (let end = chunk.indexOf(0x0a); end >= 0; end = chunk.indexOf(0x0a, from)) {
      lines.push(finishLine(chunk.subarray(from, end)));
      from = end + 1;
    }
    if (from < chunk.length) partial.push(chunk.subarray(from));
    for (let i = 0; i < lines.length; i += batchLines) yield lines.slice(i, i + batchLines);
  }
  if (partial.length > 0) yield [finishLine(Buffer.alloc(0))];
}

/** `smalti log append|tail`: writes to and reads from the totally ordered broadcast. */
export function logCommands(log: Command): void {
  // `log` has options of its own. Those after a subcommand belong to the subcommand.
  log.enablePositionalOptions();
  withOutput(
    withTrust(
      log
        .command("append [messages...]")
        .description(
          "append messages, or the lines of standard input, to the ordered message log, each exactly once",
        ),
    ),
  )
    .option("--key <file>", "key file of the client, which signs the messages (default: a new key)")
    .option(
      "--sequence <n>",
      "sequence number of the first batch, to retry a failed call without duplicates (default: an unused one)",
      indexFlag,
    )
    .addOption(allowPrivateKeysOption())
    .action(appendMessages);
  withOutput(
    withTrust(
      log
        .command("tail")
        .description("print old and new messages in order, verified against the genesis"),
    ),
  )
    .option(
      "--index <i>",
      "start at this index, or `now` for new messages only",
      (text) => (text === "now" ? text : indexFlag(text)),
      0,
    )
    .option("--count <n>", "stop after this many messages", indexFlag)
    .action(tailMessages);
}

async function appendMessages(messages: readonly string[], options: AppendOptions): Promise<void> {
  const trust = await loadTrust(options);
  const { sequence, allowPrivateKeys } = options;
  const key = chosenKey(options);
  const { signer } = key === undefined ? newKey() : await loadKeyFile(key, "publisher");
  const writers = selectServers(options, trust);
  const { group } = trust.network;
  const numbered = sequence === undefined ? {} : { sequence };
  const appender = new Appender({ writers, group, signer, ...numbered });
  let appended = 0;
  const append = async (batch: readonly Uint8Array[]): Promise<void> => {
    // A key file on standard input arrives as one message for each line.
    refuseSecret(Buffer.concat(batch), "the input", { allowPrivateKeys, signer });
    for (const range of await appender.append(batch)) {
      appended += range.count;
      printIndices(range, options);
    }
  };
  try {
    if (messages.length > 0) return await append(messages.map((text) => Buffer.from(text)));
    for await (const lines of readLineBatches(process.stdin)) await append(lines);
  } catch (error) {
    // A batch that the client itself refused was never sent.
    const isSent = !["MESSAGE_TOO_LONG", "KEY_UNSAFE"].includes(String((error as CodedError).code));
    const more = isSent
      ? ", and some later ones may have been: check with smalti log tail before you append them again"
      : "";
    if (isSent || appended > 0) printStderr(`smalti: ${appended} messages were appended${more}`);
    throw error;
  }
}

async function tailMessages(
  options: CommonOptions & { readonly index: number | "now"; readonly count?: number },
): Promise<void> {
  const trust = await loadTrust(options);
  let remaining = options.count ?? Number.POSITIVE_INFINITY;
  if (remaining === 0) return;
  const onLie = ({ server, detail }: Lie): void =>
    printStderr(`smalti: rejected ${server}: ${detail}`);
  const servers = selectServers(options, trust);
  const reader = new BroadcastReader({ trust, servers, from: options.index, onLie });
  for await (const { index, bytes, client } of reader.messages()) {
    const message = Buffer.from(bytes).toString();
    // Bytes that are not valid UTF-8 would not survive conversion to text.
    const isText = Buffer.from(message).equals(bytes);
    const base64 = isText ? {} : { base64: Buffer.from(bytes).toString("base64") };
    if (options.output === "json") printEvent({ index, message, ...base64, client });
    else printLine(`${index}\t${message}`);
    if (--remaining <= 0) break;
  }
}
