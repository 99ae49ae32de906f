import type { Digest, PublicKey } from "../../../core/base/index.ts";

/** An update whose files wait for signatures. */
interface Waiting {
  readonly id: Digest;
  readonly publisher: PublicKey;
  /** How much of the memory it takes up while it is signed. */
  readonly size: number;
  /** How often signing it took too long. */
  readonly failures: number;
}

/** Total size of the updates that are signed at a time, and of those of one publisher. A larger one is *long*. */
const most = { all: 32, ofOne: 8 };

/**
 * Chooses the updates that are signed now, from all that wait, in the order of the state. Every writer chooses alike, also
 * after a restart: if each signed another update first, none would have a quorum. Publishers take turns, and an update that takes too long
 * lets others go first. A long one is signed beside no other one of its publisher and beside no other long one. So nobody
 * can stop the rest.
 */
export function turnsOf(waiting: readonly Waiting[]): ReadonlySet<Digest> {
  const places = new Map<PublicKey, number>();
  const ranked = waiting.map((one) => {
    const place = places.get(one.publisher) ?? 0;
    places.set(one.publisher, place + 1);
    return { ...one, place };
  });
  ranked.sort((a, b) => a.failures - b.failures || a.place - b.place);
  const chosen = new Set<Digest>();
  const sizes = new Map<PublicKey, number>();
  let [size, hasLong] = [0, false];
  for (const one of ranked) {
    const isLong = one.size > most.ofOne;
    const own = sizes.get(one.publisher) ?? 0;
    const fits = isLong
      ? own === 0 && !hasLong
      : own + one.size <= most.ofOne && size + one.size <= most.all;
    if (!fits) continue;
    chosen.add(one.id);
    sizes.set(one.publisher, own + one.size);
    if (isLong) hasLong = true;
    else size += one.size;
  }
  return chosen;
}
