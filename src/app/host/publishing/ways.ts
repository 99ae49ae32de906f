import { type Digest, equalBytes, fail, ok, type Result } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  type AcceptedBatch,
  type AcceptedPayload,
  messagesOf,
} from "../../../core/consensus/index.ts";
import { decodeLeaf, messageKinds, readHeld } from "../../../core/mirror/index.ts";
import type { Archive, HostStore } from "../store/index.ts";

/** One step of an update, at an order time in POSIX milliseconds. */
interface Step {
  readonly what: "accepted" | "held";
  /** The writer through which it was accepted, or that held it then. */
  readonly by: string;
  readonly atMs: number;
}

/** How an update came through the order. */
interface Way {
  readonly steps: readonly Step[];
  readonly doneMs: number;
  /** The last writer that it waited for; `undefined` if it waited for something else, such as a signature. */
  readonly endedBy: string | undefined;
  /** The batch that contains the update, and its place among those payloads that are not empty. */
  readonly in: { readonly commit: number; readonly payload: number };
}

/** Leaves of the log that one question may look at. Most updates are done within a few. */
const leavesMax = 2000;

interface WayParts {
  readonly network: Network;
  readonly archive: Pick<Archive, "leaf" | "outcome">;
  readonly store: Pick<HostStore, "batches">;
}

/** Tells how an update that is done came through the order: it is read from the batches. */
export class Ways {
  readonly #of: WayParts;

  constructor(of: WayParts) {
    this.#of = of;
  }

  /** Faults: NOT_FOUND for an update that is not done, or was done too long ago. */
  async of(id: Digest): Promise<Result<Way>> {
    const { archive, store } = this.#of;
    const outcome = archive.outcome(id);
    if (outcome === undefined) return fail("NOT_FOUND", "no update with this id is done");
    let steps: Step[] = [];
    let way: Way | undefined;
    let end: { readonly doneMs: number; readonly endedBy: string | undefined } | undefined;
    // Writers may order an update again, so the first copy is the one that counts.
    for (let leaf = outcome.leaf; leaf >= Math.max(0, outcome.leaf - leavesMax); leaf--) {
      const index = this.#commitAt(leaf);
      if (index === undefined) continue;
      const batch = await store.batches.batch(index);
      if (batch === undefined) break;
      const held = this.#heldIn(batch, id);
      end ??= { doneMs: batch.tsMs, endedBy: held.at(-1)?.by };
      steps = [...held, ...steps];
      const payload = batch.payloads.findIndex((one) => hasUpdate(one, outcome.wire));
      if (payload < 0) continue;
      const by = this.#nameOf(batch, batch.payloads[payload]);
      const accepted = { what: "accepted" as const, by, atMs: batch.tsMs };
      way = { ...end, steps: [accepted, ...steps], in: { commit: index, payload } };
    }
    return way === undefined
      ? fail(
          "NOT_FOUND",
          "the batches of that time are no longer here, or it took too long for this question",
        )
      : ok(way);
  }

  /** The index of the batch with which a leaf begins; `undefined` for other leaves. */
  #commitAt(leaf: number): number | undefined {
    const stored = this.#of.archive.leaf(leaf);
    const decoded = stored && decodeLeaf(stored);
    return decoded?.ok === true && decoded.value.kind === "commit"
      ? decoded.value.index
      : undefined;
  }

  #heldIn(batch: AcceptedBatch, id: Digest): readonly Step[] {
    return batch.payloads.flatMap((payload) => {
      const says = messagesIn(payload, messageKinds.held).some((wire) => {
        const ids = readHeld(wire);
        return ids.ok && ids.value.includes(id);
      });
      return says
        ? [{ what: "held" as const, by: this.#nameOf(batch, payload), atMs: batch.tsMs }]
        : [];
    });
  }

  /** The name of a payload's author in the epoch of the batch. */
  #nameOf({ index }: AcceptedBatch, payload: AcceptedPayload | undefined): string {
    const network = lineageOf(this.#of.network).findLast(
      ({ parent }) => (parent?.at.commit.index ?? 0) < index,
    );
    return (payload && network?.writers[payload.author]?.name) ?? "";
  }
}

function messagesIn({ segments }: AcceptedPayload, kind: number): readonly Uint8Array[] {
  return segments.filter((one) => one.kind === kind).flatMap((one) => [...messagesOf(one)]);
}

function hasUpdate(payload: AcceptedPayload, wire: Uint8Array): boolean {
  return messagesIn(payload, messageKinds.update).some((one) => equalBytes(one, wire));
}
