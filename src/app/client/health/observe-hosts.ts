import { setTimeout as sleep } from "node:timers/promises";
import { codeOf } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { call, hostHealthEndpoint } from "../../shared/api/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import type {
  FindingCode,
  HealthFinding,
  HostObservation,
  Observations,
} from "../../shared/health/index.ts";
import { assessHosts, observation } from "../../shared/health/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import type { EpochTrust } from "../verify/index.ts";

/** A probe takes up to three seconds. A busy machine gets a second chance, if the quorum depends on it. */
const timeoutsMs = { known: 3000, probe: 6000, busy: 20_000 };
const pollMs = 1000;
const concurrentHosts = 32;

/** A start, an update, an epoch change or a view change causes these for a moment. */
const transientCodes: readonly FindingCode[] = [
  "not-signing",
  "too-few-links",
  "ordering-stalled",
  "catching-up",
  "no-source",
  "link-down",
  "http-blocked",
  "host-behind",
  "registers-missing",
  "content-damaged",
  "store-incomplete",
  "signatures-unchecked",
];

/** Whom to ask besides the writers, and how. */
export interface ObserveOptions {
  readonly others?: readonly string[];
  /** Whether writers report what they know, or first probe ordering and one another. */
  readonly mode: "known" | "probe";
  /** Whether to wait much longer for writers on a busy machine. */
  readonly isPatient?: boolean;
  /** How long to wait for findings to pass that may be transient. */
  readonly settleMs?: number;
  /** A certified height. A higher one counts if more than f writers report it. */
  readonly height?: number | undefined;
  /** Returns the status of a host that needs no request. */
  readonly local?: (url: string) => Promise<unknown> | undefined;
}

/** The reports of the hosts, and what follows from them. */
export interface ObservedHosts extends Observations {
  readonly findings: readonly HealthFinding[];
  /** The URLs of the writers that have responded. */
  readonly servers: readonly string[];
}

/** Asks the writers and some other hosts about their health. */
export async function observeHosts(
  trust: EpochTrust,
  options: ObserveOptions,
): Promise<ObservedHosts> {
  const endMs = performance.now() + (options.settleMs ?? 0);
  // Hosts have to reach the height of the first round only.
  for (let height: number | undefined; ; await sleep(pollMs)) {
    const observed = await observeOnce(trust.network, options, height);
    height = observed.height;
    const { epoch } = trust.network;
    const ahead = observed.writers.filter(({ report }) => (report?.epoch ?? 0) > epoch);
    await Promise.allSettled(
      ahead.map(({ url }) =>
        trust.advance(url, { timeoutMs: timeoutsMs.known, totalMs: 4 * timeoutsMs.known }),
      ),
    );
    const mayPass =
      performance.now() < endMs &&
      observed.findings.some(({ code }) => transientCodes.includes(code));
    if (!mayPass && trust.network.epoch === epoch) return observed;
  }
}

async function observeOnce(
  network: Network,
  options: ObserveOptions,
  target: number | undefined,
): Promise<ObservedHosts> {
  const urls = network.writers.map(({ http }) => http.replace(/\/+$/, ""));
  const rest = [...new Set(options.others)].filter((url) => !urls.includes(url));
  const others: HostObservation[] = [];
  const [writers] = await Promise.all([
    observeWriters(urls, network.quorum, options),
    forEachConcurrent([...rest.entries()], concurrentHosts, async ([i, url]) => {
      others[i] = await observeHost(url, { ...options, mode: "known" });
    }),
  ]);
  const present = writers.filter(
    ({ report }, i) => report?.nodeKey === network.writers[i]?.nodeKey,
  );
  // All writers may be stuck at the same height.
  const heights = present
    .map(({ report }) => (report?.height ?? 0) + Number(report?.isOverdue === true))
    .sort((a, b) => b - a);
  const observed = {
    writers,
    others,
    height: target ?? Math.max(options.height ?? 0, heights[network.faults.f] ?? 0),
  };
  return {
    ...observed,
    servers: present.map(({ url }) => url),
    findings: assessHosts(network, observed),
  };
}

async function observeWriters(
  urls: readonly string[],
  quorum: number,
  options: ObserveOptions,
): Promise<readonly HostObservation[]> {
  const first = await Promise.all(urls.map((url) => observeHost(url, options)));
  if (!options.isPatient || first.filter(({ report }) => report).length >= quorum) return first;
  return Promise.all(
    first.map(async (seen) =>
      /^(SILENT|TOO_SLOW)$/.test(seen.failure ?? "")
        ? { ...(await observeHost(seen.url, options, timeoutsMs.busy)), isLate: true }
        : seen,
    ),
  );
}

async function observeHost(
  url: string,
  { mode, local }: ObserveOptions,
  timeoutMs = timeoutsMs[mode],
): Promise<HostObservation> {
  try {
    const limits = { timeoutMs, deadlineMs: timeoutMs };
    const json = await (local?.(url) ?? call(url, hostHealthEndpoint, { mode }, limits));
    return observation(url, json, Date.now());
  } catch (error) {
    const failure =
      error instanceof ServerError
        ? `HTTP ${error.status}, without a status`
        : codeOf(error) || "no response";
    return { url, report: undefined, atMs: Date.now(), failure };
  }
}
