import type { VerifiedHead } from "../../../core/proof/index.ts";
import { type EpochTrust, MirrorClient, poolOf } from "../verify/index.ts";
import type { Certified } from "./certified.ts";

/** A client takes the newest of the quick responses. A check also waits for the slow ones; milliseconds. */
const timeoutMs = 4000;

/** The newest state that any server proves, and the servers that have proven one. */
export interface ProvenState extends Certified {
  readonly responders: readonly string[];
}

/** Asks every server once. `head` is a state that is known already. */
export async function awaitAllHeads({ client, head }: Certified): Promise<ProvenState> {
  const { sources } = poolOf(client);
  const ask = async (server: string): Promise<readonly (readonly [string, VerifiedHead])[]> => {
    const received = await sources
      .head(server, undefined, { timeoutMs, deadlineMs: timeoutMs })
      .catch(() => undefined);
    return received?.ok ? [[server, received.value.verified]] : [];
  };
  const heads = new Map((await Promise.all(client.servers.map(ask))).flat());
  const newest = heads.values().reduce((a, b) => (b.height > a.height ? b : a), head);
  return { client, head: newest, responders: [...heads.keys()] };
}

/**
 * Returns the state to compare with, at the height that the writers report. The servers that were asked may be behind,
 * or behind a cache, so this asks the writers too, and for that height by its number.
 */
export async function catchUp<State extends ProvenState & { readonly trust: EpochTrust }>(
  state: State,
  { height, servers }: { readonly height: number; readonly servers: readonly string[] },
): Promise<State> {
  if (height <= state.head.height) return state;
  const all = [...new Set([...servers, ...state.client.servers])];
  const client = new MirrorClient({ trust: state.trust, servers: all, marks: "none" });
  const head = await client.head(height).catch(() => undefined);
  return head ? { ...state, client, head } : state;
}
