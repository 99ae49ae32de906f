import { fetchPolicyKeys } from "../../app/client/administration/index.ts";
import { isLoopback, warnOfLoopback } from "../hosts/loopback.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { proposeChange } from "../lib/propose-change.ts";
import type { SignerOptions } from "../lib/signers.ts";
import { warnOfSoleHolder } from "../threshold-keys/sole-holder.ts";
import { readJoinRequestFile } from "./join-request.ts";

/** `smalti member add`. */
export async function addMember(file: string, options: SignerOptions): Promise<void> {
  const join = await readJoinRequestFile(file);
  const trust = await loadNewestTrust(options);
  const { members } = trust.network.configuration;
  const all = [...members, join.member];
  // Loopback addresses work if all writers share a machine.
  if (!all.every(({ address }) => isLoopback(address))) warnOfLoopback(all);
  if (members.length === 1 && (await fetchPolicyKeys(sourcesOf(options, trust))).length > 0)
    warnOfSoleHolder(trust.network);
  await proposeChange({ kind: "add", join }, options);
}
