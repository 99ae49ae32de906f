// Main module of the process that `isolated-check.ts` starts.

import { CodedError } from "../../../core/base/index.ts";
import type { CheckRequest, StoreCall, StoreReply } from "./isolated-check.ts";
import { checkSource, failedCheck } from "./source-check.ts";

const mismatchesMax = 1000;
/** A reason may quote the update. */
const reasonLengthMax = 2000;
/** Bound: the concurrent requests of one check. */
const pending = new Map<number, (reply: StoreReply) => void>();
let lastId = 0;

function remote(method: StoreCall["method"]): <T>(path: string, max?: number) => Promise<T> {
  return async <T>(path: string, max = 0): Promise<T> => {
    const id = ++lastId;
    process.send?.({ id, method, path, max } satisfies StoreCall);
    const { value, error } = await new Promise<StoreReply>((resolve) => pending.set(id, resolve));
    pending.delete(id);
    if (error !== undefined) throw new CodedError(error.code, error.message);
    return value as T;
  };
}

async function run({ work, hasTree, ...check }: CheckRequest): Promise<void> {
  const mismatches = await checkSource({
    ...check,
    content: { work, bytes: remote("bytes"), file: remote("file") },
    before: hasTree
      ? { entry: remote("entry"), list: remote("list"), read: remote("read") }
      : undefined,
  }).catch(failedCheck);
  process.send?.(
    mismatches
      .slice(0, mismatchesMax)
      .map((one) => ({ ...one, why: one.why.slice(0, reasonLengthMax) })),
  );
}

process.on("message", (message: CheckRequest | StoreReply) =>
  "id" in message ? pending.get(message.id)?.(message) : void run(message),
);
// The host has ended, so git and rsync must end too.
process.on("disconnect", () => process.kill(-process.pid));
process.on("SIGUSR1", () => undefined);
