import { CodedError, type Digest, type PublicKey } from "../../../core/base/index.ts";
import { type AuditedMirror, auditedMirrors, readReport } from "../../../core/durability/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { auditReportEndpoint, call } from "../../shared/api/index.ts";
import { requestAny } from "../verify/index.ts";

/** Milliseconds to wait for a server's report. */
const timeoutMs = 5000;

/** What the writers found when they audited the mirrors. */
export interface DurabilityReport {
  readonly network: Digest;
  /** Number of writers whose report is available. */
  readonly reports: number;
  readonly writers: number;
  readonly mirrors: readonly AuditedMirror[];
}

/** Collects the signed audit report of each writer, from that writer or from any server that relays it. */
export async function fetchDurabilityReport(
  { network, verifier }: Trust,
  servers: readonly string[],
): Promise<DurabilityReport> {
  const { group, writers } = network;
  const fetchReport = async (key: PublicKey, writerUrl: string) => {
    const order = [...(servers.includes(writerUrl) ? [writerUrl] : []), ...servers];
    const { response } = await requestAny(order, async (server, signal) => {
      const options = { timeoutMs, signal };
      const wire = await call(server, auditReportEndpoint, { writer: key }, options);
      const report = readReport(wire, { group, verifier });
      if (report.ok && report.value.by === key) return report.value;
      throw new CodedError("WRONG_ANSWER", "the response is not a valid report of that writer");
    });
    return [response];
  };
  const requests = writers.map(({ nodeKey, http }) =>
    fetchReport(nodeKey, http.replace(/\/+$/, "")).catch(() => []),
  );
  const reports = (await Promise.all(requests)).flat();
  return {
    network: group,
    reports: reports.length,
    writers: writers.length,
    mirrors: auditedMirrors(reports, { network, verifier }),
  };
}
