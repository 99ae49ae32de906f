import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import {
  agreementThreshold,
  fetchRefusalCause,
  requestStatus,
} from "../../app/client/publish/index.ts";
import {
  type EpochTrust,
  findRefusal,
  isQuorumInEpoch,
  MirrorClient,
  requestAny,
  requestQuorum,
} from "../../app/client/verify/index.ts";
import {
  call,
  type EpochReport,
  epochEndpoint,
  submitChangeEndpoint,
} from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import {
  CodedError,
  type Digest,
  defined,
  fromBase64,
  limits,
  type PublicKey,
} from "../../core/base/index.ts";
import {
  type ChangeRecord,
  type CommitteeChange,
  changeText,
  endsEpoch,
  type LabelName,
  labelNames,
  type Member,
  missingSignatures,
} from "../../core/committee/index.ts";
import { taggedDigest } from "../../core/crypto/index.ts";
import { type SignedChange, signChange, signProposed } from "../../core/mirror/index.ts";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import {
  advanceTrust,
  type CommonOptions,
  loadRoleKey,
  loadTrust,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { plannedUpgradeText } from "../lib/protocol-text.ts";
import { parsePastedKey } from "../lib/public-key.ts";
import { newestReport } from "./epoch-report.ts";

/** Options of commands that administrators sign. */
export interface SignerOptions extends CommonOptions {
  /** Whether the change is a step of another command, and gets no advice. */
  readonly isQuiet?: boolean;
  /** Whether its outcome is not printed either. */
  readonly isSilent?: boolean;
  readonly signWith?: readonly string[];
}

/** Adds `--key`, which adds one file to `--sign-with`. */
export function withKeyAlias(command: Command): Command {
  return command
    .option("--key <file>", "the same as --sign-with, for one key file")
    .on("option:key", (file: string) => {
      command.setOptionValue("signWith", [...(command.opts<SignerOptions>().signWith ?? []), file]);
    });
}

/** Adds the options of a command that administrators sign. */
export function withSigners(command: Command): Command {
  return withKeyAlias(withOutput(withTrust(command))).option(
    "--sign-with <file...>",
    "key files of administrators (default: keys/administrator.json in the home directory); others can sign later with: smalti member sign ID",
  );
}

/** How long to wait for a change to be committed, and the poll interval, milliseconds. */
const timeoutMs = 30_000;
const pollMs = 300;
/** A change that is not committed within this time is also submitted to the next server, milliseconds. */
const resubmitMs = 3000;

/** Queries most servers. No report is verified, so a decision needs the agreement of more than f. */
export async function fetchEpochReports(
  options: CommonOptions,
  trust: EpochTrust,
): Promise<readonly EpochReport[]> {
  const servers = selectServers(options, trust);
  const reports = await requestQuorum(servers, requestEpochReport);
  // If no server responded, `requestAny` throws an error with the reasons.
  return reports.length > 0 ? reports : [(await requestAny(servers, requestEpochReport)).response];
}

/** Returns an epoch report to display. If the servers disagree, it may be that of a dishonest one. */
export async function fetchEpochReport(
  options: CommonOptions,
  trust: EpochTrust,
): Promise<EpochReport> {
  const reports = await fetchEpochReports(options, trust);
  return defined(newestReport(reports, trust.network.faults.f), "a server has responded");
}

/** Nobody can make up a change whose id begins with this many given digits. */
const bindingDigits = 16;

/** Returns the changes that an id prefix may select. For a short one, more than f servers must list them. */
export async function fetchSelectable<T extends { readonly id: string }>(
  text: string,
  changesOf: (report: EpochReport) => readonly T[],
  { trust, options }: Submission,
): Promise<readonly T[]> {
  const lists = (await fetchEpochReports(options, trust)).map(changesOf);
  const needed = agreementThreshold(trust, selectServers(options, trust));
  const matches = [...new Map(lists.flat().map((one) => [one.id, one])).values()].filter(({ id }) =>
    id.startsWith(text),
  );
  const confirmed = matches.filter(
    ({ id }) => lists.filter((list) => list.some((one) => one.id === id)).length >= needed,
  );
  if (text.length >= bindingDigits) return confirmed.length > 0 ? confirmed : matches;
  // A server that omits a change must not make the prefix unique.
  return matches.length > 1 ? matches : confirmed;
}

/** Requests the epoch report of one server. */
export function requestEpochReport(server: string, signal: AbortSignal): Promise<EpochReport> {
  return call(server, epochEndpoint, {}, { timeoutMs: 5000, signal });
}

/**
 * Loads the genesis, and advances it to the newest epoch that a server proves: the writers of the genesis may all be
 * gone. Throws NO_SERVER if none responds, unless the result `mayBeStale`.
 */
export async function loadNewestTrust(
  options: CommonOptions,
  { mayBeStale = false }: { readonly mayBeStale?: boolean } = {},
): Promise<EpochTrust> {
  const trust = await loadTrust(options);
  if ((await advanceTrust(trust, options)) || mayBeStale) return trust;
  throw new CodedError(
    "NO_SERVER",
    `no server responded (${selectServers(options, trust).join(", ")}), and epoch ${trust.network.epoch}, the newest known here, may have ended; name any running host with --from`,
  );
}

/** Like {@link loadNewestTrust}, for a command that prints the committee. A server that responds may be cut off. */
export async function loadTrustToShow(options: CommonOptions): Promise<EpochTrust> {
  const trust = await loadNewestTrust(options);
  if (!(await isQuorumInEpoch(trust.network)))
    printStderr(
      `warning: epoch ${trust.network.epoch} may have ended, since no quorum of its writers confirms it; name a current host with --from, or see: smalti check`,
    );
  return trust;
}

/** Signs a change, submits it to consensus, and prints the outcome. */
export async function proposeChange(
  change: CommitteeChange,
  options: SignerOptions,
): Promise<void> {
  await proposeAndCheck(change, options);
}

/** Like {@link proposeChange}, but returns the id of the change if it has all the signatures that it needs. */
export async function proposeAndCheck(
  change: CommitteeChange,
  options: SignerOptions,
): Promise<Digest | undefined> {
  return proposeWithKeys(change, await loadAdministratorKeys(options), options);
}

/** {@link proposeAndCheck} with keys that are already loaded. */
export async function proposeWithKeys(
  change: CommitteeChange,
  keys: readonly LoadedKey[],
  options: CommonOptions,
): Promise<Digest | undefined> {
  const trust = await loadNewestTrust(options);
  const signers = keys.map(({ signer }) => signer);
  const signed = signChange(await newRecord(change, trust, options), signers);
  return (await submitChange(signed, { trust, options })) ? signed.id : undefined;
}

/** The time that hosts compare a deadline with. It stands still in an idle network, and a wrong clock may have moved it ahead. */
export async function orderTimeMs(trust: EpochTrust, options: CommonOptions): Promise<number> {
  const servers = selectServers(options, trust);
  const client = new MirrorClient({ trust, servers, marks: "none", maxAgeS: Infinity });
  // A network in which nothing has happened has no certified state.
  const head = await client.newestHead().catch(() => undefined);
  return Math.max(Date.now(), trust.network.startMs, head?.tsMs ?? 0);
}

/** The record of a new change. */
export async function newRecord(
  change: CommitteeChange,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<ChangeRecord> {
  const { network } = trust;
  const untilMs = (await orderTimeMs(trust, options)) + limits.proposalMs / 2;
  return { group: network.group, nonce: randomBytes(16).toString("hex"), untilMs, change };
}

/** Adds signatures to a change that another administrator proposed. */
export async function signProposedChange(text: string, options: SignerOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const keys = await loadAdministratorKeys(options);
  // A server may list a proposal with another record than its own.
  const provenIn = ({ proposals }: EpochReport): EpochReport["proposals"] =>
    proposals.filter(
      ({ id, record }) => taggedDigest("change", fromBase64(record) ?? new Uint8Array(0)) === id,
    );
  const proposals = await fetchSelectable(text, provenIn, { trust, options });
  const chosen = findByIdPrefix(proposals, text, {
    idOf: ({ id }) => id,
    what: "proposed change",
    next: "pass all 16 digits; list them with: smalti member plan",
  });
  const own = keys.map(({ publicKey }) => publicKey);
  const isSigned = ({ proposals: listed }: EpochReport): boolean =>
    listed.some(({ id, signers }) => id === chosen.id && own.every((key) => signers.includes(key)));
  if ((await fetchEpochReports(options, trust)).every(isSigned))
    throw new CodedError(
      "KNOWN_SIGNATURE",
      `this key has already signed the change; it still needs ${chosen.missing} other administrator${chosen.missing === 1 ? "" : "s"}`,
    );
  const body = fromBase64(chosen.record) ?? new Uint8Array(0);
  const signing = { group: trust.network.group, signers: keys.map(({ signer }) => signer) };
  const signed = signProposed(body, signing);
  if (!signed.ok) throw new CodedError(signed.error.code, signed.error.detail);
  // Show what the key really signs: the server's description may differ.
  printStderr(`signing: ${changeText(signed.value.record.change)}`);
  await submitSigned(signed.value, { trust, options });
}

/**
 * Submits more signatures for an existing change. Throws CONFLICT if it is decided already: its receipt stays valid
 * after a withdrawal, and would pass for the outcome.
 */
export async function submitSigned(
  signed: SignedChange,
  { trust, options }: Submission,
): Promise<boolean> {
  const statuses = await requestQuorum(selectServers(options, trust), (server, signal) =>
    requestStatus(trust, server, { id: signed.id, timeoutMs: 5000, signal }),
  );
  if (statuses.some(({ settled }) => settled?.verified.outcome === "published"))
    throw new CodedError(
      "CONFLICT",
      "this change was decided earlier, and may have been withdrawn since; if it is needed, propose it again; see: smalti member plan",
    );
  return submitChange(signed, { trust, options });
}

/** Loads the keys of `--sign-with`. */
export async function loadAdministratorKeys(options: SignerOptions): Promise<readonly LoadedKey[]> {
  const { signWith } = options;
  if (signWith === undefined) return [await loadRoleKey(options, "administrator")];
  return Promise.all(signWith.map((file) => loadKeyFile(file, "administrator")));
}

interface Submission {
  readonly trust: EpochTrust;
  readonly options: SignerOptions;
}

/** Delay before a command prints what it is waiting for, milliseconds. */
const progressDelayMs = 5000;

/** Submits a signed change, and prints the outcome. Returns whether it needs no more signatures. */
async function submitChange(signed: SignedChange, submission: Submission): Promise<boolean> {
  const progressTimer = setTimeout(
    () => printStderr("waiting for a quorum of writers to commit the change; see: smalti status"),
    progressDelayMs,
  );
  try {
    return await submitAndAwait(signed, submission);
  } finally {
    clearTimeout(progressTimer);
  }
}

async function submitAndAwait(
  signed: SignedChange,
  { trust, options }: Submission,
): Promise<boolean> {
  const { id, wire } = signed;
  const { epoch } = trust.network;
  const servers = selectServers(options, trust);
  const submitTo = (server: string, signal?: AbortSignal) =>
    call(
      server,
      submitChangeEndpoint,
      {},
      { body: Buffer.from(wire), timeoutMs: 5000, deadlineMs: 5000, ...(signal && { signal }) },
    );
  const first = await requestAny(servers, submitTo).catch((error: unknown) => {
    throw findRefusal(error, trust.network.faults.f + 1) ?? error;
  });
  const others = servers.filter((server) => server !== first.server);
  const submitAgain = roundRobinResubmitter([...others, first.server], submitTo);
  // A lagging server knows no outcome, so poll the servers in rotation.
  let polls = 0;
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pollMs)) {
    const index = polls++ % servers.length;
    const from = [...servers.slice(index), ...servers.slice(0, index)];
    const outcome = await fetchOutcome(signed, { trust, options: { ...options, from } });
    if (outcome === undefined) {
      await submitAgain();
      continue;
    }
    if (options.output !== "json" && !(options.isQuiet === true && outcome.state === "decided"))
      printLine(`${id.slice(0, 16)}  ${outcome.text}`);
    if (outcome.state === "decided")
      await followUp(signed.record.change, { trust, options }, epoch);
    if (options.output === "json" && options.isSilent !== true) printJson({ id, ...outcome });
    return outcome.state === "decided";
  }
  throw new CodedError(
    "NO_QUORUM",
    `the change ${id} was not committed within ${timeoutMs / 1000} s, but still may be; check with: smalti member plan`,
  );
}

/**
 * Returns a function that submits to the next server if {@link resubmitMs} have passed since the last submission. A
 * server may accept a change and then lose it, because it is dishonest, lags or crashes.
 */
function roundRobinResubmitter(
  servers: readonly string[],
  submitTo: (server: string) => Promise<unknown>,
): () => Promise<void> {
  let index = 0;
  let lastMs = Date.now();
  return async () => {
    const next = servers[index % servers.length];
    if (next === undefined || Date.now() < lastMs + resubmitMs) return;
    [index, lastMs] = [index + 1, Date.now()];
    await submitTo(next).catch(() => undefined);
  };
}

/** Waits for the next epoch if an approved change ends this one, or prints when an upgrade takes effect. */
async function followUp(
  change: CommitteeChange,
  { trust, options }: Submission,
  epoch: number,
): Promise<void> {
  const { administrators } = trust.network.configuration;
  if (endsEpoch(change) || (change.kind === "upgrade" && administrators.length === 0))
    await awaitNextEpoch(epoch, options);
  else if (change.kind === "upgrade" && options.isQuiet !== true)
    printStderr(plannedUpgradeText(change.version));
}

/** Waits until the next epoch has begun: commands that follow expect its writers. */
async function awaitNextEpoch(epoch: number, options: CommonOptions): Promise<void> {
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pollMs)) {
    const { network } = await loadNewestTrust(options);
    if (network.epoch <= epoch) continue;
    // New writers enter it a moment later. This machine may be unable to reach them, so the wait is short.
    const untilMs = Date.now() + resubmitMs;
    while (!(await isQuorumInEpoch(network)) && Date.now() < untilMs) await sleep(pollMs);
    return printStderr(`epoch ${network.epoch} has begun`);
  }
  printStderr(`epoch ${epoch} is still ending; see: smalti epoch show`);
}

/** Describes why a change was refused. `codes` are those of its receipt. */
async function refusalText(
  id: Digest,
  codes: readonly string[],
  { trust, options }: Submission,
): Promise<string> {
  if (codes.includes("withdrawn")) return "administrators withdrew it; propose it again";
  const cause = await fetchRefusalCause(trust, selectServers(options, trust), id);
  return (
    cause ??
    "too few writers report the cause, because they restarted or run an earlier release; run the command again, or see: smalti member plan"
  );
}

interface Outcome {
  readonly state: "decided" | "waits";
  readonly missing: number;
  readonly text: string;
}

/**
 * Returns whether a change was decided (proven by its receipt) or needs more signatures (according to the epoch
 * report). Returns `undefined` until the change is committed. Throws REFUSED.
 */
async function fetchOutcome(
  signed: SignedChange,
  { trust, options }: Submission,
): Promise<Outcome | undefined> {
  const { id } = signed;
  const { response } = await requestAny(selectServers(options, trust), (server, signal) =>
    requestStatus(trust, server, { id, timeoutMs: 5000, signal }),
  );
  const { state } = response;
  const decision = response.settled?.verified;
  if (decision?.state !== undefined) await trust.onReceipt?.(decision.state);
  if (decision?.outcome === "published") return { state: "decided", missing: 0, text: "decided" };
  if (decision !== undefined)
    throw new CodedError(
      "REFUSED",
      `the writers refused the change (${decision.conflicts.join("; ")}): ${await refusalText(id, decision.conflicts, { trust, options })}`,
    );
  const missing = state === "finished" ? undefined : await fetchMissing(signed, { trust, options });
  if (missing === undefined) return undefined;
  return {
    state: "waits",
    missing,
    text: `waits for ${missing} more signature${missing === 1 ? "" : "s"}: smalti member sign ${id.slice(0, 16)} --sign-with KEY`,
  };
}

/** Returns how many signatures a change still needs; `undefined` until more than f servers list it with these ones. */
async function fetchMissing(
  { id, signatures, record }: SignedChange,
  { trust, options }: Submission,
): Promise<number | undefined> {
  const { configuration, faults } = trust.network;
  const own = signatures.map(([key]) => key);
  if (missingSignatures(configuration, record.change, new Set(own)) === 0) return undefined;
  const reports = await requestQuorum(selectServers(options, trust), requestEpochReport);
  // A report counts signatures as missing until they are committed.
  const counts = reports.flatMap(
    ({ proposals }) =>
      proposals.find((one) => one.id === id && own.every((key) => one.signers.includes(key)))
        ?.missing ?? [],
  );
  return counts.toSorted((a, b) => a - b)[Math.min(faults.f, reports.length - 1)];
}

/** Finds a writer by its name, or by at least the first 8 digits of its node key. Throws NOT_FOUND. */
export function findMember(members: readonly Member[], text: string): Member {
  const matches = members.filter(
    ({ name, nodeKey }) => name === text || (text.length >= 8 && nodeKey.startsWith(text)),
  );
  const [member] = matches;
  if (matches.length === 1 && member !== undefined) return member;
  throw new CodedError(
    "NOT_FOUND",
    `${matches.length === 0 ? "no" : "more than one"} writer matches ${text}; the writers are: ${members.map(({ name }) => name).join(", ")}`,
  );
}

/** Parses public keys for commander, one per argument. */
export const publicKeyFlag = (
  text: string,
  previous: readonly PublicKey[] = [],
): readonly PublicKey[] => [...previous, parsePastedKey(text)];

/** Labels of a host, in the order of the flags. */
export type HostLabels = readonly (readonly [LabelName, string])[];

/** Parses labels such as `operator=example` for commander, one per argument. */
export function labelFlag(text: string, previous: HostLabels = []): HostLabels {
  const [, name, value = ""] = /^(\w+)=(.{0,64})$/.exec(text) ?? [];
  const label = labelNames.find((known) => known === name);
  if (label === undefined)
    throw new ConfigError(
      "USAGE",
      `--label takes NAME=VALUE such as operator=example, not ${text}; names: ${labelNames.join(", ")}`,
    );
  return [...previous, [label, value]];
}
