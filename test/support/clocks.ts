import type { mock, TestContext } from "node:test";

/** Replaces `clock.now` until the test ends. A second `t.mock.method` in one test would leave the first in place forever. */
export function setClock(t: TestContext, clock: { now(): number }, now: () => number): void {
  const current = (clock.now as Partial<ReturnType<typeof mock.fn>>).mock;
  if (current === undefined) t.mock.method(clock, "now", now);
  else current.mockImplementation(now);
}
