import { hasCode } from "../../../../core/base/index.ts";
import { read } from "../../../../core/codec/index.ts";
import {
  type JoinRequest,
  joinRequestShape,
  type Member,
} from "../../../../core/committee/index.ts";
import type { Signer } from "../../../../core/crypto/index.ts";
import { isKeptWriterOffer, signKeysRequest, type Trust } from "../../../../core/proof/index.ts";
import { call, refoundingKeysEndpoint, statusEndpoint } from "../../../shared/api/index.ts";
import { linkedAbort } from "../../../shared/http/index.ts";

const timeouts = { timeoutMs: 5000, deadlineMs: 5000 };

/** A writer of a lost committee that its refounding keeps. */
export interface KeptWriter {
  /** Its entry in the new committee. */
  readonly member: Member;
  /** Its fresh keys and present addresses; `undefined` if it offered none, and so keeps its old entry. */
  readonly offer: JoinRequest | undefined;
  /** Why it will not sign in the new committee; `undefined` if it can. */
  readonly obstacle: string | undefined;
}

/** Asks the servers for the fresh keys of these writers, and checks that each responds at the address that it offers. */
export async function fetchKeptWriters(
  trust: Trust,
  kept: readonly Member[],
  {
    servers,
    administrator,
  }: { readonly servers: readonly string[]; readonly administrator: Signer },
): Promise<readonly KeptWriter[]> {
  if (kept.length === 0) return [];
  const body = Buffer.from(signKeysRequest(trust.network, administrator));
  const stop = linkedAbort(undefined);
  // Bound of both: one entry for each server.
  const offers = new Map<string, JoinRequest>();
  const refusing = new Set<string>();
  const ask = async (server: string): Promise<void> => {
    const wire = await call(
      server,
      refoundingKeysEndpoint,
      {},
      { body, ...timeouts, signal: stop.signal },
    );
    const offer = read(wire, joinRequestShape, "offer");
    if (!offer.ok || !isKeptWriterOffer(trust, offer.value)) return;
    const { nodeKey } = offer.value.member;
    // The first one stays, so that no server can replace it by an older one.
    if (!offers.has(nodeKey)) offers.set(nodeKey, offer.value);
    if (kept.every((member) => offers.has(member.nodeKey))) stop.abort();
  };
  await Promise.all(
    servers.map((server) =>
      ask(server).catch((error: unknown) => hasCode(error, "CONFLICT") && refusing.add(server)),
    ),
  );
  return Promise.all(
    kept.map(async (old) => {
      const offer = offers.get(old.nodeKey);
      const member = offer?.member ?? old;
      const obstacle =
        offer === undefined && refusing.has(old.http)
          ? `${old.name} has signed a split, or in another epoch ${trust.network.epoch + 1}; replace it by a host with a new home`
          : await addressObstacle(member, offer !== undefined);
      return { member, offer, obstacle };
    }),
  );
}

async function addressObstacle(
  { name, http, nodeKey }: Member,
  isRunning: boolean,
): Promise<string | undefined> {
  const status = await call(http, statusEndpoint, {}, timeouts).catch(() => undefined);
  if (status?.nodeKey === nodeKey) return undefined;
  return isRunning
    ? `${name} is running, but does not respond at ${http}; add its new addresses as a [[peer]] to its own config.toml, and restart it`
    : `${name} does not respond at ${http}; start it, or leave it out of --keep`;
}
