import { epochOf, type Network, refoundingsOf } from "../../../core/committee/index.ts";
import {
  RegisterStore,
  registerKeys,
  storedHeader,
  timestampFloor,
} from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

const pageEntries = 1024;

/**
 * Removes the records and proposals that a lost committee dated after its own refounding. They are no longer valid, and
 * would hide every later write. `entered` is the last epoch in which the store was used.
 */
export async function removeForgedTimestamps(
  store: StateStore,
  network: Network,
  entered: number,
): Promise<void> {
  const refounding = refoundingsOf(network).find(({ epoch }) => epoch > entered);
  const refounded = refounding && epochOf(network, refounding.epoch);
  if (refounded === undefined) return;
  const floor = timestampFloor(refounded);
  for (let start: string = registerKeys.start; ; await store.flushed()) {
    const page = [...store.range({ start, end: registerKeys.end, limit: pageEntries })];
    for (const [key] of page.filter(([, stored]) => storedHeader(stored).at.n > floor)) {
      const registers = new RegisterStore(store);
      registers.removeIfAfter(key, floor);
      store.write([...registers.writes]);
    }
    if (page.length < pageEntries) return;
    start = `${page.at(-1)?.[0]}\0`;
  }
}
