import { bySeverity } from "../../shared/health/index.ts";
import { type EpochTrust, internalsOf, type MirrorClient } from "../verify/index.ts";
import type { NetworkReport } from "./check-network.ts";
import { emptyCoverage, unverifiedUrls } from "./coverage.ts";
import type { CheckedLink } from "./link-target.ts";
import { awaitAllHeads } from "./proven-heads.ts";
import { staticHead } from "./static-head.ts";
import { checkStaticMirror } from "./static-mirror.ts";

/** Checks the static mirror of a link alone: its users need not reach the writers. `undefined` for any other server. */
export async function checkMirror(
  { mirror: url, names }: CheckedLink,
  { trust, client }: { readonly trust: EpochTrust; readonly client: MirrorClient },
): Promise<NetworkReport | undefined> {
  const mirror = await staticHead(trust, url);
  if (mirror === undefined) return undefined;
  const newest = await awaitAllHeads(
    { client, head: await internalsOf(client).heads.latest() },
    trust,
  );
  const coverage = emptyCoverage();
  const { lag, findings } = await checkStaticMirror(
    mirror,
    { ...newest, trust },
    { names, coverage },
  );
  return {
    height: lag.height,
    silent: [],
    mirrors: [lag],
    coverage,
    findings: bySeverity([...findings, ...unverifiedUrls(coverage, findings)]),
  };
}
