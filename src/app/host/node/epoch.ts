import {
  type Author,
  type Digest,
  type PublicKey,
  unsupportedProtocol,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { HostRecovery } from "../../../core/replica/index.ts";
import { Supervisor } from "../../shared/async/index.ts";
import {
  AuditReports,
  EvidenceDesk,
  ExposureScan,
  MirrorList,
  PossessionDesk,
} from "../accountability/index.ts";
import {
  ChangeDesk,
  ClockWatch,
  eraseUnneededKeys,
  hasEntered,
  hasMovedOn,
  ProtocolAnnouncer,
  RefoundingDesk,
  SnapshotDesk,
  SplitDesk,
  TimeDesk,
  writersMet,
} from "../committee/index.ts";
import { ShareDesk, ShareKeeper } from "../embargo/index.ts";
import { ApprovalDesk, type Desk, FetchDesk, WaitingDesk, Ways } from "../publishing/index.ts";
import { certificateCopier, GarbageCollector, Scrubber, Upkeep } from "../retention/index.ts";
import { JointKeyDesk, JointSigner } from "../signing/index.ts";
import { contestIn, isAt, isPassed, stageIn } from "../store/index.ts";
import { type Base, type Opened, openStage, type Stores } from "./base.ts";
import { type Here, leave, openHere } from "./here.ts";
import type { Served } from "./http.ts";
import type { Outside } from "./outside.ts";
import { type Basis, type Play, playReader, playWriter } from "./roles.ts";
import { servedBy } from "./served.ts";
import { discardDivergedState } from "./upgrade-repair.ts";

/** A host in one epoch: its role, and the duties that answer others and its operator. */
export type Epoch = Basis &
  Play & {
    readonly served: Served;
    readonly collector: GarbageCollector;
    /** Everything that runs in this epoch. Once it has stopped, all that was acknowledged is durable. */
    readonly running: Supervisor;
  };

/** What an epoch gets from the host that enters it. */
interface Entering extends Pick<Basis, "fatal" | "moveOn">, Stores {
  readonly desk: Desk;
}

/** The stage in which a host continues, and what it recovered for it. */
interface Recovered extends Pick<Opened, "store" | "stage"> {
  readonly recovery: HostRecovery;
  /** This host's index among the writers, if it takes part. */
  readonly self: Author | undefined;
  readonly contested: readonly PublicKey[] | undefined;
}

/** Opens and recovers the store. `mayRepair`: the host is starting, and has not discarded a diverged state yet. */
async function recoverStage(base: Base, stores: Stores, mayRepair: boolean): Promise<Recovered> {
  const { store, isGuardWhole, stage } = await openStage(base, stores);
  const { network } = stage;
  const contested = contestIn(store.state)?.signers;
  const { keysDirectory, genesisFile } = base.home;
  // While two networks claim one name, this host signs for neither.
  const maySign = contested === undefined && !(await hasMovedOn(keysDirectory, stage));
  const self = maySign ? stage.self : undefined;
  const here = stageIn(store.state);
  const isNewHere = here === undefined || !isAt(here, network);
  const hasSignedElsewhere =
    self !== undefined &&
    network.epoch > 0 &&
    isNewHere &&
    (await hasEntered(keysDirectory, network));
  const isAway = self !== stage.self;
  const about = { isGuardWhole, self, genesisFile, hasSignedElsewhere, isAway };
  const recovery = await store.recover(network, about);
  const closing = (): void => stores.onStore(undefined);
  if (mayRepair && (await discardDivergedState(base, { store, network }, closing)))
    return recoverStage(base, stores, false);
  // An epoch that was lost before it certified anything has nothing to follow.
  if (isPassed(store.state, stage)) return recoverStage(base, { ...stores, before: store }, false);
  // The store has entered the epoch as a writer all the same, so that a later release can sign in it at once.
  const isSupported = unsupportedProtocol(recovery.state) === undefined;
  return { store, stage, recovery, contested, self: isSupported ? self : undefined };
}

/** Opens the epoch that the host's data have reached. Throws STORAGE_*, KEY_*, NOT_IN_GENESIS, ROLE_MISMATCH. */
export async function openEpoch(base: Base, around: Outside, of: Entering): Promise<Epoch> {
  const { config, home, nodeKey, neighbours, registers } = base;
  const { store, stage, recovery, self, contested } = await recoverStage(
    base,
    of,
    of.before === undefined,
  );
  const { network, newest, until } = stage;
  const { keysDirectory, dataDirectory, genesisFile } = home;
  const sources = await sourcesOf(base, newest);
  const { fatal, moveOn } = of;
  const stored: Here = openHere(base, {
    ...{ network, newest, store, sources, fatal },
    messages: recovery.state.messages,
    // Readers fetch content from one another. Writers need it first, before they can say `held`.
    isTogether: self === undefined && config.sync.from.length === 0,
    present: () => play.role,
  });
  // While this host was down, the network may have skipped something that no longer throws in this release.
  if (of.before === undefined) await stored.skips.learn();
  const basis: Basis = {
    ...{ ...base, ...stored, newest, sources, fatal, moveOn },
    ...{ keysDirectory, dataDirectory, genesisFile },
  };
  // This host has left the committee, or is not in it yet. Its earlier signing keys would only serve an attacker.
  if (stage.self === undefined && config.role === "writer" && network === newest)
    await eraseUnneededKeys({ network, nodeKey, keysDirectory, store, role: recovery });
  const play: Play =
    self === undefined
      ? playReader(basis, { recovery, until, contested, broadcast: around.broadcast })
      : await playWriter(basis, { self, recovery, openLinks: around.openLinks });
  const { role, reader } = play;
  const { content, heads, follow } = basis;
  neighbours.serve({
    network: newest,
    progress: () => reader?.progress ?? follow.progress,
    holds: () => ({
      height: heads.servedHeight,
      from: content.retainer.firstKept,
      trees: content.retainer.holdings.served.patterns,
    }),
    heard: play.heard,
  });
  await registers.enter({ ...basis, role }, { self, isWhole: recovery.maySign });
  return withDuties({ ...basis, ...play }, of.desk);
}

/** Adds the duties that writers and readers have. */
function withDuties(of: Basis & Play, desk: Desk): Epoch {
  const { store, content, writer, verifier, role, config } = of;
  const audits = new AuditReports(of);
  const upkeep = new Upkeep({ ...of, reports: () => audits.all() });
  const [mirrors, snapshots, refounding] = [
    new MirrorList(of),
    new SnapshotDesk(of),
    new RefoundingDesk(of),
  ];
  // Readers sign nothing that the order's time depends on.
  const clocks = writer && new ClockWatch(of);
  const signer = new JointSigner(of);
  const exposure = new ExposureScan(of);
  const served = servedBy(of, {
    clocks,
    ...{ audits, mirrors, snapshots, refounding },
    desk: writer && desk,
    evidence: new EvidenceDesk(of),
    possession: new PossessionDesk({ ...of, onMissing: () => upkeep.miss() }),
    changes: new ChangeDesk(of),
    protocols: new ProtocolAnnouncer(of),
    splits: new SplitDesk(of),
    time: new TimeDesk(of),
    shares: new ShareDesk(of, exposure),
    jointKeys: new JointKeyDesk(of, exposure),
    fetches: new FetchDesk(of),
    approvals: new ApprovalDesk(role, verifier),
    ways: new Ways(of),
    waiting: new WaitingDesk({
      ...{ network: of.network, role, blobs: store.blobs, fetcher: of.fetcher },
      self: of.network.writers.find(({ nodeKey }) => nodeKey === of.nodeKey.publicKey)?.index,
      witnessOf: (id) => writer?.witnessOf(id),
      whyUnsigned: (id) => signer.problemOf(id),
    }),
  });
  const reserves = (digest: Digest): boolean => signer.reserves(digest) || desk.reserves(digest);
  const collector = new GarbageCollector(of, writer && { reserves });
  const scrubber = new Scrubber(
    {
      ...{ blobs: store.blobs, state: store.state, fail: of.end },
      wantBlob: (blob) => content.wantBlob(blob),
    },
    config.durability.scrub_days,
  );
  const running = new Supervisor();
  running.add(
    { start: (signal) => signal.addEventListener("abort", () => leave(of), { once: true }) },
    certificateCopier(of),
    of.skips,
    ...of.services,
    { start: () => content.advance() },
    ...[mirrors, snapshots, refounding, collector, upkeep, scrubber],
    // A later protocol version may have other rules for shares.
    ...(unsupportedProtocol(role.state) === undefined ? [new ShareKeeper(of), signer] : []),
    exposure,
    ...(clocks === undefined ? [] : [clocks]),
  );
  return { ...of, served, collector, running };
}

/**
 * The hosts that this one follows. A reader asks those that its operator chose, if any. A writer may have joined through
 * one that is gone, or may have lost its data: it also asks the present writers, and those that it knew last.
 */
async function sourcesOf(
  { config, nodeKey, home }: Base,
  network: Network,
): Promise<readonly string[]> {
  const chosen = config.sync.from.map((url) => url.replace(/\/+$/, ""));
  const isWriter = config.role === "writer";
  if (!isWriter && chosen.length > 0) return chosen;
  const present = network.writers.filter((writer) => writer.nodeKey !== nodeKey.publicKey);
  const met = isWriter ? await writersMet(home.keysDirectory, network) : [];
  return [...new Set([...chosen, ...present.map(({ http }) => http), ...met])];
}
