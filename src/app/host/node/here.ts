import type { Digest } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { MirrorState, MirrorView } from "../../../core/mirror/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { Signal } from "../../shared/async/index.ts";
import { ContentFetcher, Errands, LargeIntake } from "../content/index.ts";
import { Unsealer } from "../embargo/index.ts";
import { FileIndex } from "../file-index/index.ts";
import { Content } from "../retention/index.ts";
import { Archive, type HostStore, keepSplit } from "../store/index.ts";
import { Follow, Heads, MessageFeed, SourceKeys, type Tickets } from "../sync/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import type { Base } from "./base.ts";
import { SkipKeeper } from "./skip-keeper.ts";

/** What a host stores, fetches and serves in one epoch, whatever its role is. */
export interface Here {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  /** URLs of the hosts that this one follows. */
  readonly sources: readonly string[];
  readonly store: HostStore;
  readonly archive: Archive;
  /** Wakes all waiters when anything changes. It closes when the host leaves the epoch. */
  readonly news: Signal;
  readonly fetcher: ContentFetcher;
  readonly intake: LargeIntake;
  readonly errands: Errands;
  readonly content: Content;
  readonly unsealer: Unsealer;
  readonly files: FileIndex;
  /** The newest certified checkpoints, and which of them is served. */
  readonly heads: Heads;
  readonly feed: MessageFeed;
  readonly follow: Follow;
  readonly skips: SkipKeeper;
  /** Clients that wait for the position of their messages in the order. They keep waiting when the epoch changes. */
  readonly tickets: Tickets;
  readonly log: Log;
  readonly metrics: Metrics;
  /** Whether the host behind a source is not convicted. */
  readonly isTrusted: (source: string) => boolean;
  /**
   * Terminates the host. After a storage error, a marker on the disk keeps it from signing until other writers have
   * told it what it had signed.
   */
  readonly end: (error: unknown) => Promise<void>;
}

/** What the storage needs from the role, once the host runs. */
interface RoleView {
  readonly state: MirrorState;
  /** The source that last sent new commits to a reader. */
  readonly upstream?: string | undefined;
  /** All content of a published change list is stored. */
  onComplete(changes: Digest): void;
}

export function openHere(
  { config, log, metrics, tickets, neighbours, verifier }: Base,
  options: {
    readonly network: Network;
    /** The same group in the newest epoch that this host knows. */
    readonly newest: Network;
    readonly store: HostStore;
    /** Number of messages ordered so far. */
    readonly messages: number;
    readonly sources: readonly string[];
    /** Whether this host also fetches content from other hosts that are fetching the same (a swarm). */
    readonly isTogether: boolean;
    readonly present: () => RoleView;
    readonly fatal: (error: unknown) => void;
  },
): Here {
  const { network, store, present, fatal } = options;
  const { batches, state } = store;
  const swarmNeighbours = options.isTogether ? neighbours : undefined;
  const archive = new Archive(state, network);
  const keys = new SourceKeys(network, swarmNeighbours?.reach);
  const isTrusted = (source: string): boolean => {
    const key = keys.keyOf(source);
    return key === undefined || !archive.isConvicted(key);
  };
  const anchors = (): readonly string[] => options.sources.filter(isTrusted);
  const intake = new LargeIntake(store.blobs, () => neighbours.places.taken > 0);
  const fetcher = new ContentFetcher({
    blobs: store.blobs,
    intake,
    sources: anchors,
    log,
    onBytes: (peer, bytes) => metrics.syncBytes.inc({ peer: metrics.sources.of(peer) }, bytes),
    together: swarmNeighbours && {
      anchors,
      reach: swarmNeighbours.reach,
      near: () => [...upstreamList(present()), ...swarmNeighbours.urls].filter(isTrusted),
    },
  });
  const news = new Signal();
  const errands = new Errands({ news, log, fatal });
  const unsealer = new Unsealer({ blobs: store.blobs, state, archive, errands, log });
  const content = new Content({
    decryptedContent: (update) => unsealer.contentOf(update),
    settings: config,
    store,
    archive,
    fetcher,
    errands,
    log,
    metrics,
    newest: () => present().state.height,
    onComplete: (height, changes) => {
      heads.complete(height);
      metrics.height.set(heads.servedHeight);
      void errands.run("index the files", () => files.advance());
      if (changes !== undefined) present().onComplete(changes);
      news.notify();
    },
  });
  const heads = new Heads(network, archive.checkpoints(), content.height);
  const files = new FileIndex({
    state,
    archive,
    lists: fetcher.lists,
    isStopped: () => news.isClosed,
    complete: () => content.height,
  });
  const feed = new MessageFeed({ store, archive, news, next: options.messages });
  const follow = new Follow({ network, batches, heads, news });
  const end: Here["end"] = (error) => terminateHost(error, options);
  const trust = { network: options.newest, verifier };
  const skips = new SkipKeeper({
    known: store.skips,
    archive,
    sources: options.sources,
    trust,
    onError: end,
  });
  return {
    network,
    newest: options.newest,
    sources: options.sources,
    store,
    archive,
    news,
    fetcher,
    intake,
    errands,
    content,
    unsealer,
    files,
    heads,
    feed,
    follow,
    skips,
    tickets,
    log,
    metrics,
    isTrusted,
    end,
  };
}

async function terminateHost(
  error: unknown,
  { store, fatal }: { readonly store: HostStore; readonly fatal: (error: unknown) => void },
): Promise<void> {
  // A damaged state implies nothing about the write-ahead log and the guard, which decide whether this host may sign.
  if (error instanceof StorageError && error.code !== "STORAGE_STATE_CORRUPT")
    await store.markFailed(error.message);
  fatal(error);
}

const upstreamList = ({ upstream }: RoleView): readonly string[] =>
  upstream === undefined ? [] : [upstream];

/** What a state machine reads during execution: the state store, and cached change lists. */
export function viewOf({ store, fetcher }: Pick<Here, "store" | "fetcher">): MirrorView {
  return {
    get: (key) => store.state.get(key),
    changes: (digest) => fetcher.lists.get(digest),
    knownSkips: (commit) => store.skips.at(commit),
  };
}

/** Stores the founding document of a group, and wakes the waiters. */
export function rememberSplit(
  { store, news }: Pick<Here, "store" | "news">,
  wire: Uint8Array,
): void {
  if (keepSplit(store.state, wire)) news.notify();
}

/** Cancels all waits and fetches of an epoch. Clients that wait for the position of their messages keep waiting. */
export function leave({ fetcher, news }: Pick<Here, "fetcher" | "news">): void {
  fetcher.stop();
  news.close();
}
