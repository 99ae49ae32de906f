import { type Digest, equalBytes, fail, ok, type Result } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  type AcceptedBatch,
  type AcceptedPayload,
  messagesOf,
} from "../../../core/consensus/index.ts";
import { decodeLeaf, messageKinds, readHeld } from "../../../core/mirror/index.ts";
import type { Timeline, TimelineStep } from "../../shared/api/index.ts";
import type { Archive, HostStore } from "../store/index.ts";

/** Leaves of the transparency log that one request may examine. Most updates finish within a few. */
const leavesMax = 2000;

interface TimelineDeps {
  readonly network: Network;
  readonly archive: Pick<Archive, "leaf" | "outcome">;
  readonly store: Pick<HostStore, "batches">;
}

/** Reconstructs the timeline of a finished update from the stored batches. */
export class TimelineService {
  readonly #deps: TimelineDeps;

  constructor(deps: TimelineDeps) {
    this.#deps = deps;
  }

  /** Error codes: NOT_FOUND for an update that has not finished, or finished too long ago. */
  async timeline(id: Digest): Promise<Result<Timeline>> {
    const { archive, store } = this.#deps;
    const outcome = archive.outcome(id);
    if (outcome === undefined) return fail("NOT_FOUND", "no update with this id has finished");
    let steps: TimelineStep[] = [];
    let timeline: Timeline | undefined;
    let end: { readonly doneMs: number; readonly endedBy: string | undefined } | undefined;
    // Writers may order an update again, so the first copy is the one that counts.
    for (let leaf = outcome.leaf; leaf >= Math.max(0, outcome.leaf - leavesMax); leaf--) {
      const index = this.#commitAt(leaf);
      if (index === undefined) continue;
      const batch = await store.batches.batch(index);
      if (batch === undefined) break;
      const held = this.#heldSteps(batch, id);
      end ??= { doneMs: batch.tsMs, endedBy: held.at(-1)?.by };
      steps = [...held, ...steps];
      const payload = batch.payloads.findIndex((candidate) => hasUpdate(candidate, outcome.wire));
      if (payload < 0) continue;
      const by = this.#authorName(batch, batch.payloads[payload]);
      const accepted = { what: "accepted" as const, by, atMs: batch.tsMs };
      timeline = { ...end, steps: [accepted, ...steps], in: { commit: index, payload } };
    }
    return timeline === undefined
      ? fail(
          "NOT_FOUND",
          "this host no longer has the batches of that update, or the update spans too many batches to search",
        )
      : ok(timeline);
  }

  /** The index of the batch with which a leaf begins; `undefined` for other leaves. */
  #commitAt(leaf: number): number | undefined {
    const stored = this.#deps.archive.leaf(leaf);
    const decoded = stored && decodeLeaf(stored);
    return decoded?.ok === true && decoded.value.kind === "commit"
      ? decoded.value.index
      : undefined;
  }

  #heldSteps(batch: AcceptedBatch, id: Digest): readonly TimelineStep[] {
    return batch.payloads.flatMap((payload) => {
      const isHeld = messagesIn(payload, messageKinds.held).some((wire) => {
        const ids = readHeld(wire);
        return ids.ok && ids.value.includes(id);
      });
      return isHeld
        ? [{ what: "held" as const, by: this.#authorName(batch, payload), atMs: batch.tsMs }]
        : [];
    });
  }

  /** The name of a payload's author in the epoch of the batch. */
  #authorName({ index }: AcceptedBatch, payload: AcceptedPayload | undefined): string {
    const network = lineageOf(this.#deps.network).findLast(
      ({ parent }) => (parent?.at.commit.index ?? 0) < index,
    );
    return (payload && network?.writers[payload.author]?.name) ?? "";
  }
}

function messagesIn({ segments }: AcceptedPayload, kind: number): readonly Uint8Array[] {
  return segments
    .filter((segment) => segment.kind === kind)
    .flatMap((segment) => [...messagesOf(segment)]);
}

function hasUpdate(payload: AcceptedPayload, wire: Uint8Array): boolean {
  return messagesIn(payload, messageKinds.update).some((message) => equalBytes(message, wire));
}
