import { observation } from "../../app/shared/health/index.ts";
import { judge } from "../../core/accountability/index.ts";
import {
  type Digest,
  encodePath,
  isDigest,
  isPublicKey,
  type PublicKey,
} from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { checkPathProof, type Trust, verifyHead } from "../../core/proof/index.ts";
import { assessHost, fetchReasons, fetchRecentContacts, withReasons } from "./assess-host.ts";
import { findingsOf } from "./findings.ts";
import { areForked } from "./fork.ts";
import { HostLists, trimSlashes } from "./host-lists.ts";
import { type HostProbe, newestHead } from "./host-probe.ts";
import { followEpochs } from "./network.ts";
import {
  askJson,
  getBytes,
  getText,
  isJson,
  type Json,
  ResponseError,
  rowsIn,
  runConcurrently,
  textIn,
} from "./request.ts";
import type { NetworkView } from "./view.ts";

/** How many hosts are queried at most, how many at a time, and for how long in total, milliseconds. */
const hostsMax = 200;
const concurrency = 6;
const queryBudgetMs = 20_000;
/** The number of hosts that are asked for epoch-change proofs. */
const epochSourcesMax = 24;
/** The number of hosts that one host can accuse, and the length limit of a host's name, characters. */
const accusedMax = 64;
const nameMax = 64;

/** Queries all hosts of the network. `onProgress` gets the view after each response. */
export async function probeNetwork(
  known: Trust,
  seeds: readonly string[],
  onProgress: (view: NetworkView) => void,
  lists: HostLists = new HostLists(),
): Promise<NetworkView> {
  const { trust, hosts } = await discover(known, seeds, lists);
  const view = (isDone: boolean, isFork = false): NetworkView => ({
    trust,
    isDone,
    isFork,
    newest: newestHead(hosts),
    isEmpty: hosts.filter(isEmptyWriter).length > trust.network.faults.f,
    hosts: hosts.map((probe) => assessHost(probe, { isDone, hosts })),
  });
  onProgress(view(false));
  const proofs: Accusations = new Map();
  const endMs = performance.now() + queryBudgetMs;
  await runConcurrently(hosts, concurrency, async (host) => {
    if (performance.now() > endMs) return;
    host.isQueried = true;
    await queryHost(host, trust, proofs).catch(() => undefined);
    onProgress(view(false));
  });
  const findings = findingsOf(hosts, trust);
  await verifyAccusations(hosts, trust, proofs);
  await compareFiles(hosts, trust).catch(() => undefined);
  const isFork = await areForked(hosts, trust);
  const result = { ...view(true, isFork), findings: [...(await findings), ...lists.findings] };
  if (result.hosts.every(({ state }) => state !== "silent")) return result;
  const [reasons, contacts] = await Promise.all([
    fetchReasons(hosts),
    fetchRecentContacts(hosts, trust),
  ]);
  return { ...result, hosts: result.hosts.map((host) => withReasons(host, reasons, contacts)) };
}

const isEmptyWriter = ({ isWriter, lacks }: HostProbe): boolean => isWriter && lacks === "state";

// ── host discovery ──

/** Returns the network in its newest epoch, and its hosts. The seed hosts may not know that epoch yet. */
async function discover(
  known: Trust,
  seeds: readonly string[],
  lists: HostLists,
): Promise<{ readonly trust: Trust; readonly hosts: HostProbe[] }> {
  const trust = await followEpochs(known, seeds);
  const hosts = await knownHosts(trust, seeds, lists);
  const later = await followEpochs(
    trust,
    hosts.slice(0, epochSourcesMax).map(({ url }) => url),
  );
  return later.network.epoch === trust.network.epoch
    ? { trust, hosts }
    : { trust: later, hosts: await knownHosts(later, seeds, lists) };
}

async function knownHosts(
  { network }: Trust,
  seeds: readonly string[],
  lists: HostLists,
): Promise<HostProbe[]> {
  const writers = network.writers.map(
    ({ name, http, nodeKey }): HostProbe => ({
      url: trimSlashes(http),
      name,
      isWriter: true,
      key: nodeKey,
    }),
  );
  const readers = (await Promise.all(seeds.map((seed) => lists.readersKnownTo(seed)))).flat();
  const hosts = new Map(writers.map((host) => [host.url, host]));
  for (const reader of readers)
    if (!hosts.has(reader.url) && hosts.size < hostsMax) hosts.set(reader.url, reader);
  return [...hosts.values()];
}

// ── querying each host ──

/** Key of an accused host → the evidence against it, one item from each host that offers any. */
type Accusations = Map<PublicKey, { readonly id: Digest; readonly from: HostProbe }[]>;

async function queryHost(host: HostProbe, trust: Trust, proofs: Accusations): Promise<void> {
  host.status = await askJson(`${host.url}/.smalti/status.json?health=known`);
  host.observed = observation(host.url, host.status, Date.now());
  if (!host.isWriter) {
    const claimedKey = textIn(host.status, "nodeKey");
    const isOfWriter = trust.network.writers.some(({ nodeKey }) => nodeKey === claimedKey);
    host.name = textIn(host.status, "moniker")?.trim().slice(0, nameMax) || host.name;
    host.key = isOfWriter ? undefined : claimedKey;
  }
  try {
    const json = await askJson(`${host.url}/.smalti/head`);
    recordHead(host, verifyHead(trust, json));
    accuse(proofs, rowsIn(json, "convicted").slice(0, accusedMax), host);
  } catch (error) {
    host.lacks = error instanceof ResponseError && error.status === 404 ? "state" : "answer";
  }
}

function accuse(proofs: Accusations, rows: readonly Json[], from: HostProbe): void {
  const accused = new Map(rows.map(({ key, evidence }) => [key, evidence]));
  for (const [key, id] of accused)
    if (isPublicKey(key) && isDigest(id))
      proofs.set(key, [...(proofs.get(key) ?? []), { id, from }]);
}

function recordHead(host: HostProbe, verified: ReturnType<typeof verifyHead>): void {
  if (verified.ok) host.head = verified.value;
  else if (verified.error.code === "OTHER_EPOCH") host.lacks = "epoch";
  else host.fault = verified.error.detail;
}

/** Verifies the evidence against each host, until one item is valid. */
async function verifyAccusations(
  hosts: readonly HostProbe[],
  trust: Trust,
  accusations: Accusations,
): Promise<void> {
  // Of f + 1 writers, at least one is honest and offers valid evidence.
  const enough = trust.network.faults.f + 1;
  await runConcurrently(hosts, concurrency, async (host) => {
    const offered = isPublicKey(host.key) ? (accusations.get(host.key) ?? []) : [];
    const byWriters = offered.filter(({ from }) => from.isWriter);
    const byReaders = offered.filter(({ from }) => !from.isWriter);
    for (const { id, from } of [...byWriters.slice(0, enough), ...byReaders.slice(0, enough)]) {
      const url = `${from.url}/.smalti/evidence/${id}`;
      const wire = await getBytes(url).catch(() => undefined);
      const verdict = wire && judge(wire, trust);
      if (verdict?.ok !== true || verdict.value.culprit !== host.key) continue;
      const { kind } = verdict.value;
      // The detail begins with the name of a writer, or the key of a reader.
      const detail = verdict.value.detail.replace(/^(host [0-9a-f]+|\S+) /, "");
      host.proof = { detail, kind, url, bytes: wire?.length ?? 0 };
      return;
    }
  });
}

/** Requests one small file from every host, and compares the bytes with the proven digest. */
async function compareFiles(hosts: readonly HostProbe[], trust: Trust): Promise<void> {
  const newest = newestHead(hosts);
  const upToDate = hosts.filter(
    ({ head }) => head?.height === newest?.height && head !== undefined,
  );
  for (const { url } of upToDate) {
    const { small } = await askJson(`${url}/.smalti/v1/places`).catch((): Json => ({}));
    const path = isJson(small) ? textIn(small, "path") : undefined;
    if (path === undefined) continue;
    const urlPath = encodePath(path);
    const text = await getText(`${url}/.smalti/proof/latest/${urlPath}`).catch(() => "");
    const proven = checkPathProof(trust, text);
    const entry = proven.ok ? proven.value.entry : undefined;
    if (!proven.ok || entry?.kind !== "file" || proven.value.path !== path) continue;
    await runConcurrently(upToDate, concurrency, async (host) => {
      // Hosts that do not mirror the tree refuse or redirect.
      const bytes = await getBytes(`${host.url}/@${proven.value.height}/${urlPath}`).catch(
        () => undefined,
      );
      if (bytes !== undefined && sha256(bytes) !== entry.digest) host.alteredPath = path;
    });
    return;
  }
}
