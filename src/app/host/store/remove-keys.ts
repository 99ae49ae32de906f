import type { StateStore } from "../../../io/ports/index.ts";

/** Keys removed at a time: some tens of milliseconds of work. */
const pageSize = 8192;

/**
 * Removes the keys from `start` to `end` (exclusive) that match `shouldRemove`. It works in pages, and yields between
 * them.
 */
export async function removeKeys(
  state: StateStore,
  { start, end }: { readonly start: string; readonly end: string },
  shouldRemove: (key: string) => boolean = () => true,
): Promise<void> {
  for (let from = start; ;) {
    const page = [...state.range({ start: from, end, limit: pageSize })].map(([key]) => key);
    const last = page.at(-1);
    if (last === undefined) return;
    const removals = page.filter(shouldRemove).map((key) => [key, undefined] as const);
    if (removals.length > 0) state.write(removals);
    await state.flushed();
    from = `${last}\0`;
  }
}
