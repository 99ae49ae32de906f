import { closeSync, constants, openSync, read, readSync } from "node:fs";
import type { BlockingBudget } from "./blocking-budget.ts";
import type { BlobFile } from "./checksums.ts";

/** Opens a file whose reads avoid the thread pool while the budget lasts. Returns `undefined` if it cannot do so now. */
export function openEagerly(path: string, budget: BlockingBudget): BlobFile | undefined {
  const fd = budget.attempt(() =>
    openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK),
  );
  if (fd === undefined) return undefined;
  return {
    read: async (...where) => ({
      bytesRead:
        budget.attempt(() => readSync(fd, ...where)) ??
        (await new Promise<number>((resolve, reject) =>
          read(fd, ...where, (error, bytes) => (error ? reject(error) : resolve(bytes))),
        )),
    }),
    close: async () => closeSync(fd),
  };
}
