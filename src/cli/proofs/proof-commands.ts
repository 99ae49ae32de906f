import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { bytesText, CodedError, utf8 } from "../../core/base/index.ts";
import {
  checkConsistency,
  checkPathProof,
  type ProvenPath,
  proofText,
  readConsistency,
  readPathProof,
} from "../../core/proof/index.ts";
import { readSignedText } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  loadOfflineTrust,
  openClient,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";
import { fetchRequestedHead, type ReadOptions, withReadOptions } from "../trees/reading.ts";

/** `smalti proof make|show|check`: proofs that can be checked without a network. */
export function proofCommands(program: Command): void {
  const proof = program
    .command("proof")
    .description("create and check offline proofs of a path's content, or of its absence");
  makeCommand(proof);
  showCommand(proof);
  checkCommand(proof);
}

interface MakeOptions extends ReadOptions {
  readonly out?: string;
  readonly since?: number;
}

function makeCommand(proof: Command): void {
  withReadOptions(
    proof
      .command("make [target]")
      .description(
        "prove the content or absence of TREE/PATH; with --since, prove that the transparency log was only appended to",
      ),
  )
    .option("--out <file>", "file to write (default: standard output)")
    .option(
      "--since <leaves>",
      "create a consistency proof from the log of this many leaves to the newest log",
      natural,
    )
    .action(async (target: string | undefined, options: MakeOptions) => {
      const { client } = await openClient(options);
      checkMakeOptions(target, options);
      const text =
        target === undefined
          ? await client.consistency(options.since ?? 0)
          : await client.proof(
              target.replace(/^\/+|\/+$/g, ""),
              (await fetchRequestedHead(client, options)).height,
            );
      if (options.out === undefined) return void process.stdout.write(text);
      await writeFile(options.out, text);
      if (options.output === "json") printJson({ file: options.out, bytes: text.length });
      else printLine(`${options.out}: ${bytesText(text.length)}`);
    });
}

async function readProof(file: string): Promise<string> {
  const text = proofText(utf8(await readSignedText(file)));
  if (!text.ok) throw invalidProof(file, text.error);
  return text.value;
}

function invalidProof(
  file: string,
  fault: { readonly code: string; readonly detail: string },
): Error {
  return new CodedError(fault.code, `${file} is not a valid proof: ${fault.detail}`);
}

const isConsistency = (text: string): boolean => text.startsWith("smalti/consistency@");

function showCommand(proof: Command): void {
  withOutput(
    proof.command("show <file>").description("print what a proof claims, without verifying it"),
  ).action(async (file: string, options: CommonOptions) => {
    const text = await readProof(file);
    const rows = isConsistency(text) ? consistencyRows(file, text) : pathRows(file, text);
    if (options.output === "json") return printJson(Object.fromEntries(rows));
    printTable(
      ["claim", ""],
      rows.map(([name, value]) => [name, String(value)]),
    );
  });
}

type Row = readonly [string, string | number];

function pathRows(file: string, text: string): readonly Row[] {
  const parsed = readPathProof(text);
  if (!parsed.ok) throw invalidProof(file, parsed.error);
  const { path, leafIndex, hashes, nodes, note } = parsed.value;
  return [
    ["path", path],
    ["leaf of the log", leafIndex],
    ["hashes to the root", hashes.length],
    ["directory nodes", nodes.length],
    ["bytes", text.length],
    ...noteRows("checkpoint", note),
  ];
}

function consistencyRows(file: string, text: string): readonly Row[] {
  const parsed = readConsistency(text);
  if (!parsed.ok) throw invalidProof(file, parsed.error);
  const { older, newer, hashes } = parsed.value;
  return [...noteRows("older", older), ...noteRows("newer", newer), ["hashes", hashes.length]];
}

function noteRows(name: string, note: string): readonly Row[] {
  const [origin = "", size = "", root = ""] = note.split("\n");
  const signatures = note.split("\n").filter((line) => line.startsWith("\u2014 ")).length;
  return [
    [`${name}: log`, origin],
    [`${name}: leaves`, size],
    [`${name}: root`, root],
    [`${name}: cosignatures, not checked`, signatures],
  ];
}

function checkCommand(proof: Command): void {
  withOutput(
    withTrust(
      proof
        .command("check <file> [content]")
        .description(
          "check a proof offline, with only the genesis; with CONTENT, also check that this local file matches it",
        ),
    ),
  ).action(async (file: string, content: string | undefined, options: CommonOptions) => {
    const trust = await loadOfflineTrust(options);
    const text = await readProof(file);
    if (isConsistency(text)) {
      const checked = checkConsistency(trust, text);
      if (!checked.ok) throw invalidProof(file, checked.error);
      const from = checked.value.older.checkpoint.size;
      const to = checked.value.newer.checkpoint.size;
      if (options.output === "json") return printJson({ ok: true, from, to });
      return printLine(
        `${pc.green("valid")}: the log of ${to} leaves begins with the log of ${from} leaves`,
      );
    }
    const proven = checkPathProof(trust, text);
    if (!proven.ok) throw invalidProof(file, proven.error);
    if (content !== undefined) await compareContent(content, proven.value);
    printProvenPath(proven.value, content, options);
  });
}

async function compareContent(content: string, { path, entry }: ProvenPath): Promise<void> {
  if (entry?.kind !== "file")
    throw new CodedError(
      "OTHER_BYTES",
      `the proof shows no file at ${path} to compare ${content} with`,
    );
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(content)) hash.update(chunk as Buffer);
  const digest = hash.digest("hex");
  if (digest === entry.digest) return;
  throw new CodedError(
    "OTHER_BYTES",
    `${content} is not the file at ${path}: its SHA-256 is ${digest}, the proven one ${entry.digest}`,
  );
}

function printProvenPath(
  { path, entry, height, tsMs, signers, leaseS, logSize }: ProvenPath,
  content: string | undefined,
  options: CommonOptions,
): void {
  if (options.output === "json")
    return printJson({
      ok: true,
      path,
      height,
      tsMs,
      entry: entry ?? null,
      signers,
      leaseS,
      logSize,
    });
  const at = `at height ${height} (${new Date(tsMs).toISOString()})`;
  if (entry === undefined) printLine(`${pc.green("valid")}: there is nothing at ${path} ${at}`);
  else if (entry.kind === "file")
    printLine(
      `${pc.green("valid")}: ${path} ${at} is ${bytesText(entry.size)} with SHA-256 ${entry.digest}${content === undefined ? "" : `, and so is ${content}`}`,
    );
  else if (entry.kind === "link")
    printLine(`${pc.green("valid")}: ${path} ${at} is a link to ${entry.target}`);
  else printLine(`${pc.green("valid")}: ${path} ${at} is a directory of ${entry.count} entries`);
  printLine(`cosigned by ${signers.join(", ")}`);
  printLine(
    `a quorum confirmed it as the newest state at ${new Date(leaseS * 1000).toISOString()}`,
  );
}

function checkMakeOptions(target: string | undefined, options: MakeOptions): void {
  if ((target === undefined) === (options.since === undefined))
    throw new ConfigError("USAGE", "proof make takes TREE/PATH, or --since LEAVES");
  if (target === undefined && options.logWitnesses !== undefined)
    throw new ConfigError("USAGE", "--since does not check log witnesses; omit --log-witnesses");
}
