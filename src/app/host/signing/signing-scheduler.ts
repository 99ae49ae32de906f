import type { Digest, PublicKey } from "../../../core/base/index.ts";

/** An update whose files wait for signatures. */
interface UnsignedUpdate {
  readonly id: Digest;
  readonly publisher: PublicKey;
  /** Its weight: a measure of the memory that it needs while it is signed. */
  readonly size: number;
  /** How often signing it timed out, or did not publish it. */
  readonly failures: number;
}

/** Total weight of the updates that are signed concurrently: in all, and per publisher. A heavier update is *large*. */
const weightMax = { all: 32, perPublisher: 8 };

/**
 * Chooses which of the waiting updates, given in the order of the state, are signed now. Writers that have seen the same
 * failures make the same choice: if each signed a different update first, none would reach a quorum. Publishers are
 * served round-robin, and an update that failed lets others go first. A large update is never signed beside another
 * one of its publisher, nor beside another large one. So no publisher can block the rest, though a large update waits
 * for all earlier large ones.
 */
export function scheduleSigning(waiting: readonly UnsignedUpdate[]): ReadonlySet<Digest> {
  const counts = new Map<PublicKey, number>();
  const ranked = waiting.map((update) => {
    const position = counts.get(update.publisher) ?? 0;
    counts.set(update.publisher, position + 1);
    return { ...update, position };
  });
  ranked.sort((a, b) => a.failures - b.failures || a.position - b.position);
  const chosen = new Set<Digest>();
  const sizes = new Map<PublicKey, number>();
  let size = 0;
  let hasLarge = false;
  for (const update of ranked) {
    const isLarge = update.size > weightMax.perPublisher;
    const publisherSize = sizes.get(update.publisher) ?? 0;
    const fits = isLarge
      ? publisherSize === 0 && !hasLarge
      : publisherSize + update.size <= weightMax.perPublisher &&
        size + update.size <= weightMax.all;
    if (!fits) continue;
    chosen.add(update.id);
    sizes.set(update.publisher, publisherSize + update.size);
    if (isLarge) hasLarge = true;
    else size += update.size;
  }
  return chosen;
}
