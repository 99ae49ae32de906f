import { setTimeout as sleep } from "node:timers/promises";
import type { Author, Digest, PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  type ChangeList,
  type ChangesRef,
  forbiddenPath,
  mayWrite,
  missingApprovals,
  type PendingUpdate,
  type UpdateRecord,
  updateOf,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type {
  UnsignedReport,
  WaitingReport,
  WaitingUpdate,
  WitnessReport,
} from "../../shared/api/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ContentFetcher, TakedownFilter } from "../content/index.ts";
import type { Role } from "../loop/index.ts";
import { withheldPath } from "./find-file.ts";

/** Updates in one report, and bytes of the change lists of one publisher that it compares with the store. */
const rowsMax = 1000;
const comparedBytesMax = 2_000_000;
/** After a report, the service pauses for this multiple of the time that the report took. */
const pauseFactor = 1;

interface WaitingDeps {
  readonly network: Network;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "lists">;
  readonly takedowns: TakedownFilter;
  readonly role: Role;
  /** This host, if it is a writer. */
  readonly self: Author | undefined;
  readonly witnessReport: (id: Digest) => WitnessReport | undefined;
  readonly whyUnsigned: (id: Digest) => string | undefined;
  readonly unsignedFiles: () => readonly UnsignedReport[];
}

/** Reports why pending updates are not published yet. */
export class WaitingService {
  readonly #deps: WaitingDeps;
  readonly #limiter = new Limiter(1);
  #next: Promise<WaitingReport> | undefined;
  #pausedUntilMs = 0;

  constructor(deps: WaitingDeps) {
    this.#deps = deps;
  }

  /**
   * Returns a report that starts after this call, so that a repeated request sees a later moment. One report is created
   * at a time, however many clients request one.
   */
  report(): Promise<WaitingReport> {
    this.#next ??= this.#limiter.run(async () => {
      const pauseMs = Math.max(0, this.#pausedUntilMs - performance.now());
      await sleep(pauseMs, undefined, { ref: false });
      this.#next = undefined;
      const startMs = performance.now();
      try {
        return await this.#createReport();
      } finally {
        const endMs = performance.now();
        this.#pausedUntilMs = endMs + pauseFactor * (endMs - startMs);
      }
    });
    return this.#next;
  }

  async #createReport(): Promise<WaitingReport> {
    const { network, role } = this.#deps;
    const { pending, commit } = role.state;
    const updates: WaitingUpdate[] = [];
    const budgets = new Map<PublicKey, number>();
    for (const update of pending.values()) {
      const record = updateOf(update.wire);
      if (record === undefined) continue;
      if (updates.length >= rowsMax) break;
      // Each publisher has its own budget, so none can use up what others need.
      const remaining = (budgets.get(update.publisher) ?? comparedBytesMax) - record.changes.bytes;
      if (remaining >= 0) budgets.set(update.publisher, remaining);
      updates.push(await this.#describe(update, record, remaining >= 0));
    }
    return {
      commit: commit.index,
      needed: network.quorum,
      updates,
      unsignedFiles: this.#deps.unsignedFiles().slice(0, rowsMax),
    };
  }

  async #describe(
    update: PendingUpdate,
    record: UpdateRecord,
    isSmall: boolean,
  ): Promise<WaitingUpdate> {
    const { tree, changes } = record;
    const { network, role, self, witnessReport } = this.#deps;
    const { id, publisher, acceptedMs, heldBy } = update;
    const isHeld = self === undefined || heldBy.has(self);
    const witness = witnessReport(id);
    return {
      id,
      tree,
      publisher,
      acceptedMs,
      isCompared: isSmall || isHeld,
      heldBy: [...heldBy].map((author) => network.writers[author]?.name ?? ""),
      missingApprovals: missingApprovals(role.state.policy, update, role.state),
      ...(isSmall && !isHeld ? await this.#voteStatus(changes) : {}),
      ...(witness === undefined ? {} : { witness }),
      ...this.#signingStatus(update),
      ...(await this.#embargoStatus(id, record, isSmall)),
    };
  }

  async #embargoStatus(
    id: Digest,
    record: UpdateRecord,
    isSmall: boolean,
  ): Promise<Pick<WaitingUpdate, "embargo" | "forbidden">> {
    const { embargoes, policy, tsMs } = this.#deps.role.state;
    const [embargo] = [...embargoes].find(([, { releasedUpdate }]) => releasedUpdate === id) ?? [];
    if (embargo === undefined) return {};
    if (!mayWrite(policy, record, tsMs)) return { embargo, forbidden: record.tree };
    const list = isSmall ? await this.#readChanges(record.changes) : undefined;
    const paths = list?.changes.map(({ path }) => path) ?? [];
    const path = forbiddenPath(policy, record, { tsMs, paths });
    return path === undefined ? { embargo } : { embargo, forbidden: `${record.tree}/${path}` };
  }

  #signingStatus({ id, signatureWait }: PendingUpdate): Pick<WaitingUpdate, "unsigned"> {
    if (signatureWait === undefined || signatureWait.kind === "ended") return {};
    const problem = this.#deps.whyUnsigned(id);
    const until = signatureWait.kind === "deadline" ? { untilMs: signatureWait.untilMs } : {};
    return { unsigned: { ...until, ...(problem === undefined ? {} : { problem }) } };
  }

  /** Reads a change list; `undefined` if this host lacks it. */
  async #readChanges({ digest }: ChangesRef): Promise<ChangeList | undefined> {
    const { blobs, fetcher } = this.#deps;
    if (!blobs.has(digest)) return undefined;
    const list = await fetcher.lists.read(digest).catch(() => undefined);
    const decoded = list && (await runInSlices(list.read()));
    return decoded?.ok === true ? decoded.value : undefined;
  }

  /** Why this writer has not voted for an update. */
  async #voteStatus(ref: ChangesRef): Promise<Pick<WaitingUpdate, "lacks" | "takenDown">> {
    const { blobs, takedowns } = this.#deps;
    const list = await this.#readChanges(ref);
    if (list === undefined) return { lacks: { path: undefined, digest: ref.digest } };
    const takenDown = await withheldPath(list, takedowns);
    const withheld = takenDown === undefined ? {} : { takenDown };
    for (const { path, leaf } of list.changes)
      if (leaf?.kind === "file" && !blobs.has(leaf.digest))
        return { ...withheld, lacks: { path, digest: leaf.digest } };
    return withheld;
  }
}
