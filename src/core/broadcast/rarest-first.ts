import { assert, type Prng } from "../base/index.ts";

/** A source, and the pieces that it offers. */
export interface PieceSource {
  readonly source: string;
  has(piece: number): boolean;
}

/**
 * Assigns missing pieces to the sources that have them: rare pieces first (Cohen 2003), and about the same number of
 * bytes to each source. `bytesPerSource` bounds the bytes requested from one source now, except that one piece always
 * fits.
 */
export function rarestFirst(
  missing: readonly { readonly piece: number; readonly size: number }[],
  holders: readonly PieceSource[],
  { random, bytesPerSource }: { readonly random: Prng; readonly bytesPerSource: number },
): ReadonlyMap<string, readonly number[]> {
  const available = random.shuffled(missing).flatMap(({ piece, size }) => {
    const from = holders.filter((holder) => holder.has(piece)).map(({ source }) => source);
    return from.length === 0 ? [] : [{ piece, size, from }];
  });
  const assignments = new Map<string, { readonly pieces: number[]; bytes: number }>();
  for (const { piece, size, from } of available.sort((a, b) => a.from.length - b.from.length)) {
    const load = (source: string): number => assignments.get(source)?.bytes ?? 0;
    const source = from.reduce((least, candidate) =>
      load(candidate) < load(least) ? candidate : least,
    );
    const assignment = assignments.get(source) ?? { pieces: [], bytes: 0 };
    if (assignment.pieces.length > 0 && assignment.bytes + size > bytesPerSource) continue;
    assignment.pieces.push(piece);
    assignment.bytes += size;
    assignments.set(source, assignment);
  }
  assert(assignments.size <= holders.length, "pieces are assigned only to holders");
  return new Map([...assignments].map(([source, { pieces }]) => [source, pieces]));
}
