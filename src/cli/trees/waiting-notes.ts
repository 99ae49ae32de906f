import { setTimeout as sleep } from "node:timers/promises";
import type { EpochTrust } from "../../app/client/trees/index.ts";
import type { PublicKey } from "../../core/base/index.ts";
import { note } from "../lib/output.ts";

/** Time until a command says why its update does not appear yet, and between two looks, milliseconds. */
const longMs = 8000;

interface Awaited {
  readonly tree: string;
  readonly publisher: PublicKey;
}

/** Says why an update does not appear yet, each reason once, until the returned function is called. */
export function tellWhyItWaits(trust: EpochTrust, awaited: Awaited): () => void {
  const stop = new AbortController();
  const told = new Set<string>();
  const watch = async (): Promise<void> => {
    for (;;) {
      await sleep(longMs, undefined, { signal: stop.signal, ref: false });
      const reasons = await reasonsOf(trust, awaited).catch((error: Error) => [error.message]);
      if (stop.signal.aborted) return;
      for (const why of reasons) {
        if (!told.has(why)) note(`waits: ${why}`);
        told.add(why);
      }
    }
  };
  watch().catch(() => undefined);
  return () => stop.abort();
}

async function reasonsOf(
  trust: EpochTrust,
  { tree, publisher }: Awaited,
): Promise<readonly string[]> {
  // Loaded late, because most updates never wait this long.
  const { aboutUpdate, settledReports } = await import("../diagnostics/waiting.ts");
  const waiting = await settledReports(trust);
  if (!waiting.isSettled) return [];
  const own = waiting.updates.filter((one) => one.tree === tree && one.publisher === publisher);
  const silent = [...waiting.writers].flatMap(([name, said]) => (said === undefined ? [name] : []));
  if (waiting.writers.size - silent.length < waiting.needed)
    return [`${silent.join(", ")} do not answer, and ${waiting.needed} of the writers must`];
  return own.flatMap((one) =>
    aboutUpdate(one, waiting).reasons.map(({ why, next }) =>
      next === undefined ? why : `${why}; ${next}`,
    ),
  );
}
