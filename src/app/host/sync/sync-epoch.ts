import type { Fault, PublicKey } from "../../../core/base/index.ts";
import type { Broadcast } from "../../../core/broadcast/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { SplitGroup } from "../../../core/split/index.ts";
import type { SyncSources, SyncView } from "../../../core/sync/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import type { HostStore } from "../store/index.ts";
import type { CommitGate } from "./commit-gate.ts";
import type { HopGate } from "./hop-gate.ts";

/** Earlier epochs whose writers a host still asks. */
const formerEpochsMax = 4;

/** What a source's response says about that source. */
export type Contact =
  | { readonly kind: "verified" }
  | { readonly kind: "nothing-new" }
  | { readonly kind: "invalid"; readonly fault: Fault }
  | { readonly kind: "failed"; readonly error: unknown };

/** What catching up needs from the host's role in one epoch. */
export interface SyncRole {
  readonly commits: CommitGate;
  /** Whether the host follows nobody until its operator acts. */
  readonly isHalted?: boolean;
  /** Whether the host has signed a split. */
  readonly hasLeft?: boolean;
  /** The long polls of a host that follows. */
  readonly polling?: {
    readonly broadcast: Broadcast;
    /** Name under which sources reserve a follower slot for this host; `undefined` if it needs none. */
    readonly followerName: string | undefined;
    /** Whether enough sources have responded since the start. Until then, they should respond at once. */
    readonly isReady: boolean;
    /** The followed hosts have withheld commits. */
    onWithheld(): void;
  };
  onContact?(source: string, contact: Contact): void;
  /** Takes the verified founding documents of groups that split from this host's. */
  onSplits?(groups: readonly SplitGroup[]): void;
  /** This release cannot read the snapshot of a later epoch. */
  requireUpgrade?(fault: Fault): void;
}

/** Whom a host may ask, besides the writers that it has verified. */
export interface SourceSettings {
  readonly nodeKey: PublicKey;
  /** Whether the host is configured as a writer, whatever its role in this epoch. */
  readonly isWriter: boolean;
  /** `[sync] from`. A reader with this setting asks nobody else. */
  readonly configured: readonly string[];
  /** The writers of the newest epoch that this host has entered, perhaps with another disk. */
  readonly lastKnown: readonly string[];
  readonly neighbours: () => readonly string[];
  /** Applies to neighbours and former writers, because untrusted parties control their addresses. */
  readonly ssrfGuard: SsrfGuard | undefined;
  readonly isTrusted: (source: string) => boolean;
}

/** An open epoch of a host, as catching up sees it. */
export interface SyncEpoch {
  readonly network: Network;
  /** The newest epoch that the host knew when it opened this one. */
  readonly newest: Network;
  readonly store: HostStore;
  readonly hops: HopGate;
  readonly role: SyncRole;
  readonly sources: SourceSettings;
  readonly replayMax: number;
  /** Whether to fetch the batches before the snapshot now, if any are missing. */
  readonly wantsHistory: () => boolean;
  /** Makes the host open its store again. */
  readonly advanceEpoch: () => void;
}

/** Returns the sources of a host that knows the epoch `newest`. */
export function sourcesOf(newest: Network, settings: SourceSettings): SyncSources {
  const { nodeKey, isWriter, configured, lastKnown, isTrusted } = settings;
  const isRestricted = !isWriter && configured.length > 0;
  const urlsOf = ({ writers }: Network): readonly string[] =>
    isRestricted ? [] : writers.filter((one) => one.nodeKey !== nodeKey).map(({ http }) => http);
  const earlier = lineageOf(newest).slice(-1 - formerEpochsMax, -1);
  return {
    committee: urlsOf(newest),
    faults: newest.faults,
    configured,
    former: [...new Set([...lastKnown, ...earlier.flatMap(urlsOf)])],
    get neighbours(): readonly string[] {
      return isRestricted ? [] : settings.neighbours();
    },
    isTrusted,
  };
}

/** Returns what the loop needs to know about a host now. `wallMs` is the time by the wall clock. */
export function viewOf(
  { network, newest, store, role, sources: { isWriter }, replayMax, wantsHistory }: SyncEpoch,
  { sources, wallMs }: { readonly sources: SyncSources; readonly wallMs: number },
): SyncView {
  const { progress, executed, leaseS, isBehind } = role.commits;
  return {
    sources,
    broadcast: role.polling?.broadcast,
    position: {
      isWriter,
      isHalted: role.isHalted === true,
      progress,
      executed,
      leaseS,
      leaseAgeMs: wallMs - 1000 * leaseS,
      isBehind,
      laterEpochAfter: newest === network ? undefined : newest.parent?.at.commit.index,
      replayMax,
      awaitsSplit: role.hasLeft === true,
      wantsHistory: store.past.until !== undefined && wantsHistory(),
    },
  };
}
