import { checkConsistency, type Trust } from "../../core/proof/index.ts";
import type { HostProbe } from "./host-probe.ts";
import { getText } from "./request.ts";

/** Whether two certified logs contradict each other: one size with two roots, or an older log that is not a prefix. */
export async function areForked(hosts: readonly HostProbe[], trust: Trust): Promise<boolean> {
  const roots = new Map<number, string>();
  for (const { head } of hosts) {
    if (head === undefined) continue;
    const root = head.logRoot.join();
    if ((roots.get(head.logSize) ?? root) !== root) return true;
    roots.set(head.logSize, root);
  }
  const sizes = [...roots.keys()].sort((a, b) => b - a);
  const [newest = 0, ...older] = sizes;
  // One host could withhold the proof.
  const sources = hosts.filter(({ head }) => head?.logSize === newest).slice(0, 8);
  for (const size of older.slice(0, 8)) {
    const from = { size, root: roots.get(size) ?? "" };
    const to = { size: newest, root: roots.get(newest) ?? "" };
    const proofs = sources.map(({ url }) => provesDifferentPrefix(url, trust, [from, to]));
    if ((await Promise.all(proofs)).includes(true)) return true;
  }
  return false;
}

interface LogHead {
  readonly size: number;
  readonly root: string;
}

/** Whether a host proves that the newest log has a prefix of this size with a different root. */
async function provesDifferentPrefix(
  host: string,
  trust: Trust,
  [older, newer]: readonly [LogHead, LogHead],
): Promise<boolean> {
  const url = `${host}/.smalti/consistency/${older.size}?to=${newer.size}`;
  const proof = checkConsistency(trust, await getText(url).catch(() => ""));
  if (!proof.ok) return false;
  const from = proof.value.older.checkpoint;
  const to = proof.value.newer.checkpoint;
  const matchesRequest = from.size === older.size && to.size === newer.size;
  return matchesRequest && to.root.join() === newer.root && from.root.join() !== older.root;
}
