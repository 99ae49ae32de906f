import type { MirrorEvent } from "../../src/core/mirror/index.ts";

/** Ends the simulation if execution skipped something. A host would continue, which would hide the bug. */
export function failOnSkip(event: MirrorEvent): void {
  if (event.type === "skipped") throw event.cause?.error;
}
