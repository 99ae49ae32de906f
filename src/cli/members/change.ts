import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import {
  askAny,
  type EpochTrust,
  mostOf,
  refusalIn,
  verifyAcrossEpochs,
  verifyReceipt,
} from "../../app/client/trees/index.ts";
import type { EpochReport } from "../../app/host/gateway/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, fromBase64, limits, type PublicKey } from "../../core/base/index.ts";
import {
  type ChangeRecord,
  type CommitteeChange,
  changeText,
  type LabelName,
  labelNames,
  type Member,
} from "../../core/committee/index.ts";
import { type SignedChange, signChange, signProposed } from "../../core/mirror/index.ts";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import { byId } from "../lib/by-id.ts";
import {
  type CommonOptions,
  keyOf,
  serversOf,
  trustOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { note, say, sayJson } from "../lib/output.ts";
import { plannedUpgradeText } from "../lib/protocol-text.ts";
import { publicKeyIn } from "../lib/public-key.ts";
import { newestReport, readEpochReport } from "./epoch-answer.ts";

/** Options of verbs that administrators sign. */
export interface DeciderOptions extends CommonOptions {
  readonly signWith?: readonly string[];
}

/** Adds the options of a verb that administrators sign together. */
export function withSigners(command: Command): Command {
  return withOutput(withTrust(command)).option(
    "--sign-with <file...>",
    "key files of administrators (default: keys/administrator.json in the home directory); others can sign later with: smalti member sign",
  );
}

/** Time to wait until a change is ordered, and between two polls, milliseconds. */
const timeoutMs = 30_000;
const pauseMs = 300;
/** A change that is not ordered within this time is submitted to the next server too, milliseconds. */
const againMs = 3000;

/**
 * Returns an epoch report that is as new as that of an honest host, among most servers: one that was away may not know what
 * was decided a moment ago. Nothing in it is verified.
 */
export async function epochReport(options: CommonOptions, trust: EpochTrust): Promise<EpochReport> {
  const servers = serversOf(options, trust);
  const reports = await mostOf(servers, reportOf);
  // If none answers, this says why.
  return newestReport(reports, trust.network.faults.f) ?? (await askAny(servers, reportOf)).answer;
}

/** Requests the epoch report of one server. */
export async function reportOf(server: string, signal: AbortSignal): Promise<EpochReport> {
  const options = { timeoutMs: 5000, signal };
  const report = readEpochReport(await askJson(`${server}/.smalti/epoch.json`, options));
  if (report !== undefined) return report;
  throw new ServerError(server, 200, "MALFORMED", "the answer is not an epoch report");
}

/** Returns the genesis advanced to the newest epoch that a server proves: the genesis may name no present writer. */
export async function newestTrust(options: CommonOptions): Promise<EpochTrust> {
  const trust = await trustOf(options);
  // One of them may be behind, or lie.
  await mostOf(serversOf(options, trust), (one, signal) =>
    trust.advance(one, { timeoutMs: 3000, signal }),
  );
  return trust;
}

/** Signs a change, submits it to the order, and prints the outcome. */
export async function decideChange(
  change: CommitteeChange,
  options: DeciderOptions,
): Promise<void> {
  await isDecided(change, options);
}

/** {@link decideChange}; returns whether the change needs no more signatures. */
export async function isDecided(
  change: CommitteeChange,
  options: DeciderOptions,
): Promise<boolean> {
  return decideWith(change, await signersOf(options), options);
}

/** {@link isDecided} with loaded keys. */
export async function decideWith(
  change: CommitteeChange,
  keys: readonly LoadedKey[],
  options: CommonOptions,
): Promise<boolean> {
  const trust = await newestTrust(options);
  const signers = keys.map(({ signer }) => signer);
  return submitChange(signChange(newRecord(change, trust), signers), { trust, options });
}

/** The record of a new change. */
export function newRecord(change: CommitteeChange, { network }: EpochTrust): ChangeRecord {
  // Hosts compare it with the time of the order, which stands still while a network is idle.
  const untilMs = Date.now() + limits.proposalMs / 2;
  return { group: network.group, nonce: randomBytes(16).toString("hex"), untilMs, change };
}

/** Adds signatures to a change that another administrator proposed. */
export async function signProposedChange(text: string, options: DeciderOptions): Promise<void> {
  const trust = await newestTrust(options);
  const keys = await signersOf(options);
  const { proposals } = await epochReport(options, trust);
  const chosen = byId(proposals, text, {
    idOf: ({ id }) => id,
    what: "proposed change",
    next: "list them with: smalti member plan",
  });
  const own = keys.map(({ publicKey }) => publicKey);
  if (own.every((key) => chosen.signers.includes(key)))
    throw new CodedError(
      "KNOWN_SIGNATURE",
      `this key has signed the change before; it waits for ${chosen.missing} other administrator${chosen.missing === 1 ? "" : "s"}`,
    );
  const body = fromBase64(chosen.record) ?? new Uint8Array(0);
  const by = { group: trust.network.group, signers: keys.map(({ signer }) => signer) };
  const signed = signProposed(body, by);
  if (!signed.ok) throw new CodedError(signed.error.code, signed.error.detail);
  if (signed.value.id !== chosen.id)
    throw new CodedError(
      "WRONG_PROOF",
      "the change that the server sent does not have the id that it gives; ask another server with --from",
    );
  // What the key signs. The server's description of it may be another one.
  note(`signing: ${changeText(signed.value.record.change)}`);
  await submitChange(signed.value, { trust, options });
}

/** Loads the keys of `--sign-with`. */
export async function signersOf(options: DeciderOptions): Promise<readonly LoadedKey[]> {
  const { signWith } = options;
  if (signWith === undefined) return [await keyOf(options, "administrator")];
  return Promise.all(signWith.map((file) => loadKeyFile(file, "administrator")));
}

interface Submission {
  readonly trust: EpochTrust;
  readonly options: CommonOptions;
}

/** After this time, a command says for whom it waits, milliseconds. */
const tellMs = 5000;

/** Submits a signed change, and prints the outcome. Returns whether it needs no more signatures. */
export async function submitChange(signed: SignedChange, by: Submission): Promise<boolean> {
  const late = setTimeout(
    () => note("waiting until a quorum of writers has ordered the change; see smalti status"),
    tellMs,
  );
  try {
    return await order(signed, by);
  } finally {
    clearTimeout(late);
  }
}

async function order(signed: SignedChange, { trust, options }: Submission): Promise<boolean> {
  const { id, wire } = signed;
  const { epoch } = trust.network;
  const headers = { "content-type": "application/octet-stream" };
  const servers = serversOf(options, trust);
  const submitTo = (server: string) =>
    askJson(`${server}/.smalti/v1/changes`, {
      method: "POST",
      headers,
      body: Buffer.from(wire),
      timeoutMs: 5000,
    });
  const first = await askAny(servers, submitTo).catch((error: unknown) => {
    throw refusalIn(error, trust.network.faults.f + 1) ?? error;
  });
  const others = servers.filter((server) => server !== first.server);
  const submitAgain = inTurn([...others, first.server], submitTo);
  // One that lags behind knows of no outcome, so all are asked.
  let asked = 0;
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pauseMs)) {
    const turn = asked++ % servers.length;
    const from = [...servers.slice(turn), ...servers.slice(0, turn)];
    const outcome = await outcomeOf(signed, { trust, options: { ...options, from } });
    if (outcome === undefined) {
      await submitAgain();
      continue;
    }
    if (options.output !== "json") say(`${id.slice(0, 16)}  ${outcome.text}`);
    if (outcome.state === "decided")
      await followUp(signed.record.change, { trust, options }, epoch);
    if (options.output === "json") sayJson({ id, ...outcome });
    return outcome.state === "decided";
  }
  throw new CodedError(
    "NO_QUORUM",
    `the change ${id} was not ordered within ${timeoutMs / 1000} s, but still may be; check with: smalti member plan`,
  );
}

/**
 * Returns a function that submits to the next server once {@link againMs} have passed since the last time. A server may
 * accept a change and lose it: it lies, lags behind, or stops.
 */
function inTurn(
  servers: readonly string[],
  submitTo: (server: string) => Promise<unknown>,
): () => Promise<void> {
  let [turn, lastMs] = [0, Date.now()];
  return async () => {
    const next = servers[turn % servers.length];
    if (next === undefined || Date.now() < lastMs + againMs) return;
    [turn, lastMs] = [turn + 1, Date.now()];
    await submitTo(next).catch(() => undefined);
  };
}

/** Waits for the next epoch if a decided change ends this one, or says when an upgrade takes effect. */
async function followUp(
  change: CommitteeChange,
  { trust, options }: Submission,
  epoch: number,
): Promise<void> {
  const { administrators } = trust.network.configuration;
  if (change.kind === "upgrade" && administrators.length > 0)
    note(plannedUpgradeText(change.version));
  else if (change.kind === "upgrade" || change.kind === "end-epoch")
    await nextEpoch(epoch, options);
}

/** Waits until the next epoch has begun: commands that follow expect its writers. */
async function nextEpoch(epoch: number, options: CommonOptions): Promise<void> {
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pauseMs)) {
    const { network } = await newestTrust(options);
    if (network.epoch > epoch) return note(`epoch ${network.epoch} has begun`);
  }
  note(`epoch ${epoch} is still ending; see: smalti epoch show`);
}

/** The likely reasons of a refusal. The log records only its code. */
function refusalHint({ kind }: CommitteeChange): string {
  return kind === "joint-key"
    ? "the name is taken, there are too many keys, or a writer would get no share; see smalti key ls and smalti status"
    : "something else was decided meanwhile; see smalti member plan";
}

interface Outcome {
  readonly state: "decided" | "waits";
  readonly missing: number;
  readonly text: string;
}

/**
 * Returns whether a change was decided, proven by its receipt, or waits for signatures, as the report says. `undefined`
 * until it is ordered. Throws REFUSED.
 */
async function outcomeOf(
  { id, record, signatures }: SignedChange,
  { trust, options }: Submission,
): Promise<Outcome | undefined> {
  const { answer } = await askAny(serversOf(options, trust), async (server) => {
    const { state, receipt } = await askJson<{ state?: unknown; receipt?: unknown }>(
      `${server}/.smalti/v1/updates/${id}`,
      { timeoutMs: 5000 },
    );
    if (state !== "settled") return { state };
    // It may stop before it has shown the epoch of the receipt. Then another one does.
    const found = await verifyAcrossEpochs(trust, server, () => verifyReceipt(trust, receipt));
    if (found.ok) return { state, decision: found.value };
    throw new ServerError(server, 200, found.error.code, found.error.detail);
  });
  const { state, decision } = answer;
  if (decision?.outcome === "published") return { state: "decided", missing: 0, text: "decided" };
  if (decision !== undefined)
    throw new CodedError(
      "REFUSED",
      `the order refused the change (${decision.conflicts.join("; ")}): ${refusalHint(record.change)}`,
    );
  if (state === "finished") return undefined;
  const { proposals } = await epochReport(options, trust);
  const waiting = proposals.find((one) => one.id === id);
  // The report counts signatures as missing until they are ordered.
  const isHere = signatures.every(([key]) => waiting?.signers.includes(key) === true);
  if (waiting === undefined || !isHere) return undefined;
  const { missing } = waiting;
  return {
    state: "waits",
    missing,
    text: `waits for ${missing} more signature${missing === 1 ? "" : "s"}: smalti member sign ${id.slice(0, 16)} --sign-with KEY`,
  };
}

/** Finds a writer by its name, or by at least 8 first digits of its node key. Throws NOT_FOUND. */
export function memberNamed(members: readonly Member[], text: string): Member {
  const found = members.filter(
    ({ name, nodeKey }) => name === text || (text.length >= 8 && nodeKey.startsWith(text)),
  );
  const [member] = found;
  if (found.length === 1 && member !== undefined) return member;
  throw new CodedError(
    "NOT_FOUND",
    `${found.length === 0 ? "no" : "more than one"} writer matches ${text}; the writers are: ${members.map(({ name }) => name).join(", ")}`,
  );
}

/** Parses public keys for commander, one per word. */
export const publicKeyFlag = (
  text: string,
  before: readonly PublicKey[] = [],
): readonly PublicKey[] => [...before, publicKeyIn(text)];

/** Labels of a host, in the order of the flags. */
export type Labelled = readonly (readonly [LabelName, string])[];

/** Parses labels such as `operator=example` for commander, one per word. */
export function labelFlag(text: string, before: Labelled = []): Labelled {
  const [, name, value = ""] = /^(\w+)=(.{0,64})$/.exec(text) ?? [];
  const label = labelNames.find((one) => one === name);
  if (label === undefined)
    throw new ConfigError(
      "USAGE",
      `--label takes NAME=VALUE such as operator=example, not ${text}; names: ${labelNames.join(", ")}`,
    );
  return [...before, [label, value]];
}
