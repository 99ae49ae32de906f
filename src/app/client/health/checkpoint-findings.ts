import { setTimeout as sleep } from "node:timers/promises";
import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import type { Reason } from "./waiting.ts";

/** How long a due checkpoint may take to be certified, and the poll interval, milliseconds. */
const certifiedMs = { longest: 10_000, pause: 250 };

/** Whether a writer's due checkpoint stays without a quorum of cosignatures; `undefined` if it does not respond. */
async function isUncertified(http: string): Promise<boolean | undefined> {
  const endMs = performance.now() + certifiedMs.longest;
  for (let dueSize: number | undefined; ; await sleep(certifiedMs.pause)) {
    const status = await call(http, statusEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined);
    if (status === undefined) return undefined;
    dueSize ??= status.dueSize ?? 0;
    if ((status.logSize ?? 0) >= dueSize) return false;
    if (performance.now() > endMs) return true;
  }
}

/** Reports that writers execute updates, but do not agree on the result. Such updates are no longer pending. */
export async function checkpointFindings({ writers, quorum }: Network): Promise<readonly Reason[]> {
  const results = await Promise.all(writers.map(({ http }) => isUncertified(http)));
  const names = writers.filter((_, i) => results[i]).map(({ name }) => name);
  if (results.filter((one) => one === false).length >= quorum) return [];
  if (writers.length - names.length >= quorum)
    throw new CodedError("NO_QUORUM", "too few writers reported their checkpoints");
  return [
    {
      why: `${names.join(", ")}: no quorum cosigns their newest checkpoint`,
      next: "compare the writers with: smalti status; after a refounding, all must have got the same document",
    },
  ];
}
