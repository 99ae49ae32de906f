import { type EpochTrust, MirrorClient, poolOf } from "../verify/index.ts";
import type { Certified } from "./certified.ts";

/** A client takes the newest of the quick responses. A check also waits for the slow ones; milliseconds. */
const timeoutMs = 4000;

/** Writers confirm the newest state every minute, so a reader with an older confirmation may be cut off; seconds. */
const confirmedMaxS = 150;

/** The newest state that any server proves, and the hosts whose response shows that there is no newer one. */
export interface ProvenState extends Certified {
  readonly responders: readonly string[];
}

/** Asks every server once. `head` is a state that is known already. */
export async function awaitAllHeads(
  { client, head }: Certified,
  { network }: EpochTrust,
): Promise<ProvenState> {
  const { sources } = poolOf(client);
  const ask = async (server: string) => {
    const received = await sources
      .head(server, undefined, { timeoutMs, deadlineMs: timeoutMs })
      .catch(() => undefined);
    return received?.ok ? [{ server, ...received.value }] : [];
  };
  const isWriter = (server: string): boolean =>
    network.writers.some(({ http }) => http.replace(/\/+$/, "") === server);
  const responses = (await Promise.all(client.servers.map(ask))).flat();
  return {
    client,
    head: responses.reduce(
      (best, { verified }) => (verified.height > best.height ? verified : best),
      head,
    ),
    responders: responses.flatMap(({ server, json, verified }) => {
      const isRecent = Date.now() / 1000 - verified.leaseS <= confirmedMaxS;
      return json["static"] === undefined && (isRecent || isWriter(server)) ? server : [];
    }),
  };
}

/**
 * Returns the state to compare with, at the height that the writers report. The servers that were asked may be behind,
 * or behind a cache, so this asks the writers too, and for that height by its number.
 */
export async function catchUp<State extends ProvenState & { readonly trust: EpochTrust }>(
  state: State,
  { height, servers }: { readonly height: number; readonly servers: readonly string[] },
): Promise<State> {
  const all = [...new Set([...servers, ...state.client.servers])];
  const isBehind = height > state.head.height;
  if (!isBehind && all.length === state.client.servers.length) return state;
  const client = new MirrorClient({ trust: state.trust, servers: all, marks: "none" });
  const head = isBehind ? await client.head(height).catch(() => undefined) : state.head;
  return head ? { ...state, client, head, responders: [...state.responders, ...servers] } : state;
}
