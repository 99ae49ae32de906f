import type { Digest, PublicKey } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";

/** An update that its publisher is uploading. */
export interface Open {
  readonly update: SignedUpdate;
  /** Known once the change list is here. */
  blobs: ReadonlyMap<Digest, number> | undefined;
  /**
   * Number of blobs before the first missing one. The publisher asks for the missing ones repeatedly, and the next
   * search starts here.
   */
  hereUntil: number;
}

/** Places for updates that are open or wait for the order. */
const openMax = 256;

/** An update takes one more place for each so many blobs. */
const blobsPerPlace = 16_384;

type Place = Pick<Open, "update"> & { readonly blobs?: Open["blobs"] };

function placesOf({ blobs }: Place): number {
  return 1 + Math.floor((blobs?.size ?? 0) / blobsPerPlace);
}

/**
 * Makes room for an update. The publisher with the most places loses its open updates, the least recently used one
 * first. Returns false if there is no room because all updates wait for the order.
 */
export function makeRoom(open: Map<Digest, Place>, ordered: ReadonlyMap<Digest, Place>): boolean {
  const places = new Map<PublicKey, number>();
  let all = 0;
  for (const each of [...open.values(), ...ordered.values()]) {
    const { publisher } = each.update.record;
    places.set(publisher, (places.get(publisher) ?? 0) + placesOf(each));
    all += placesOf(each);
  }
  while (all >= openMax) {
    const leaves = oldestOfGreediest(open, places);
    if (leaves === undefined) return false;
    const [id, place] = leaves;
    const { publisher } = place.update.record;
    open.delete(id);
    places.set(publisher, (places.get(publisher) ?? 0) - placesOf(place));
    all -= placesOf(place);
  }
  return true;
}

function oldestOfGreediest(
  open: ReadonlyMap<Digest, Place>,
  places: ReadonlyMap<PublicKey, number>,
): readonly [Digest, Place] | undefined {
  let found: readonly [Digest, Place] | undefined;
  let most = 0;
  for (const [id, place] of open) {
    const theirs = places.get(place.update.record.publisher) ?? 0;
    if (theirs > most) [found, most] = [[id, place], theirs];
  }
  return found;
}
