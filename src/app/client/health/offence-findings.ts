import {
  type EvidenceContext,
  evidenceId,
  isAboutShare,
  judge,
  mayFrame,
  type Verdict,
  wrongVerdict,
} from "../../../core/accountability/index.ts";
import { CodedError, isDigest, limits } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { call, convictionsEndpoint, evidenceEndpoint } from "../../shared/api/index.ts";
import { requestAny, requestQuorum } from "../verify/index.ts";
import type { Reason } from "./waiting.ts";

/** Time in which a server must respond, milliseconds. */
const timeoutMs = 3000;

/** Evidence that servers hold against a host. */
interface Report {
  readonly evidence: string;
  readonly isConviction: boolean;
  readonly servers: readonly string[];
}

/** The convictions that may be wrong, and the offences about shares, that more than f servers report, so that they are in force. */
async function fetchReports(
  { network }: EvidenceContext,
  servers: readonly string[],
): Promise<readonly Report[]> {
  const responses = await requestQuorum(servers, async (server, signal) => ({
    server,
    ...(await call(server, convictionsEndpoint, {}, { signal, timeoutMs })),
  }));
  if (responses.length < Math.min(network.quorum, servers.length))
    throw new CodedError("NO_QUORUM", "too few writers reported their convictions");
  const reports = new Map<string, Report>();
  for (const { server, convicted, keyOffenders = [] } of responses) {
    const convictions = convicted.filter(({ kind, pardon }) => pardon === "" && mayFrame(kind));
    const rows = [...convictions, ...keyOffenders].slice(
      0,
      limits.thresholdKeysMax * limits.committeeWritersMax,
    );
    for (const row of rows) {
      const name = `${row.evidence} ${"pardon" in row}`;
      const others = reports.get(name)?.servers.filter((other) => other !== server) ?? [];
      reports.set(name, {
        evidence: row.evidence,
        isConviction: "pardon" in row,
        servers: [...others, server],
      });
    }
  }
  return [...reports.values()].filter(({ servers }) => servers.length > network.faults.f);
}

async function fetchEvidence({ evidence: id, servers }: Report): Promise<Uint8Array | undefined> {
  if (!isDigest(id)) return undefined;
  const found = await requestAny(servers, async (server, signal) => {
    const wire = await call(server, evidenceEndpoint, { id }, { timeoutMs, signal });
    if (evidenceId(wire) === id) return wire;
    throw new CodedError("VERIFICATION_FAILED", `${server} sent other evidence`);
  }).catch(() => undefined);
  return found?.response;
}

function explain(
  wire: Uint8Array,
  { isConviction }: Report,
  trust: EvidenceContext,
): readonly Reason[] | undefined {
  const writerOf = ({ culprit }: Verdict, network: Network): string | undefined =>
    network.writers.find(({ nodeKey }) => nodeKey === culprit)?.name;
  const appeal = (verdict: Verdict): string =>
    `smalti opinion appeal ${writerOf(verdict, trust.network) ?? verdict.culprit} --why REASON --key FILE`;
  const verdict = judge(wire, trust);
  const wrong = wrongVerdict(wire, trust);
  if (wrong !== undefined && !isAboutShare(wrong.kind))
    return [
      {
        why: `a host is convicted for something that an honest host of release 0.3.0 can do: ${wrong.detail}`,
        next: `pardon it: ${appeal(wrong)}; then run: smalti epoch upgrade`,
      },
    ];
  if (!verdict.ok) return undefined;
  if (!isAboutShare(verdict.value.kind)) return [];
  const { detail } = verdict.value;
  if (!isConviction)
    return [
      {
        why: detail,
        next: `replace that writer, or repair it and readmit it to the key: ${appeal(verdict.value)}`,
      },
    ];
  const isWriter = writerOf(wrong ?? verdict.value, trust.network) !== undefined;
  if (wrong === undefined) return isWriter ? [{ why: detail, next: "replace that writer" }] : [];
  const name = lineageOf(trust.network).flatMap((epoch) => writerOf(wrong, epoch) ?? []);
  const next = isWriter
    ? `pardon it: ${appeal(wrong)}; before protocol version 5 this can recur, so also run: smalti epoch upgrade`
    : `it has left the committee; pardon it: ${appeal(wrong)}; then add a new writer in its place`;
  return [
    { why: `${name.at(-1) ?? wrong.culprit} is convicted by a false blame: ${detail}`, next },
  ];
}

/** Finds writers that were convicted by a false blame, and writers that sent a false message about a threshold key. */
export async function offenceFindings(
  trust: EvidenceContext,
  servers: readonly string[],
): Promise<readonly Reason[]> {
  const findings: Reason[] = [];
  for (const report of await fetchReports(trust, servers)) {
    const wire = await fetchEvidence(report);
    const unverified = {
      why: `${report.servers.length} hosts report an offence, but none supplies a valid proof`,
      next: "see who is accused: smalti opinion ls",
    };
    findings.push(...((wire && explain(wire, report, trust)) ?? [unverified]));
  }
  return findings;
}
