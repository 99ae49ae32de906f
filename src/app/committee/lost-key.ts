import { epochOf, type Network, refoundingsOf } from "../../core/committee/index.ts";

/** The writers that have shares of a key: those of one epoch, of which `holders.needs` must take part. */
interface Shareholders {
  readonly epoch: number;
  readonly holders: { readonly needs: number };
}

/**
 * Whether a threshold key, or the key of an embargo, cannot reach the present writers: the network was refounded after
 * the shareholders' epoch, and too few of them are in the present committee. A writer that leaves in an ordinary epoch
 * change still reshares, so that alone loses no key.
 */
export function isKeyLost(network: Network, { epoch, holders }: Shareholders): boolean {
  if (!refoundingsOf(network).some((refounding) => refounding.epoch > epoch)) return false;
  // Block keys change with the epoch; node keys identify a writer across epochs.
  const present = new Set(network.writers.map(({ nodeKey }) => nodeKey));
  const shareholders = epochOf(network, epoch)?.writers ?? [];
  return shareholders.filter(({ nodeKey }) => present.has(nodeKey)).length < holders.needs;
}
