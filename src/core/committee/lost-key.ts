import type { PublicKey } from "../base/index.ts";
import type { Network } from "./genesis.ts";
import { epochOf, refoundingsOf } from "./genesis.ts";

/** The writers that have shares of a key: those of one epoch, of which `holders.needs` must take part. */
interface Shareholders {
  readonly epoch: number;
  readonly holders: { readonly threshold: number };
}

/**
 * Whether a threshold key, or the key of an embargo, cannot be reshared to the current writers: the network was
 * refounded after the shareholders' epoch, and too few of them are in the current committee. A writer that leaves in an
 * ordinary epoch change still reshares, so that alone loses no key.
 */
export function isKeyLost(network: Network, shareholders: Shareholders): boolean {
  const isRefounded = refoundingsOf(network).some(({ epoch }) => epoch > shareholders.epoch);
  return isRefounded && keepsTooFewHolders(network, shareholders, network.writers);
}

/** Whether a committee has fewer of a key's shareholders than resharing needs. */
export function keepsTooFewHolders(
  network: Network,
  { epoch, holders }: Shareholders,
  committee: readonly { readonly nodeKey: PublicKey }[],
): boolean {
  // Block keys change with the epoch; node keys identify a writer across epochs.
  const members = new Set(committee.map(({ nodeKey }) => nodeKey));
  const shareholders = epochOf(network, epoch)?.writers ?? [];
  return shareholders.filter(({ nodeKey }) => members.has(nodeKey)).length < holders.threshold;
}
