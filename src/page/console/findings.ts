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
    ...own.filter(({ code }) => code !== "host-unreachable"),
    ...(await agreedFindings(responsive, network.faults.f)),
  ]);
}

/** Returns the findings about keys and updates that more than f writers report in the same words. */
async function agreedFindings(
  writers: readonly HostProbe[],
  f: number,
): Promise<readonly HealthFinding[]> {
  const lists = await Promise.all(
    writers.map(({ url }) =>
      askJson(`${url}/.smalti/v1/findings`).then(
        (json) => rowsIn(json, "state").slice(0, findingsMax),
        () => undefined,
      ),
    ),
  );
  const valid = lists.filter((list) => list !== undefined);
  if (valid.length <= f)
    return [
      conclusion(
        "not-probed",
        "too few writers reported on keys and pending updates",
        "run: smalti check",
      ),
    ];
  const keyed = valid.map(
    (rows) =>
      new Map(
        rows
          .map((row) => ["code", "why", "next"].map((name) => textIn(row, name) ?? ""))
          .map((texts) => [JSON.stringify(texts), texts]),
      ),
  );
  return [...new Map(keyed.flatMap((rows) => [...rows]))].flatMap(
    ([key, [code = "", why = "", next = ""]]) =>
      isConclusionCode(code) && keyed.filter((rows) => rows.has(key)).length > f
        ? conclusion(code, why, next)
        : [],
  );
}
