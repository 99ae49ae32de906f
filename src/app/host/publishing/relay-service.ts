import { setMaxListeners } from "node:events";
import {
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type EarlyFetchRequest,
  type MirrorState,
  quotaWeightOf,
  readFetchRequest,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { FairLimiter, Quota, type Service } from "../../shared/async/index.ts";
import {
  type Bandwidth,
  type BlobItem,
  type BlobStreamReader,
  isLimited,
  type SsrfGuard,
  withBandwidth,
} from "../../shared/http/index.ts";
import type { ChangeLists, IncomingRelays } from "../content/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import { Arrivals } from "./arrivals.ts";
import { budgetRefusal, publisherRefusal } from "./publisher-refusal.ts";
import {
  type AdmissionDeps,
  admitChanges,
  catchUploadErrors,
  receiveChanges,
} from "./receive-changes.ts";
import { receiveContent } from "./receive-content.ts";
import { chainTag, type Forwarding, forward, pushToAll } from "./relay-sender.ts";

/** Streams that are received at once, and those that are forwarded at once: per publisher, and in all. */
const streamsMax = { own: 2, all: 8 };
/** An update up to this size, its change list included, is pushed to all writers instead of along a chain. */
export const pushedBytesMax: number = 16 * 1024;
/** Tiny updates that are pushed at once: per publisher, and in all. */
const pushesMax = { own: 8, all: 32 };
/** Bytes of change lists that are being received: per publisher, and in all. */
const listBytesMax = { own: limits.changeListBytesMax, all: 2 * limits.changeListBytesMax };
/** Validity of a ticket, milliseconds. Any host of the chain can replay it for that long. */
const validMs = 300_000;
/** Size limit of an encoded ticket, bytes. */
export const ticketBytesMax = 1024;

/**
 * A publisher's signed permission to pass on the content of an update: a fetch request for its change list, without a
 * source. Unlike the update's record, it does not let a host order the update or disturb the upload.
 */
interface Ticket extends EarlyFetchRequest {
  readonly wire: Uint8Array;
}

/** What relaying needs from its host. */
export interface RelayDeps extends AdmissionDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: { readonly publicKey: PublicKey };
  readonly role: { readonly state: MirrorState };
  readonly intake: Pick<BlobStore, "putLarge">;
  readonly lists: Pick<ChangeLists, "add">;
  readonly incoming: IncomingRelays;
  /** Whether this host mirrors all of a tree. */
  readonly mirrors: (tree: string) => boolean;
  readonly neighbours: {
    readonly ssrfGuard: SsrfGuard;
    urlsHolding(tree: string, path: string): readonly string[];
  };
  readonly bandwidth: Bandwidth;
  readonly isTrusted: (url: string) => boolean;
  readonly log: Log;
  readonly metrics: Pick<Metrics, "syncBytes">;
}

/** A request to relay. */
export interface RelayRequest {
  readonly stream: BlobStreamReader;
  /** Empty if the update is pushed to every writer, so that no host passes it on. */
  readonly via: readonly string[];
  /** Closes the connection. */
  readonly abort: () => void;
}

/**
 * Passes the content of an update along a chain of hosts while its publisher is still uploading it, as in the write
 * pipeline of HDFS: first the writers, then readers. This is only an optimisation.
 */
export class RelayService implements Service {
  readonly #deps: RelayDeps;
  readonly #receiving = new Quota<PublicKey>(streamsMax);
  readonly #forwarding = new Quota<PublicKey>(streamsMax);
  readonly #pushing = new Quota<PublicKey>(pushesMax);
  readonly #listBytes = new Quota<PublicKey>(listBytesMax);
  readonly #admissions = new FairLimiter(2);
  readonly #stop = new AbortController();

  constructor(deps: RelayDeps) {
    this.#deps = deps;
    setMaxListeners(0, this.#stop.signal);
  }

  stop(): void {
    this.#stop.abort();
    this.#deps.incoming.stop();
  }

  /**
   * Starts a chain for an upload to this writer, if the ticket is valid for that change list. The caller must add the
   * blobs, and end the arrivals.
   */
  startChain(wire: Uint8Array, changes: Digest, owner: string): Arrivals | undefined {
    const { network, nodeKey } = this.#deps;
    const ticket = this.#readTicket(wire);
    if (!ticket.ok || ticket.value.digest !== changes) return undefined;
    const self = network.writers.filter((writer) => writer.nodeKey === nodeKey.publicKey);
    const via = self.map(({ http }) => chainTag(http));
    const arrivals = this.#forward(ticket.value, { via, owner });
    arrivals?.add({ digest: changes, start: 0, size: ticket.value.size });
    return arrivals;
  }

  /**
   * Sends a tiny, stored update to all other writers, if the ticket is valid for its change list. It arrives while the
   * update is being ordered, which saves them the two round trips of fetching it.
   */
  push(wire: Uint8Array, changes: Digest, sizes: ReadonlyMap<Digest, number>): void {
    const { network, nodeKey, blobs, isTrusted, bandwidth, log } = this.#deps;
    const ticket = this.#readTicket(wire);
    if (!ticket.ok || ticket.value.digest !== changes) return;
    const { publisher } = ticket.value;
    this.#deps.incoming.close(changes);
    if (!this.#pushing.reserve(publisher, 1)) return;
    const arrivals = new Arrivals(blobs, "push");
    for (const [digest, size] of [[changes, ticket.value.size] as const, ...sizes])
      arrivals.add({ digest, start: 0, size });
    arrivals.end();
    const others = network.writers.filter((writer) => writer.nodeKey !== nodeKey.publicKey);
    const candidates = others.map(({ http }) => http).filter(isTrusted);
    const pushing = { ticket: wire, candidates, content: () => arrivals.read(), log };
    const { signal } = this.#stop;
    void withBandwidth(bandwidth, () => pushToAll({ ...pushing, signal })).finally(() =>
      this.#pushing.release(publisher, 1),
    );
  }

  /**
   * Stores a relayed stream, and passes it on. Error codes: those of a ticket and of an upload; NOT_MIRRORED, BUSY, and
   * TOO_LATE once this host fetches the update itself, or has got all of it in a push.
   */
  receive(request: RelayRequest): Promise<Result<object>> {
    return catchUploadErrors(async () => {
      const ticket = this.#readTicket(await request.stream.frame(ticketBytesMax));
      if (!ticket.ok) return ticket;
      const first = await request.stream.item();
      const { publisher } = ticket.value;
      const refusal = this.#refusal(ticket.value);
      if (refusal !== undefined) return refusal;
      if (!this.#receiving.reserve(publisher, 1))
        return fail("BUSY", "this host is receiving too many relayed updates");
      try {
        return first === undefined ? ok({}) : await this.#store(ticket.value, first, request);
      } finally {
        this.#receiving.release(publisher, 1);
      }
    });
  }

  #readTicket(wire: Uint8Array): Result<Ticket> {
    const { network, verifier, role } = this.#deps;
    const ticket = readFetchRequest(Uint8Array.from(wire), verifier);
    if (!ticket.ok) return ticket;
    const { group, from, atMs } = ticket.value;
    if (group !== network.group || from !== "")
      return fail("NOT_PERMITTED", "this is not a relay ticket for this network");
    if (Math.abs(Date.now() - atMs) > validMs)
      return fail("BAD_REQUEST", "the ticket is over five minutes old, or a clock is wrong");
    const host = { state: role.state, submitFault: undefined };
    return (
      publisherRefusal(host, ticket.value) ??
      budgetRefusal(role.state, { bytes: ticket.value.size }) ??
      ok({ ...ticket.value, wire })
    );
  }

  #refusal({ tree, digest }: Ticket): Result<never> | undefined {
    const { mirrors, incoming, bandwidth } = this.#deps;
    // Nothing would end the stream.
    if (this.#stop.signal.aborted) return fail("BUSY", "this host is leaving the epoch");
    // It would slow down every host behind it.
    if (isLimited(bandwidth)) return fail("BUSY", "this host limits its replication rate");
    if (!mirrors(tree)) return fail("NOT_MIRRORED", "this host does not mirror all of that tree");
    if (incoming.isClosed(digest))
      return fail("TOO_LATE", "this host has that update, or fetches it");
    return incoming.has(digest) ? fail("BUSY", "this host is receiving that update") : undefined;
  }

  async #store(
    ticket: Ticket,
    first: BlobItem,
    { stream, via, abort }: RelayRequest,
  ): Promise<Result<object>> {
    const { blobs, intake, incoming, metrics } = this.#deps;
    const owner = `relay${ticket.digest.slice(0, 32)}`;
    const relay = incoming.begin(ticket.digest, {
      owner,
      abort,
      listBytes: ticket.size,
      tree: ticket.tree,
    });
    const arrivals = via.length === 0 ? undefined : this.#forward(ticket, { via, owner });
    try {
      const sizes = await this.#storeChanges(ticket, { stream, first, relay });
      if (!sizes.ok) return sizes;
      arrivals?.add(first);
      relay.sizes = sizes.value;
      const onBytes = (bytes: number): void => {
        relay.onBytes(bytes);
        metrics.syncBytes.inc({ peer: "relay" }, bytes);
      };
      const sink = { blobs, intake, sizes: sizes.value, owner, arrivals, onBytes };
      await receiveContent(stream, await stream.item(), { ...sink, isResumable: false });
      // Every writer has the ticket of a push. A faulty one could open a relay with it, and make the fetch wait.
      const isPushed = via.length === 0 && ticket.size <= pushedBytesMax;
      if (isPushed && [...sizes.value.keys()].every((digest) => blobs.has(digest)))
        incoming.close(ticket.digest);
      return ok({});
    } finally {
      arrivals?.end();
      incoming.end(ticket.digest);
    }
  }

  async #storeChanges(
    { publisher, digest, size, tree }: Ticket,
    from: {
      readonly stream: BlobStreamReader;
      readonly first: BlobItem;
      readonly relay: { onBytes(bytes: number): void };
    },
  ): Promise<Result<ReadonlyMap<Digest, number>>> {
    const { stream, first, relay } = from;
    if (first.digest !== digest || first.size !== size || first.start > 0)
      return fail("NOT_NAMED", "the first item is not the change list that the ticket names");
    const amount = size * quotaWeightOf(this.#deps.budget());
    if (!this.#listBytes.reserve(publisher, amount))
      return fail("BUSY", "this host is receiving too many change lists");
    async function* content(): AsyncGenerator<Uint8Array> {
      for await (const piece of stream.copies(size)) {
        relay.onBytes(piece.length);
        yield piece;
      }
    }
    try {
      const bytes = await receiveChanges({ digest, bytes: size }, content());
      if (!bytes.ok) return bytes;
      return await this.#admissions.run(publisher, () =>
        admitChanges({ digest, tree }, bytes.value, this.#deps),
      );
    } finally {
      this.#listBytes.release(publisher, amount);
    }
  }

  #forward(
    { wire: ticket, publisher, tree }: Ticket,
    { via, owner }: { readonly via: readonly string[]; readonly owner: string },
  ): Arrivals | undefined {
    if (!this.#forwarding.reserve(publisher, 1)) return undefined;
    const { blobs, neighbours, log, bandwidth } = this.#deps;
    const arrivals = new Arrivals(blobs, owner);
    const forwarding: Forwarding = {
      ticket,
      via,
      candidates: this.#candidates(tree),
      content: () => arrivals.read(),
      ssrfGuard: neighbours.ssrfGuard,
      signal: this.#stop.signal,
      log,
    };
    void withBandwidth(bandwidth, () => forward(forwarding)).finally(() =>
      this.#forwarding.release(publisher, 1),
    );
    return arrivals;
  }

  /** The writers after this one in the committee, then those before it, then the neighbours that mirror the tree. */
  #candidates(tree: string): readonly string[] {
    const { network, nodeKey, neighbours, isTrusted } = this.#deps;
    const writers = network.writers.map(({ http }) => http);
    const self = network.writers.findIndex((writer) => writer.nodeKey === nodeKey.publicKey);
    const others = self < 0 ? [] : [...writers.slice(self + 1), ...writers.slice(0, self)];
    const readers = neighbours.urlsHolding(tree, "").filter((url) => !writers.includes(url));
    return [...others, ...readers].filter(isTrusted);
  }
}
