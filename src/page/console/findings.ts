import type { HealthFinding, HostObservation } from "../../app/shared/health/index.ts";
import {
  assessHosts,
  bySeverity,
  conclusion,
  isConclusionCode,
} from "../../app/shared/health/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import type { HostProbe } from "./host-probe.ts";
import { askJson, rowsIn, textIn } from "./request.ts";

const findingsMax = 64;
/** A writer first waits for its silent peers. */
const findingsTimeoutMs = 12_000;

/** Applies the model of `smalti check` to what the hosts have reported to this page. */
export async function findingsOf(
  hosts: readonly HostProbe[],
  { network }: Trust,
): Promise<readonly HealthFinding[]> {
  const observed = ({ url, observed }: HostProbe): HostObservation =>
    observed ?? { url, report: undefined, atMs: 0 };
  const writers = hosts.filter(({ isWriter }) => isWriter);
  const others = hosts.filter(({ isWriter, status }) => !isWriter && status !== undefined);
  // The tiles show silence and lag, from verified states.
  const own = assessHosts(network, {
    writers: writers.map(observed),
    others: others.map(observed),
    height: 0,
  });
  const responsive = writers.filter(({ status }) => status !== undefined);
  return bySeverity([
    ...own.filter(
      ({ code, host }) =>
        code !== "host-unreachable" ||
        !writers.some(({ name, status }) => name === host && status === undefined),
    ),
    ...(await agreedFindings(responsive, network.faults.f)),
  ]);
}

/** Returns the findings about keys and updates that more than f writers report. A text needs as many. */
async function agreedFindings(
  writers: readonly HostProbe[],
  f: number,
): Promise<readonly HealthFinding[]> {
  const lists = await Promise.all(
    writers.map(({ url }) =>
      askJson(`${url}/.smalti/v1/findings`, findingsTimeoutMs).then(
        (json) => rowsIn(json, "state").slice(0, findingsMax),
        () => undefined,
      ),
    ),
  );
  const valid = lists.filter((list) => list !== undefined);
  // Of 2f + 1 lists, enough are honest to confirm a finding. Theirs may differ in age, so a single report is a doubt.
  const unknown = (why: string): HealthFinding =>
    conclusion("not-probed", why, "run: smalti check");
  const missing =
    valid.length <= 2 * f || valid.length < lists.length
      ? [unknown("not all writers reported on keys and pending updates")]
      : [];
  const keyed = valid.map(
    (rows) =>
      new Map(
        rows
          .map((row) => ["code", "why", "next"].map((name) => textIn(row, name) ?? ""))
          .map((texts) => [JSON.stringify(texts), texts]),
      ),
  );
  const agreed = [...new Map(keyed.flatMap((rows) => [...rows]))].filter(
    ([key]) => keyed.filter((rows) => rows.has(key)).length > f,
  );
  const codes = valid.flatMap((rows) => [...new Set(rows.map((row) => textIn(row, "code") ?? ""))]);
  const found = [...new Set(codes)].filter(isConclusionCode).flatMap((code) => {
    const worded = agreed.flatMap(([, [other, why = "", next = ""]]) =>
      other === code ? conclusion(code, why, next) : [],
    );
    if (worded.length > 0) return worded;
    if (codes.filter((other) => other === code).length <= f)
      return unknown(`a writer reports ${code}, and too few others confirm it`);
    return conclusion(
      code,
      "several writers report this, with different details",
      "run: smalti check",
    );
  });
  return [...missing, ...found];
}
