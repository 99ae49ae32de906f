import { setTimeout as sleep } from "node:timers/promises";

/** Polls until `isTrue`, or throws after `waitMs`. A function as `what` can tell what was seen last. */
export async function until(
  isTrue: () => boolean | Promise<boolean>,
  waitMs: number,
  what: string | (() => string),
): Promise<void> {
  const deadline = Date.now() + waitMs;
  while (!(await isTrue())) {
    if (Date.now() > deadline)
      throw new Error(
        `waited ${waitMs} ms until ${typeof what === "string" ? what : what()}, which did not happen`,
      );
    await sleep(50);
  }
}

/** Polls a counter until it reaches `goal`, however slowly. Throws once it has not grown for `stallMs`. */
export async function untilReaches(
  read: () => Promise<number>,
  goal: number,
  stallMs: number,
  what: string,
): Promise<void> {
  for (let last = await read(); last < goal; last = await read())
    await until(async () => (await read()) > last, stallMs, `${what} went from ${last} to ${goal}`);
}
