import type { Digest } from "../../src/core/base/index.ts";
import { type AcceptedBatch, messagesOf, type Segment } from "../../src/core/consensus/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import type { HostInfo } from "./world-context.ts";

/** The requests of clients, of any kind, that honest writers have accepted. Each must appear in the order. */
export class AcceptedRequests {
  readonly #accepted: {
    readonly digest: Digest;
    readonly kind: number;
    readonly writer: HostInfo;
    readonly incarnation: number;
  }[] = [];
  readonly #ordered = new Set<Digest>();
  #lastIndex = 0;

  onAccepted(writer: HostInfo, segment: Segment): void {
    const { incarnation } = writer;
    for (const bytes of messagesOf(segment))
      this.#accepted.push({ digest: sha256(bytes), kind: segment.kind, writer, incarnation });
  }

  onExecuted({ index, payloads }: AcceptedBatch): void {
    if (index <= this.#lastIndex) return;
    this.#lastIndex = index;
    for (const segment of payloads.flatMap(({ segments }) => segments))
      for (const bytes of messagesOf(segment)) this.#ordered.add(sha256(bytes));
  }

  /** Describes a request that is not ordered, although its writer has not stopped since. */
  get lost(): string | undefined {
    const lost = this.#accepted.find(
      ({ digest, writer, incarnation }) =>
        writer.isHonest && writer.incarnation === incarnation && !this.#ordered.has(digest),
    );
    return (
      lost && `${lost.writer.id} accepted a message of kind ${lost.kind} that is never ordered`
    );
  }
}
