import type { TakedownFilter } from "../../../src/app/host/content/index.ts";

/** The filter of a host on which nothing was taken down. */
export const noTakedowns: TakedownFilter = {
  isEmpty: true,
  isWithheldAnywhere: () => false,
  isBarred: () => false,
  isWithheld: () => false,
  isTakenDown: () => false,
  mayBeErased: () => false,
};
