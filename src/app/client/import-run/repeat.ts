import { setTimeout as sleep } from "node:timers/promises";

/** Longest delay that `setTimeout` supports, milliseconds. A longer one fires at once. */
const timerMsMax = 2 ** 31 - 1;

/** Splits a duration into delays that timers support, milliseconds. */
export function* splitDelay(ms: number): Generator<number> {
  for (let remaining = ms; remaining > 0; remaining -= timerMsMax)
    yield Math.min(remaining, timerMsMax);
}

/** Runs an import again and again. The source or the network may recover, so an error is only reported. */
export async function repeatImport(
  run: () => Promise<void>,
  {
    intervalMs,
    onError,
  }: { readonly intervalMs: number; readonly onError: (error: unknown) => void },
): Promise<never> {
  for (;;) {
    await run().catch(onError);
    for (const ms of splitDelay(intervalMs)) await sleep(ms);
  }
}
