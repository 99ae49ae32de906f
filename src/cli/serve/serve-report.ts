import { formatLink } from "../../app/shared/genesis/index.ts";
import type { Network } from "../../core/committee/index.ts";
import { isLoopback } from "../hosts/loopback.ts";
import { warnIfWeak } from "../hosts/weak-committee.ts";
import { reportFailure } from "../lib/failure.ts";
import { printLine, printStderr } from "../lib/output.ts";
import { type Addresses, publicUrl } from "./addresses.ts";

/** Prints who can reach the host, what its committee protects against, and the link for downloaders. */
export function printServing(tree: string, network: Network, addresses: Addresses): void {
  const mirror = publicUrl(addresses);
  if (network.writers.length === 1) warnOfSoleWriter(network, addresses);
  else warnIfWeak(network.faults);
  if (addresses.external === undefined)
    printStderr(
      isLoopback(addresses.listen)
        ? "only this machine can connect; to serve others, add: --listen 0.0.0.0:8080 --external http://HOST:8080"
        : `if downloaders do not reach this machine as ${mirror}, add: --external URL`,
    );
  const link = formatLink({ mirror, identity: network.group, target: `${tree}/` });
  printLine(
    `serving ${tree} at ${mirror}/${tree}/\nto download and verify it: smalti get '${link}'`,
  );
}

function warnOfSoleWriter({ writers: [writer] }: Network, { listen, external }: Addresses): void {
  printStderr(
    "warning: this network has one writer. Downloaders detect a mirror or a connection that alters files, but one writer does not protect against the compromise or loss of this host: an intruder can publish and sign anything, and nothing is published while it is down. Four writers tolerate one such fault",
  );
  const isPublic = external !== undefined || !isLoopback(listen);
  if (isPublic && writer !== undefined && isLoopback(writer.address))
    printStderr(
      `warning: the link address ${writer.address} is loopback; before writers on other machines join, add: --net 0.0.0.0:26656 --net-external HOST:26656`,
    );
}

/** Prints why a publication failed that will be repeated. */
export async function reportRetry(error: unknown): Promise<void> {
  await reportFailure(error);
  printStderr("still serving the last published state; publishing will be retried");
}
