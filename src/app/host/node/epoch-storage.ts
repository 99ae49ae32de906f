import type { Digest } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { MirrorState, MirrorView } from "../../../core/mirror/index.ts";
import { Notifier } from "../../shared/async/index.ts";
import { ContentFetcher, LargeIntake, RetryingTasks } from "../content/index.ts";
import type { PlainCopies } from "../copies/index.ts";
import { EmbargoDecryptor } from "../embargo/index.ts";
import { FileIndex } from "../file-index/index.ts";
import { ContentManager } from "../retention/index.ts";
import { Archive, type HostStore, storeSplit } from "../store/index.ts";
import {
  FollowService,
  Heads,
  HopGate,
  MessageFeed,
  SourceKeys,
  type Tickets,
} from "../sync/index.ts";
import { ErasureGate, takedownVerdict, WithheldContent } from "../takedown/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import type { HostContext } from "./host-context.ts";
import { openCopies } from "./open-copies.ts";
import { outageRule } from "./outage.ts";
import { syncPorts } from "./roles/system-clock.ts";
import { SkipKeeper } from "./skip-keeper.ts";
import { terminateHost } from "./terminate.ts";

/** What a host stores, fetches and serves in one epoch, whatever its role is. */
export interface EpochStorage {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  /** URLs of the hosts that this one follows. */
  readonly sources: readonly string[];
  readonly store: HostStore;
  readonly archive: Archive;
  /** Wakes all waiters when anything changes. It closes when the host leaves the epoch. */
  readonly notifier: Notifier;
  readonly fetcher: ContentFetcher;
  readonly intake: LargeIntake;
  readonly copies: PlainCopies;
  readonly tasks: RetryingTasks;
  readonly content: ContentManager;
  readonly takedowns: WithheldContent;
  readonly erasureGate: ErasureGate;
  readonly decryptor: EmbargoDecryptor;
  readonly files: FileIndex;
  /** The newest certified checkpoints, and which of them is served. */
  readonly heads: Heads;
  readonly feed: MessageFeed;
  readonly follow: FollowService;
  readonly skips: SkipKeeper;
  readonly hops: HopGate;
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
  readonly terminate: (error: unknown) => Promise<void>;
}

/** What the storage needs from the role, once the host runs. */
interface RoleView {
  readonly state: MirrorState;
  /** The source that last sent new commits to a reader. */
  readonly upstream?: string | undefined;
  /** All content of a published change list is stored. */
  onComplete(changes: Digest): void;
}

export function openEpochStorage(
  host: HostContext & {
    readonly advanceEpoch: () => void;
    readonly catchUp: { readonly isStranded: boolean };
  },
  options: {
    readonly network: Network;
    /** The same group in the newest epoch that this host knows. */
    readonly newest: Network;
    readonly store: HostStore;
    /** Number of messages ordered so far. */
    readonly messages: number;
    readonly budget: Pick<MirrorState, "commitChanges" | "largestBudget">;
    readonly sources: readonly string[];
    /** Whether this host also fetches content from other hosts that are fetching the same (a swarm). */
    readonly usesSwarm: boolean;
    /** Whether it may ask hosts other than `sources` for the content that they voted for. */
    readonly usesFormerWriters: boolean;
    readonly currentRole: () => RoleView;
    readonly fatal: (error: unknown) => void;
  },
): EpochStorage {
  const { config, log, metrics, tickets, neighbours, verifier, bandwidth, takedownChoices } = host;
  const { network, store, currentRole, fatal } = options;
  const { batches, state } = store;
  const swarmNeighbours = options.usesSwarm ? neighbours : undefined;
  const archive = new Archive(state, network);
  const isConfigured = (url: string): boolean =>
    config.sync.from.some((source) => url.startsWith(`${source.replace(/\/+$/, "")}/`));
  const keys = new SourceKeys(network, (url) => isConfigured(url) || neighbours.ssrfGuard(url));
  const isTrusted = (source: string): boolean => {
    const key = keys.keyOf(source);
    return key === undefined || !archive.isAvoided(key);
  };
  const former = (): readonly string[] =>
    options.usesFormerWriters
      ? formerWriters(options.newest, archive.height(content.height + 1)?.leaf)
      : [];
  // A pardon may come after an update whose content only the pardoned source has. Content is verified anyway.
  const mayAsk = (source: string): boolean => isTrusted(source) || host.catchUp.isStranded;
  const writers = (): readonly string[] =>
    [...new Set([...options.sources, ...former()])].filter(mayAsk);
  const others = options.newest.writers.filter(({ nodeKey }) => nodeKey !== host.nodeKey.publicKey);
  const isOutage = outageRule({
    writers: others.map(({ http }) => http),
    tolerated: options.newest.faults.f + options.newest.faults.c,
    sources: writers,
    isWriter: config.role === "writer",
    log,
  });
  const intake = new LargeIntake(store.blobs, () => neighbours.followerSlots.taken > 0);
  const onBytes = (peer: string, bytes: number): void =>
    metrics.syncBytes.inc({ peer: metrics.sources.labelFor(peer) }, bytes);
  const servedHeight = (): number => heads.servedHeight;
  const copies = openCopies(host, {
    archive,
    blobs: store.blobs,
    hosts: writers,
    servedHeight,
    onBytes,
  });
  const fetcher = new ContentFetcher({
    blobs: store.blobs,
    budget: options.budget,
    intake,
    isOutage,
    sources: writers,
    log,
    bandwidth,
    onBytes,
    copies,
    swarm: swarmNeighbours && {
      writers,
      ssrfGuard: swarmNeighbours.ssrfGuard,
      neighbours: () => [...upstreamList(currentRole()), ...swarmNeighbours.urls].filter(isTrusted),
    },
  });
  const notifier = new Notifier();
  const tasks = new RetryingTasks({ notifier, log, fatal, space: store.blobs.space });
  const takedowns = new WithheldContent(archive, takedownChoices, () => currentRole().state.height);
  const decryptor = new EmbargoDecryptor({
    blobs: store.blobs,
    state,
    archive,
    tasks,
    log,
    takedowns,
    verifier,
    lists: fetcher.lists,
    isOpen: (sealed) =>
      [...currentRole().state.embargoes.values()].some(
        ({ tree, phase }) => tree === sealed && phase === "open",
      ),
    notifier,
  });
  const content: ContentManager = new ContentManager({
    takedowns,
    decryptedContent: (update) => decryptor.whenDecrypted(update),
    settings: config,
    sources: writers,
    // A new one has accepted nothing, and waits for the content of the writers before it.
    isSoleWriter:
      others.length === 0 &&
      (options.newest.parent?.network ?? options.newest).writers.some(
        ({ nodeKey }) => nodeKey === host.nodeKey.publicKey,
      ),
    store,
    archive,
    fetcher,
    tasks,
    log,
    metrics,
    newest: () => currentRole().state.height,
    onComplete: (height, changes) => {
      heads.onComplete(height);
      metrics.height.set(heads.servedHeight);
      void tasks.run("index the files", () => files.advance());
      if (changes !== undefined) currentRole().onComplete(changes);
      notifier.notify();
    },
  });
  const heads = new Heads(network, archive.checkpoints(), content.height);
  const erasureGate = new ErasureGate(heads);
  store.blobs.erasure.refuse(
    (digest) => takedowns.isWithheldEverywhere(digest) && !fetcher.isRequiredList(digest),
    (digest) => takedownVerdict(digest, state, erasureGate),
  );
  const files = new FileIndex({
    state,
    archive,
    lists: fetcher.lists,
    isStopped: () => notifier.isClosed,
    complete: () => content.height,
  });
  const feed = new MessageFeed({ store, archive, notifier, next: options.messages });
  const follow = new FollowService({ network, batches, heads, notifier });
  const terminate: EpochStorage["terminate"] = (error) => terminateHost(error, options);
  const trust = { network: options.newest, verifier };
  const skips = new SkipKeeper({
    known: store.skips,
    archive,
    sources: options.sources,
    trust,
    onError: terminate,
  });
  return {
    network,
    newest: options.newest,
    sources: options.sources,
    store,
    archive,
    notifier,
    fetcher,
    copies,
    intake,
    tasks,
    content,
    takedowns,
    erasureGate,
    decryptor,
    files,
    heads,
    feed,
    follow,
    skips,
    hops: new HopGate({
      ports: syncPorts,
      newest: options.newest,
      verifier,
      heads,
      store,
      log,
      advanceEpoch: host.advanceEpoch,
    }),
    tickets,
    log,
    metrics,
    isTrusted,
    terminate,
  };
}

/** Earlier epochs whose writers a host asks for content. */
const formerEpochsMax = 4;

/**
 * URLs of the writers that may have left the committee since the height with this leaf of the log. Their votes are the
 * only guarantee that its content exists.
 */
function formerWriters(network: Network, leaf: number | undefined): readonly string[] {
  const urls: string[] = [];
  let { parent } = network;
  for (let i = 0; i < formerEpochsMax && parent && (leaf ?? Infinity) < parent.at.size; i++) {
    for (const { http, nodeKey } of parent.network.writers)
      if (!network.writers.some((writer) => writer.nodeKey === nodeKey)) urls.push(http);
    ({ parent } = parent.network);
  }
  return urls;
}

const upstreamList = ({ upstream }: RoleView): readonly string[] =>
  upstream === undefined ? [] : [upstream];

/** What a state machine reads during execution: the state store, and cached change lists. */
export function executionView({
  store,
  fetcher,
}: Pick<EpochStorage, "store" | "fetcher">): MirrorView {
  return {
    get: (key) => store.state.get(key),
    changes: (digest) => fetcher.lists.get(digest),
    knownSkips: (commit) => store.skips.at(commit),
  };
}

/** Stores the founding document of a group, and wakes the waiters. */
export function rememberSplit(
  { store, notifier }: Pick<EpochStorage, "store" | "notifier">,
  wire: Uint8Array,
): void {
  if (storeSplit(store.state, wire)) notifier.notify();
}

/** Cancels all waits and fetches of an epoch. Clients that wait for the position of their messages keep waiting. */
export function leaveEpoch({
  hops,
  fetcher,
  notifier,
}: Pick<EpochStorage, "hops" | "fetcher" | "notifier">): void {
  hops.stop();
  fetcher.stop();
  notifier.close();
}
