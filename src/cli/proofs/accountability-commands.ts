import { readFile, writeFile } from "node:fs/promises";
import type { Command } from "commander";
import {
  answeringFirst,
  askSigned,
  checkReceipt,
  type Trust,
} from "../../app/client/trees/index.ts";
import { loadConfig } from "../../app/host/config/index.ts";
import type { ConvictionRow, EvidenceRow, OpinionsReport } from "../../app/host/gateway/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import {
  askBytes,
  askJson,
  askMany,
  InOrder,
  keepLoginOf,
  ServerError,
} from "../../app/shared/http/index.ts";
import { evidenceId, judge, type Verdict } from "../../core/accountability/index.ts";
import { CodedError, type Digest, isDigest, limits, type Result } from "../../core/base/index.ts";
import { signPardon } from "../../core/mirror/index.ts";
import { byId } from "../lib/by-id.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  homeDirectory,
  keyOf,
  serversOf,
  trustOf,
  withHome,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { bytesText, exitCodes, note, say, sayJson, sayTable } from "../lib/output.ts";
import { decideWith, newestTrust } from "../members/change.ts";

/** Verbs for the hosts' opinions of one another, and for proofs of misbehaviour. */
export function accountabilityCommands(program: Command): void {
  const opinion = program
    .command("opinion")
    .description("opinions of the hosts about one another, and their reasons");
  withOutput(withTrust(opinion.command("ls").description("print the matrix of opinions"))).action(
    listOpinions,
  );
  withOutput(
    withTrust(
      opinion.command("explain <host>").description("print all opinions and proofs about a host"),
    ),
  ).action(explain);
  withHome(
    opinion
      .command("set <host> <opinion>")
      .description(
        "set this host's opinion of another one: ok, suspected or dead; auto: let the detector decide",
      ),
  ).action(setOpinion);
  withOutput(
    withTrust(
      opinion
        .command("appeal <host>")
        .description("pardon a convicted host; needs an administrator's key"),
    ),
  )
    .requiredOption("--why <reason>", "reason, recorded in the order")
    .option("--key <file>", "key file of the administrator")
    .action(appeal);
  evidenceCommands(program);
}

function evidenceCommands(program: Command): void {
  const evidence = program
    .command("evidence")
    .description("proofs of misbehaviour, which anybody can check");
  withOutput(withTrust(evidence.command("ls").description("list the proofs of a host"))).action(
    listEvidence,
  );
  withOutput(
    withTrust(evidence.command("show <id-or-file>").description("verify and print a proof")),
  ).action((what: string, options: CommonOptions) => show(what, options));
  withOutput(
    withTrust(
      evidence
        .command("verify <file>")
        .description("verify a proof offline; needs only the genesis"),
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
        .description("fetch a file with the host's signature; if it is wrong, save it as a proof"),
    ),
  )
    .option("--out <file>", "file for the proof (default: ID.evidence)")
    .option("--submit", "submit the proof to the order")
    .action(collect);
  withOutput(
    withTrust(evidence.command("submit <file>").description("submit a proof to the order")),
  ).action(submit);
}

function coded(code: string, message: string): Error {
  return new CodedError(code, message);
}

/** Returns the first answer. If there is none, throws the first refusal, or else NO_SERVER. */
async function firstAnswer<T>(
  options: CommonOptions,
  ask: (server: string) => Promise<T>,
): Promise<T> {
  const servers = await answeringFirst(serversOf(options, await trustOf(options)));
  const { answers, errors } = await askMany({ choice: new InOrder(servers), ask });
  for (const answer of answers.values()) return answer;
  const isRefusal = (error: unknown): boolean =>
    error instanceof ServerError &&
    error.status >= 400 &&
    error.status < 500 &&
    error.code !== "NOT_A_WRITER";
  const refusal = [...errors.values()].find(isRefusal);
  const reasons = [...errors.values()].map((error) =>
    error instanceof Error ? error.message : String(error),
  );
  // One refusing server may be lying. If no other answers, its refusal counts.
  if (refusal !== undefined) throw refusal;
  throw coded("NO_SERVER", `no server answers\n  ${reasons.join("\n  ")}`);
}

function reportOf(options: CommonOptions): Promise<OpinionsReport> {
  return firstAnswer(options, (server) =>
    askJson<OpinionsReport>(`${server}/.smalti/opinions.json`, { timeoutMs: 5000 }),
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
  const report = await reportOf(options);
  if (options.output === "json") return sayJson(report);
  const { writers, matrix, convicted, own, host } = report;
  const isCorrupt = (name: string): boolean =>
    convicted.some((row) => row.host === name && row.pardon === "");
  const cell = (by: string, about: string): string => {
    if (by === about) return pc.dim("·");
    return coloured(isCorrupt(about) ? "corrupt" : (matrix[by]?.[about] ?? "ok"));
  };
  sayTable(
    ["by \\ about", ...writers],
    writers.map((by) => [by, ...writers.map((about) => cell(by, about))]),
  );
  const odd = own.filter(({ opinion }) => opinion !== "ok");
  if (odd.length > 0) say(`\ncurrent opinions of ${host}:`);
  for (const { about, explained } of odd) say(`  ${about}  ${explained}`);
  if (convicted.length > 0) say("\nconvicted:");
  for (const row of convicted) say(`  ${convictionText(row)}`);
  if (report.leaving.length > 0)
    say(`\nexcluded from the next epoch: ${report.leaving.join(", ")}`);
}

function convictionText({ host, role, kind, count, evidence, pardon }: ConvictionRow): string {
  const often = count > 1 ? `, proven ${count} times` : "";
  const after = pardon === "" ? "" : pc.dim(` pardoned: ${pardon}`);
  return `${host} (${role}): ${kind}${often}, evidence ${evidence.slice(0, 16)}${after}`;
}

async function explain(host: string, options: CommonOptions): Promise<void> {
  const report = await reportOf(options);
  const conviction = report.convicted.find((row) => row.host === host || row.key === host);
  if (!report.writers.includes(host) && conviction === undefined)
    throw coded("USAGE", `${host} is not a writer, and nothing is proven against it`);
  const about = [...report.reasons, ...report.own].filter((row) => row.about === host);
  const { evidence } = await evidenceOf(options);
  const proofs = evidence.filter((row) => row.host === host || row.key === host);
  const leaves = report.leaving.includes(host);
  if (options.output === "json")
    return sayJson({ host, conviction, opinions: about, evidence: proofs, leaves });
  if (conviction === undefined) say(`${host}: nothing is proven against it`);
  else
    say(
      `${conviction.pardon === "" ? pc.red("corrupt") : "pardoned"}: ${convictionText(conviction)}`,
    );
  for (const { by, explained } of about) say(`  ${by}: ${explained}`);
  for (const { id, detail } of proofs) say(`  ${id.slice(0, 16)}  ${detail}`);
  if (about.length === 0) say("  all opinions of it are ok");
  if (conviction?.pardon === "") tellConsequences(host, conviction, leaves);
}

function tellConsequences(host: string, { evidence }: ConvictionRow, leaves: boolean): void {
  say(
    `the others do not wait for it and refuse its twins${leaves ? "; the next epoch excludes it" : ""}`,
  );
  say("check the proof yourself:");
  say(`  smalti evidence export ${evidence.slice(0, 16)}`);
  say(`  smalti evidence verify ${evidence.slice(0, 16)}.evidence`);
  say(`an administrator can pardon it: smalti opinion appeal ${host} --why REASON`);
}

async function setOpinion(host: string, opinion: string, options: CommonOptions): Promise<void> {
  const config = await loadConfig(homeDirectory(options));
  const url = `http://${config.admin.listen}/opinion`;
  await askJson(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ about: host, opinion }),
  });
  say(
    opinion === "auto"
      ? `${host}: the detector decides`
      : `${host}: ${opinion} from now on, until this host restarts or the epoch ends`,
  );
}

async function appeal(
  host: string,
  options: CommonOptions & { readonly why: string },
): Promise<void> {
  const trust = await newestTrust(options);
  const key = await keyOf(options, "administrator");
  if (Buffer.byteLength(options.why) > limits.reasonBytesMax)
    throw new ConfigError("USAGE", `--why takes at most ${limits.reasonBytesMax} bytes`);
  const { culprit, id: evidence, detail } = await provenAgainst(host, options, trust);
  note(`pardoning: ${detail}`);
  const about = { culprit, evidence, reason: options.why };
  const { group, configuration } = trust.network;
  if (configuration.threshold > 1)
    return void (await decideWith({ kind: "pardon", ...about }, [key], options));
  const pardon = signPardon({ group, administrator: key.publicKey, ...about }, key.signer);
  const { id } = await firstAnswer(options, (server) =>
    post<{ id: string }>(`${server}/.smalti/v1/pardons`, pardon.wire),
  );
  if (options.output === "json") return sayJson({ id, host, evidence });
  say(`${host} is pardoned once this is ordered; its next misdeed convicts it again`);
}

/**
 * Returns the verdict on the last proof against a host. A server may name any key and any proof, so both must be those
 * of this host. Throws NOTHING_TO_PARDON, VERIFICATION_FAILED.
 */
async function provenAgainst(host: string, options: CommonOptions, trust: Trust): Promise<Verdict> {
  const { convicted } = await reportOf(options);
  const conviction = convicted.find((row) => row.host === host || row.key === host);
  if (conviction === undefined || conviction.pardon !== "")
    throw coded("NOTHING_TO_PARDON", `${host} is not convicted, or was pardoned already`);
  const verdict = judge(await fetchProof(conviction.evidence, options), trust);
  const key = verdict.ok ? verdict.value.culprit : "";
  const name = trust.network.writers.find(({ nodeKey }) => nodeKey === key)?.name;
  if (verdict.ok && [key, name ?? key.slice(0, 16)].includes(host)) return verdict.value;
  throw coded("VERIFICATION_FAILED", `what the server shows is no proof against ${host}`);
}

function post<T>(url: string, body: Uint8Array): Promise<T> {
  return askJson<T>(url, {
    method: "POST",
    headers: { "content-type": "application/octet-stream" },
    body,
  });
}

// ── evidence ──

function evidenceOf(
  options: CommonOptions,
): Promise<{ readonly evidence: readonly EvidenceRow[] }> {
  return firstAnswer(options, (server) =>
    askJson<{ evidence: readonly EvidenceRow[] }>(`${server}/.smalti/evidence`, {
      timeoutMs: 5000,
    }),
  );
}

async function listEvidence(options: CommonOptions): Promise<void> {
  const { evidence } = await evidenceOf(options);
  if (options.output === "json") return sayJson(evidence);
  if (evidence.length === 0) return say("nothing is proven against anybody");
  sayTable(
    ["id", "host", "misdeed", "size", "state"],
    evidence.map(({ id, host, detail, bytes, state }) => [
      id.slice(0, 16),
      host,
      detail,
      bytesText(bytes),
      state,
    ]),
  );
}

/** Completes the beginning of an id, from the proofs that a host has. */
async function wholeId(text: string, options: CommonOptions): Promise<Digest> {
  if (isDigest(text)) return text;
  const { evidence } = await evidenceOf(options);
  const about = { what: "evidence", next: "list it with: smalti evidence ls" };
  return byId(evidence, text, { ...about, idOf: ({ id }) => id }).id as Digest;
}

async function fetchProof(text: string, options: CommonOptions): Promise<Uint8Array> {
  const id = await wholeId(text, options);
  return firstAnswer(options, (server) =>
    askBytes(`${server}/.smalti/evidence/${id}`, limits.frameBytesMax),
  );
}

async function judged(wire: Uint8Array, options: CommonOptions): Promise<Result<Verdict>> {
  const { network, verifier } = await trustOf(options);
  return judge(wire, { network, verifier });
}

async function readProof(file: string): Promise<Uint8Array> {
  try {
    return new Uint8Array(await readFile(file));
  } catch (error) {
    throw coded("NOT_FOUND", `cannot read ${file}: ${(error as Error).message}`);
  }
}

async function show(what: string, options: CommonOptions): Promise<void> {
  const isId = /^[0-9a-f]{8,64}$/.test(what);
  const wire = isId ? await fetchProof(what, options) : await readProof(what);
  await tell(wire, options);
}

async function verify(file: string, options: CommonOptions): Promise<void> {
  await tell(await readProof(file), options);
}

async function tell(wire: Uint8Array, options: CommonOptions): Promise<void> {
  const verdict = await judged(wire, options);
  if (!verdict.ok) throw coded("VERIFICATION_FAILED", `it proves nothing: ${verdict.error.detail}`);
  const { id, group, kind, culprit, detail, offence } = verdict.value;
  if (options.output === "json")
    return sayJson({
      ok: true,
      id,
      kind,
      culprit,
      detail,
      offence,
      network: group,
      bytes: wire.length,
    });
  say(`${pc.red("proven")}: ${detail}`);
  say(`${kind}, against key ${culprit}, in ${bytesText(wire.length)}`);
  say(pc.dim(`evidence ${id}`));
}

async function exportProof(
  text: string,
  options: CommonOptions & { readonly out?: string },
): Promise<void> {
  const wire = await fetchProof(text, options);
  const verdict = await judged(wire, options);
  if (!verdict.ok) throw coded("VERIFICATION_FAILED", `it proves nothing: ${verdict.error.detail}`);
  const file = options.out ?? `${verdict.value.id.slice(0, 16)}.evidence`;
  await writeFile(file, wire, { flag: "wx" });
  say(`${file}: ${verdict.value.detail}`);
}

async function collect(
  typed: string,
  options: CommonOptions & { readonly out?: string; readonly submit?: boolean },
): Promise<void> {
  const url = keepLoginOf(typed);
  const trust = await trustOf(options);
  const answer = await askSigned(trust, url);
  if (answer.receipt === undefined)
    throw coded("NO_RECEIPT", `${url}: ${answer.problem}; nothing can be proven, try another host`);
  const checked = await checkReceipt(trust, serversOf(options, trust), answer.receipt);
  if (checked.kind === "unknown") throw coded("NO_SERVER", checked.detail);
  if (checked.kind === "right") {
    const { height, key } = answer.receipt.claim;
    if (options.output === "json") return sayJson({ ok: true, height, key });
    return say(`${pc.green("right")}: ${url} is what the writers certified for height ${height}`);
  }
  const id = evidenceId(checked.evidence);
  const file = options.out ?? `${id.slice(0, 16)}.evidence`;
  await writeFile(file, checked.evidence, { flag: "wx" });
  if (options.output === "json") sayJson({ ok: false, id, file, detail: checked.detail });
  else say(`${pc.red("proven")}: ${checked.detail}\nthe proof is in ${file}`);
  if (options.submit === true) await submit(file, { ...options, output: "table" });
  process.exitCode = exitCodes.misbehaviour;
}

async function submit(file: string, options: CommonOptions): Promise<void> {
  const wire = await readProof(file);
  const verdict = await judged(wire, options);
  if (!verdict.ok) throw coded("VERIFICATION_FAILED", `it proves nothing: ${verdict.error.detail}`);
  const { id, detail } = await firstAnswer(options, (server) =>
    post<{ id: string; detail: string }>(`${server}/.smalti/v1/evidence`, wire),
  );
  if (options.output === "json") return sayJson({ id, detail });
  say(`accepted: ${detail}`);
  note(pc.dim(`evidence ${id}; once it is ordered, smalti evidence ls shows it`));
}
