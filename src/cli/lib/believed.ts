import { askMany, InOrder } from "../../app/shared/http/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";

/**
 * Asks all writers, and returns the first answer that more of them give alike than may lie. Throws NO_QUORUM.
 */
export async function believed<T>(
  { writers, faults }: Network,
  ask: (server: string, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const counts = new Map<string, number>();
  const enough = faults.f + 1;
  const lie = new CodedError(
    "NO_QUORUM",
    `fewer than ${enough} writers say the same, so the answer could be a lie; try again, and see smalti status`,
  );
  const { answers } = await askMany({
    choice: new InOrder(writers, { atOnce: writers.length }),
    ask: async ({ http }, { signal }) => {
      const said = await ask(http, signal);
      const key = JSON.stringify(said);
      const count = (counts.get(key) ?? 0) + 1;
      counts.set(key, count);
      if (count < enough) throw lie;
      return said;
    },
  });
  for (const said of answers.values()) return said;
  throw lie;
}
