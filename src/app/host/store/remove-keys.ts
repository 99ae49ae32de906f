import type { StateStore } from "../../../io/ports/index.ts";

/** Keys removed at a time: some tens of milliseconds of work. */
const removedAtOnce = 8192;

/**
 * Removes the keys from `start` to `end` (exclusive) for which `isGone` holds, in pages, with other work in between.
 */
export async function removeKeys(
  state: StateStore,
  { start, end }: { readonly start: string; readonly end: string },
  isGone: (key: string) => boolean = () => true,
): Promise<void> {
  for (let from = start; ; ) {
    const page = [...state.range({ start: from, end, limit: removedAtOnce })].map(([key]) => key);
    const last = page.at(-1);
    if (last === undefined) return;
    state.write(page.filter(isGone).map((key) => [key, undefined] as const));
    await state.flushed();
    from = `${last}\0`;
  }
}
