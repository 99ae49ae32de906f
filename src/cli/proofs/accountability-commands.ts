import { readFile, writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { requestSigned } from "../../app/client/audit/index.ts";
import {
  checkReceipt,
  requestAny,
  requestQuorum,
  sortByResponsiveness,
} from "../../app/client/verify/index.ts";
import {
  type ConvictionRow,
  call,
  convictionsEndpoint,
  type EvidenceRow,
  evidenceEndpoint,
  evidenceListEndpoint,
  type OpinionsReport,
  opinionsEndpoint,
  pardonEndpoint,
  setOpinionEndpoint,
  submitEvidenceEndpoint,
} from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { extractCredentials, ServerError } from "../../app/shared/http/index.ts";
import {
  evidenceId,
  judge,
  mayBeFramed,
  type ServedReceipt,
  type Verdict,
  wrongVerdict,
} from "../../core/accountability/index.ts";
import {
  bytesText,
  CodedError,
  type Digest,
  isDigest,
  limits,
  messageOf,
  type PublicKey,
} from "../../core/base/index.ts";
import { signPardon } from "../../core/mirror/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  loadRoleKey,
  loadTrust,
  selectServers,
  withHome,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { exitCodes, printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { proposeWithKeys } from "../lib/propose-change.ts";
import { forkCommand } from "./fork-command.ts";

/** `smalti opinion`: the hosts' opinions of one another, which are the output of their failure detectors. */
export function opinionCommands(program: Command): void {
  const opinion = program
    .command("opinion")
    .description(
      "show or override the failure detectors' opinions of hosts: ok, suspected or dead",
    );
  withOutput(
    withTrust(
      opinion.command("ls").description("print each writer's opinion of each other writer"),
    ),
  ).action(listOpinions);
  withOutput(
    withTrust(
      opinion.command("explain <host>").description("print all opinions and proofs about a host"),
    ),
  ).action(explain);
  withHome(
    opinion
      .command("set <host> <opinion>")
      .description(
        "set this host's opinion of another one: ok, suspected or dead; auto lets the failure detector decide",
      ),
  ).action(setOpinion);
  withOutput(
    withTrust(
      opinion
        .command("appeal <host>")
        .description(
          "pardon a host that is convicted, or excluded from a threshold key; needs an administrator's key",
        ),
    ),
  )
    .requiredOption("--why <reason>", "reason for the pardon, which is recorded permanently")
    .option("--key <file>", "key file of the administrator")
    .action(appeal);
}

/** `smalti evidence`: proofs of misbehaviour. */
export function evidenceCommands(program: Command): void {
  const evidence = program
    .command("evidence")
    .description("list, verify and submit proofs that a host misbehaved");
  withOutput(
    withTrust(evidence.command("ls").description("list the proofs that a server has")),
  ).action(listEvidence);
  withOutput(
    withTrust(evidence.command("show <id-or-file>").description("verify and print a proof")),
  ).action((idOrFile: string, options: CommonOptions) => show(idOrFile, options));
  withOutput(
    withTrust(
      evidence
        .command("verify <file>")
        .description(
          "verify a proof; needs the genesis, and a server only to learn of later epochs",
        ),
    ),
  ).action(verify);
  withTrust(
    evidence.command("export <id>").description("save a proof to a file that anybody can verify"),
  )
    .option("--out <file>", "file to write (default: ID.evidence)")
    .action(exportProof);
  withOutput(
    withTrust(
      evidence
        .command("collect <url>")
        .description(
          "request a signed copy of a file from a host; if it is wrong, save it as a proof",
        ),
    ),
  )
    .option("--out <file>", "file for the proof (default: ID.evidence)")
    .option("--submit", "submit the proof to the writers")
    .action(collect);
  withOutput(
    withTrust(evidence.command("submit <file>").description("submit a proof to the writers")),
  ).action(submit);
  forkCommand(evidence);
}

function coded(code: string, message: string): Error {
  return new CodedError(code, message);
}

/** Returns the first successful response. If there is none, throws the first refusal, or else NO_SERVER. */
async function firstResponse<T>(
  options: CommonOptions,
  request: (server: string, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const servers = await sortByResponsiveness(selectServers(options, await loadTrust(options)));
  const errors: unknown[] = [];
  const first = await requestAny(servers, request).catch((error: Error) => {
    errors.push(...(error.cause as readonly unknown[]));
  });
  if (first !== undefined) return first.response;
  const isRefusal = (error: unknown): boolean =>
    error instanceof ServerError &&
    error.status >= 400 &&
    error.status < 500 &&
    error.code !== "NOT_A_WRITER";
  const refusal = errors.find(isRefusal);
  const reasons = errors.map((error) => messageOf(error));
  // A single refusal may be dishonest, so it counts only if no other server succeeds.
  if (refusal !== undefined) throw refusal;
  throw coded("NO_SERVER", `no server responds\n  ${reasons.join("\n  ")}`);
}

function fetchOpinions(options: CommonOptions): Promise<OpinionsReport> {
  return firstResponse(options, (server, signal) =>
    call(server, opinionsEndpoint, {}, { timeoutMs: 5000, signal }),
  );
}

const colours: Readonly<Record<string, (text: string) => string>> = {
  ok: pc.green,
  suspected: pc.yellow,
  dead: pc.red,
  corrupt: pc.red,
};

function coloured(opinion: string): string {
  return colours[opinion]?.(opinion) ?? opinion;
}

async function listOpinions(options: CommonOptions): Promise<void> {
  const report = await fetchOpinions(options);
  if (options.output === "json") return printJson(report);
  const { writers, matrix, convicted, own, host } = report;
  const isCorrupt = (name: string): boolean =>
    convicted.some((row) => row.host === name && row.pardon === "");
  const cell = (observer: string, about: string): string => {
    if (observer === about) return pc.dim("·");
    return coloured(isCorrupt(about) ? "corrupt" : (matrix[observer]?.[about] ?? "ok"));
  };
  printTable(
    ["by \\ about", ...writers],
    writers.map((observer) => [observer, ...writers.map((about) => cell(observer, about))]),
  );
  const notOk = own.filter(({ opinion }) => opinion !== "ok");
  if (notOk.length > 0) printLine(`\ncurrent opinions of ${host}:`);
  for (const { about, explained } of notOk) printLine(`  ${about}  ${explained}`);
  if (convicted.length > 0) printLine("\nconvicted:");
  for (const row of convicted) printLine(`  ${convictionText(row)}`);
  const { keyOffenders = [] } = report;
  if (keyOffenders.length > 0) printLine("\nsent a false message about a threshold key:");
  for (const { host: name, thresholdKey, evidence } of keyOffenders)
    printLine(`  ${name}: key ${thresholdKey}, evidence ${evidence.slice(0, 16)}`);
  if (report.leaving.length > 0)
    printLine(`\nexcluded from the next epoch: ${report.leaving.join(", ")}`);
}

function convictionText({ host, role, kind, count, evidence, pardon }: ConvictionRow): string {
  const countText = count > 1 ? `, proven ${count} times` : "";
  const pardonText = pardon === "" ? "" : pc.dim(` pardoned: ${pardon}`);
  return `${host} (${role}): ${kind}${countText}, evidence ${evidence.slice(0, 16)}${pardonText}`;
}

async function explain(host: string, options: CommonOptions): Promise<void> {
  const report = await fetchOpinions(options);
  const conviction = report.convicted.find((row) => row.host === host || row.key === host);
  if (!report.writers.includes(host) && conviction === undefined)
    throw coded("USAGE", `${host} is not a writer, and nothing is proven against it`);
  const opinions = [...report.reasons, ...report.own].filter((row) => row.about === host);
  const { evidence } = await fetchEvidenceList(options);
  const proofs = evidence.filter((row) => row.host === host || row.key === host);
  const leaves = report.leaving.includes(host);
  if (options.output === "json")
    return printJson({ host, conviction, opinions, evidence: proofs, leaves });
  const acquittal = proofs.length === 0 ? "nothing is proven against it" : "not convicted";
  if (conviction === undefined) printLine(`${host}: ${acquittal}`);
  else
    printLine(
      `${conviction.pardon === "" ? pc.red("corrupt") : "pardoned"}: ${convictionText(conviction)}`,
    );
  for (const { by: observer, explained } of opinions) printLine(`  ${observer}: ${explained}`);
  for (const { id, detail } of proofs) printLine(`  ${id.slice(0, 16)}  ${detail}`);
  if (opinions.length === 0) printLine("  all opinions of it are ok");
  if (conviction?.pardon === "") printConsequences(host, conviction, leaves);
}

function printConsequences(host: string, { evidence }: ConvictionRow, leaves: boolean): void {
  printLine(
    `the other writers do not wait for it, and reject its conflicting blocks${leaves ? "; the next epoch excludes it" : ""}`,
  );
  printLine("check the proof yourself:");
  printLine(`  smalti evidence export ${evidence.slice(0, 16)}`);
  printLine(`  smalti evidence verify ${evidence.slice(0, 16)}.evidence`);
  printLine(`an administrator can pardon it: smalti opinion appeal ${host} --why REASON`);
}

async function setOpinion(host: string, opinion: string, options: CommonOptions): Promise<void> {
  const body = JSON.stringify({ about: host, opinion });
  await callAdminPort(options, setOpinionEndpoint, { body });
  printLine(
    opinion === "auto"
      ? `${host}: the failure detector decides`
      : `${host}: ${opinion} from now on, until this host restarts or the epoch ends`,
  );
}

async function appeal(
  host: string,
  options: CommonOptions & { readonly why: string },
): Promise<void> {
  const trust = await loadNewestTrust(options);
  const key = await loadRoleKey(options, "administrator");
  if (Buffer.byteLength(options.why) > limits.reasonBytesMax)
    throw new ConfigError("USAGE", `--why takes at most ${limits.reasonBytesMax} bytes`);
  const { culprit, id: evidence, detail } = await provenAgainst(host, options, trust);
  printStderr(`pardoning: ${detail}`);
  const terms = { culprit, evidence, reason: options.why };
  const { group, configuration } = trust.network;
  if (configuration.threshold > 1)
    return void (await proposeWithKeys({ kind: "pardon", ...terms }, [key], options));
  const pardon = signPardon({ group, administrator: key.publicKey, ...terms }, key.signer);
  const submit = (
    server: string,
    signal: AbortSignal,
  ): Promise<Readonly<Record<string, unknown>>> =>
    call(server, pardonEndpoint, {}, { body: pardon.wire, signal });
  const { id } = await firstResponse(options, submit);
  // The first server may be convicted itself, and the others then ignore its blocks.
  await requestQuorum(selectServers(options, trust), submit);
  if (options.output === "json") return printJson({ id, host, evidence });
  printLine(
    `${host} is pardoned once this is committed; the pardon covers no further misbehaviour`,
  );
}

/**
 * Returns the verdict on the last proof against a host. A server may name any key and any proof, so this checks that
 * both belong to that host. Throws NOTHING_TO_PARDON, VERIFICATION_FAILED.
 */
async function provenAgainst(host: string, options: CommonOptions, trust: Trust): Promise<Verdict> {
  const { convicted, keyOffenders = [] } = await firstResponse(options, (server, signal) =>
    call(server, convictionsEndpoint, {}, { timeoutMs: 5000, signal }),
  );
  const named = [...convicted.filter(({ pardon }) => pardon === ""), ...keyOffenders].find(
    (row) => row.host === host || row.key === host,
  );
  if (named === undefined)
    throw coded(
      "NOTHING_TO_PARDON",
      `${host} is neither convicted nor excluded from a key, or was pardoned already`,
    );
  const wire = await fetchProof(named.evidence, options);
  const isAgainstHost = (key: PublicKey): boolean => {
    const name = trust.network.writers.find(({ nodeKey }) => nodeKey === key)?.name;
    return [key, name ?? key.slice(0, 16)].includes(host);
  };
  const verdict = judge(wire, trust);
  if (verdict.ok && isAgainstHost(verdict.value.culprit)) return verdict.value;
  const wrong = wrongVerdict(wire, trust);
  if (wrong !== undefined && isAgainstHost(wrong.culprit))
    return { ...wrong, detail: `${host} was convicted by evidence that proves nothing against it` };
  throw coded("VERIFICATION_FAILED", `the server's evidence is not a valid proof against ${host}`);
}

// ── evidence ──

function fetchEvidenceList(
  options: CommonOptions,
): Promise<{ readonly evidence: readonly EvidenceRow[] }> {
  return firstResponse(options, (server, signal) =>
    call(server, evidenceListEndpoint, {}, { timeoutMs: 5000, signal }),
  );
}

async function listEvidence(options: CommonOptions): Promise<void> {
  const { evidence } = await fetchEvidenceList(options);
  if (options.output === "json") return printJson(evidence);
  if (evidence.length === 0) return printLine("there are no proofs of misbehaviour");
  printTable(
    ["id", "host", "misbehaviour", "size", "state"],
    evidence.map(({ id, host, detail, bytes, state }) => [
      id.slice(0, 16),
      host,
      detail,
      bytesText(bytes),
      state,
    ]),
  );
}

/** Expands an id prefix to the full id, using a host's list of proofs. */
async function resolveEvidenceId(text: string, options: CommonOptions): Promise<Digest> {
  if (isDigest(text)) return text;
  const { evidence } = await fetchEvidenceList(options);
  const lookup = { what: "evidence", next: "list it with: smalti evidence ls" };
  return findByIdPrefix(evidence, text, { ...lookup, idOf: ({ id }) => id }).id as Digest;
}

async function fetchProof(text: string, options: CommonOptions): Promise<Uint8Array> {
  const id = await resolveEvidenceId(text, options);
  return firstResponse(options, (server, signal) =>
    call(server, evidenceEndpoint, { id }, { replyBytesMax: limits.frameBytesMax, signal }),
  );
}

/** Asks servers only if the evidence is from an epoch that this client does not know yet. Throws VERIFICATION_FAILED. */
async function verifyEvidence(wire: Uint8Array, options: CommonOptions): Promise<Verdict> {
  const known = await loadTrust(options);
  const first = judge(wire, known);
  const isLater = !first.ok && first.error.code === "OTHER_EPOCH";
  const trust = isLater ? await loadNewestTrust(options) : known;
  const verdict = isLater ? judge(wire, trust) : first;
  if (!verdict.ok) {
    const { code, detail } = verdict.error;
    const text =
      code === "OTHER_EPOCH"
        ? `cannot verify the evidence: ${detail}; name a current host with --from`
        : `the evidence is invalid: ${detail}`;
    throw coded("VERIFICATION_FAILED", text);
  }
  if (mayBeFramed(wire, trust))
    printStderr(
      "warning: this receipt has the old tag, with which an honest host can be framed, so rely on it only if it is listed by: smalti evidence ls",
    );
  return verdict.value;
}

async function readProof(file: string): Promise<Uint8Array> {
  try {
    return new Uint8Array(await readFile(file));
  } catch (error) {
    throw coded("NOT_FOUND", `cannot read ${file}: ${messageOf(error)}`);
  }
}

async function show(idOrFile: string, options: CommonOptions): Promise<void> {
  const isId = /^[0-9a-f]{8,64}$/.test(idOrFile);
  const wire = isId ? await fetchProof(idOrFile, options) : await readProof(idOrFile);
  await printVerdict(wire, options);
}

async function verify(file: string, options: CommonOptions): Promise<void> {
  await printVerdict(await readProof(file), options);
}

async function printVerdict(wire: Uint8Array, options: CommonOptions): Promise<void> {
  const { id, group, kind, culprit, detail, offence } = await verifyEvidence(wire, options);
  if (options.output === "json")
    return printJson({
      ok: true,
      id,
      kind,
      culprit,
      detail,
      offence,
      network: group,
      bytes: wire.length,
    });
  printLine(`${pc.red("proven")}: ${detail}`);
  printLine(`${kind}, against key ${culprit}, in ${bytesText(wire.length)}`);
  printLine(pc.dim(`evidence ${id}`));
}

async function exportProof(
  text: string,
  options: CommonOptions & { readonly out?: string },
): Promise<void> {
  const wire = await fetchProof(text, options);
  const verdict = await verifyEvidence(wire, options);
  const file = options.out ?? `${verdict.id.slice(0, 16)}.evidence`;
  await writeFile(file, wire, { flag: "wx" });
  printLine(`${file}: ${verdict.detail}`);
}

/** `evidence collect` downloads and compares a file up to this size, bytes. */
const comparedBytesMax = 8 * 1024 * 1024;

function unprovable(url: string, detail: string): Error {
  return coded(
    "VERIFICATION_FAILED",
    `${url}: ${detail}; this proves nothing to others, so avoid that host`,
  );
}

/** Reports a right receipt. Throws VERIFICATION_FAILED if the body differs from it. */
function printCorrect(
  url: string,
  response: {
    readonly receipt: ServedReceipt;
    readonly content: Digest | undefined;
    readonly size: number | undefined;
  },
  { output }: CommonOptions,
): void {
  const { height, key, content } = response.receipt.claim;
  const isCompared = response.content !== undefined || (response.size ?? 0) <= comparedBytesMax;
  if (content !== undefined && isCompared && response.content !== content)
    throw unprovable(url, "the host signed the right digest, but sent other bytes");
  if (output === "json") return printJson({ ok: true, height, key, isCompared });
  if (!isCompared)
    printStderr(
      "the file is too large to compare here; verify its bytes with: smalti get TREE/PATH",
    );
  const subject = isCompared ? url : `the signed digest of ${url}`;
  printLine(
    `${pc.green("correct")}: ${subject} is what the writers certified for height ${height}`,
  );
}

async function collect(
  argument: string,
  options: CommonOptions & { readonly out?: string; readonly submit?: boolean },
): Promise<void> {
  const url = extractCredentials(argument);
  const trust = await loadTrust(options);
  const response = await requestSigned(trust, url, comparedBytesMax);
  const { receipt } = response;
  if (receipt === undefined)
    throw coded(
      "NO_RECEIPT",
      `${url}: ${response.problem}; nothing can be proven, try another host`,
    );
  const checked = await checkReceipt(trust, selectServers(options, trust), receipt);
  if (checked.kind === "unknown") throw coded("NO_SERVER", checked.detail);
  if (checked.kind === "unprovable") throw unprovable(url, checked.detail);
  if (checked.kind === "right")
    return printCorrect(url, { ...response, receipt, size: checked.size }, options);
  const id = evidenceId(checked.evidence);
  const file = options.out ?? `${id.slice(0, 16)}.evidence`;
  await writeFile(file, checked.evidence, { flag: "wx" });
  if (options.output === "json") printJson({ ok: false, id, file, detail: checked.detail });
  else printLine(`${pc.red("proven")}: ${checked.detail}\nthe proof is in ${file}`);
  if (options.submit === true) await submit(file, { ...options, output: "table" });
  process.exitCode = exitCodes.misbehaviour;
}

async function submit(file: string, options: CommonOptions): Promise<void> {
  const wire = await readProof(file);
  await verifyEvidence(wire, options);
  const { id, detail } = await firstResponse(options, (server, signal) =>
    call(server, submitEvidenceEndpoint, {}, { body: wire, signal }),
  );
  if (options.output === "json") return printJson({ id, detail });
  printLine(`accepted: ${detail}`);
  printStderr(pc.dim(`evidence ${id}; once it is committed, smalti evidence ls shows it`));
}
