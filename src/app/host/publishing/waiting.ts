import { setTimeout as sleep } from "node:timers/promises";
import type { Author, Digest, PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  type Change,
  type ChangesRef,
  forbiddenPath,
  mayWrite,
  missingApprovals,
  type PendingUpdate,
  type UpdateRecord,
  updateOf,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { WitnessReport } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";

/** The first content of an update that a writer still fetches. */
interface Lacking {
  /** `undefined` if the writer lacks the list of changes itself. */
  readonly path: string | undefined;
  readonly digest: Digest;
}

/** An update that is accepted and neither published nor refused, and what it waits for. */
interface WaitingUpdate {
  readonly id: Digest;
  readonly tree: string;
  readonly publisher: PublicKey;
  /** Order time at which it was accepted, POSIX milliseconds. */
  readonly acceptedMs: number;
  /** Writers that said in the order that they hold all of it. */
  readonly heldBy: readonly string[];
  /** How many more publishers must sign it. */
  readonly missingApprovals: number;
  /** What this writer still fetches. */
  readonly lacks?: Lacking;
  /** False if this writer did not compare it with its store, because it is too large, or too many wait. */
  readonly isCompared: boolean;
  /** What this writer saw of it at its source. */
  readonly witness?: WitnessReport;
  /** Whether the writers still have to sign files of it, until when it waits for that, and why they cannot. */
  readonly unsigned?: { readonly untilMs?: number; readonly problem?: string };
  /** The embargo that released it. Such an update is never refused for a right that may return, and never expires. */
  readonly embargo?: Digest;
  /** The tree, or `TREE/path`, that the publisher of a released update may not write at present. */
  readonly forbidden?: string;
}

/**
 * All updates that wait. What the order says is of one batch, the same on every host: facts of different moments never
 * mix. `lacks` and `witness` are this host's own.
 */
interface WaitingReport {
  readonly commit: number;
  /** How many writers must hold an update. */
  readonly needed: number;
  readonly updates: readonly WaitingUpdate[];
}

/** Updates in one report, and bytes of the change lists of one publisher that it compares with the store. */
const [rowsMax, comparedBytesMax] = [1000, 2_000_000];
/** After a report, it rests for so many times as long as that took. */
const restFactor = 1;

interface WaitingParts {
  readonly network: Network;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "lists">;
  readonly role: Role;
  /** This host, if it is a writer. */
  readonly self: Author | undefined;
  readonly witnessOf: (id: Digest) => WitnessReport | undefined;
  readonly whyUnsigned: (id: Digest) => string | undefined;
}

/** Says why updates do not appear yet. */
export class WaitingDesk {
  readonly #of: WaitingParts;
  readonly #one = new Limiter(1);
  #next: Promise<WaitingReport> | undefined;
  #restedMs = 0;

  constructor(of: WaitingParts) {
    this.#of = of;
  }

  /**
   * Returns a report that begins after this call, so that whoever asks again learns of a later moment. One is made at a
   * time, however many ask.
   */
  report(): Promise<WaitingReport> {
    this.#next ??= this.#one.run(async () => {
      const restMs = Math.max(0, this.#restedMs - performance.now());
      await sleep(restMs, undefined, { ref: false });
      this.#next = undefined;
      const startMs = performance.now();
      try {
        return await this.#make();
      } finally {
        const endMs = performance.now();
        this.#restedMs = endMs + restFactor * (endMs - startMs);
      }
    });
    return this.#next;
  }

  async #make(): Promise<WaitingReport> {
    const { network, role } = this.#of;
    const { pending, commit } = role.state;
    const updates: WaitingUpdate[] = [];
    const left = new Map<PublicKey, number>();
    for (const one of pending.values()) {
      const record = updateOf(one.wire);
      if (record === undefined) continue;
      if (updates.length >= rowsMax) break;
      // Nobody can use up what others may need.
      const rest = (left.get(one.publisher) ?? comparedBytesMax) - record.changes.bytes;
      if (rest >= 0) left.set(one.publisher, rest);
      updates.push(await this.#rowOf(one, record, rest >= 0));
    }
    return { commit: commit.index, needed: network.quorum, updates };
  }

  async #rowOf(one: PendingUpdate, record: UpdateRecord, isSmall: boolean): Promise<WaitingUpdate> {
    const { tree, changes } = record;
    const { network, role, self, witnessOf } = this.#of;
    const { id, publisher, acceptedMs, heldBy } = one;
    const isHeld = self === undefined || heldBy.has(self);
    const lacks = isSmall && !isHeld ? await this.#lacking(changes) : undefined;
    const witness = witnessOf(id);
    return {
      ...{ id, tree, publisher, acceptedMs, isCompared: isSmall || isHeld },
      heldBy: [...heldBy].map((author) => network.writers[author]?.name ?? ""),
      missingApprovals: missingApprovals(role.state.policy, one, role.state.tsMs),
      ...(lacks === undefined ? {} : { lacks }),
      ...(witness === undefined ? {} : { witness }),
      ...this.#unsigned(one),
      ...(await this.#released(id, record, isSmall)),
    };
  }

  async #released(
    id: Digest,
    record: UpdateRecord,
    isSmall: boolean,
  ): Promise<Pick<WaitingUpdate, "embargo" | "forbidden">> {
    const { embargoes, policy, tsMs } = this.#of.role.state;
    const [embargo] = [...embargoes].find(([, { awaited }]) => awaited === id) ?? [];
    if (embargo === undefined) return {};
    if (!mayWrite(policy, record, tsMs)) return { embargo, forbidden: record.tree };
    const changes = isSmall ? await this.#changes(record.changes) : undefined;
    const paths = changes?.map(({ path }) => path) ?? [];
    const path = forbiddenPath(policy, record, { tsMs, paths });
    return path === undefined ? { embargo } : { embargo, forbidden: `${record.tree}/${path}` };
  }

  #unsigned({ id, signatureWait }: PendingUpdate): Pick<WaitingUpdate, "unsigned"> {
    if (signatureWait === undefined || signatureWait.kind === "ended") return {};
    const problem = this.#of.whyUnsigned(id);
    const until = signatureWait.kind === "deadline" ? { untilMs: signatureWait.untilMs } : {};
    return { unsigned: { ...until, ...(problem === undefined ? {} : { problem }) } };
  }

  /** Reads a change list; `undefined` if this host lacks it. */
  async #changes({ digest }: ChangesRef): Promise<readonly Change[] | undefined> {
    const { blobs, fetcher } = this.#of;
    if (!blobs.has(digest)) return undefined;
    const list = await fetcher.lists.read(digest).catch(() => undefined);
    const read = list && (await runInSlices(list.read()));
    return read?.ok === true ? read.value.changes : undefined;
  }

  async #lacking(list: ChangesRef): Promise<Lacking | undefined> {
    const { blobs } = this.#of;
    const changes = await this.#changes(list);
    if (changes === undefined) return { path: undefined, digest: list.digest };
    for (const { path, leaf } of changes)
      if (leaf?.kind === "file" && !blobs.has(leaf.digest)) return { path, digest: leaf.digest };
    return undefined;
  }
}
