import { existsSync } from "node:fs";
import { join } from "node:path";
import { fetchEpochReport } from "../../app/client/administration/index.ts";
import { shellQuote } from "../../core/base/index.ts";
import type { CommonOptions } from "../lib/context.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printStderr } from "../lib/output.ts";
import { proposeAndCheck } from "../lib/propose-change.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import type { PreparedHome } from "./prepare-home.ts";

/**
 * Updates a writer's addresses in the committee, where clients and other writers look them up. That takes a new epoch,
 * so it is left to the administrators if it would affect other writers or planned changes.
 */
export async function announceAddresses(
  nodeKey: string,
  { home, requested }: Pick<PreparedHome, "home" | "requested">,
  options: CommonOptions,
): Promise<void> {
  const trust = await loadNewestTrust(options);
  const { members, threshold } = trust.network.configuration;
  const member = members.find((candidate) => candidate.nodeKey === nodeKey);
  if (member === undefined) return;
  const { name, address, http, labels = {} } = { ...member, ...requested };
  if (address === member.address && http === member.http) return;
  const key = join(home.keysDirectory, "administrator.json");
  const isAlone = members.length === 1 && threshold === 1 && existsSync(key);
  if (!isAlone || (await fetchEpochReport(sourcesOf(options, trust))).planned.length > 0)
    return printStderr(
      `warning: the committee lists this writer at ${member.http} and ${member.address}; to change that from the next epoch on: smalti member describe ${name} --http ${shellQuote(http)} --address ${shellQuote(address)}${repeatedFlags(options)}`,
    );
  printStderr("announcing the new addresses in a new epoch");
  await proposeAndCheck(
    { kind: "describe", nodeKey: member.nodeKey, address, http, labels },
    { ...options, signWith: [key] },
  );
  await proposeAndCheck({ kind: "end-epoch" }, { ...options, signWith: [key] });
}
