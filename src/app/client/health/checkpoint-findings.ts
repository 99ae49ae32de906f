import { setTimeout as sleep } from "node:timers/promises";
import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { fanOut, OrderedSelector } from "../../shared/http/index.ts";
import type { Reason } from "./waiting.ts";

/** How long a due checkpoint may take to be certified, and the poll interval, milliseconds. */
const certifiedMs = { longest: 10_000, pause: 250 };

/** Whether a writer's due checkpoint stays without a quorum of cosignatures; `undefined` if it does not respond. */
async function isUncertified(http: string, signal: AbortSignal): Promise<boolean | undefined> {
  const endMs = performance.now() + certifiedMs.longest;
  for (let dueSize: number | undefined; ; await sleep(certifiedMs.pause, undefined, { signal })) {
    const status = await call(http, statusEndpoint, {}, { timeoutMs: 3000, signal }).catch(
      () => undefined,
    );
    if (status === undefined) return undefined;
    dueSize ??= status.dueSize ?? 0;
    if ((status.logSize ?? 0) >= dueSize) return false;
    if (performance.now() > endMs) return true;
  }
}

/** Reports that writers execute updates, but do not agree on the result. Such updates are no longer pending. */
export async function checkpointFindings({ writers, quorum }: Network): Promise<readonly Reason[]> {
  const stuck = new Set<string>();
  const { isEnough } = await fanOut({
    selector: new OrderedSelector(writers, { atOnce: writers.length, enough: quorum }),
    request: async ({ name, http }, { signal }) => {
      const isStuck = await isUncertified(http, signal);
      if (isStuck === true) stuck.add(name);
      if (isStuck !== false) throw new CodedError("NOT_FOUND", "no certified checkpoint");
    },
  });
  if (isEnough) return [];
  const names = writers.map(({ name }) => name).filter((name) => stuck.has(name));
  if (writers.length - names.length >= quorum)
    throw new CodedError("NO_QUORUM", "too few writers reported their checkpoints");
  return [
    {
      why: `${names.join(", ")}: no quorum cosigns their newest checkpoint`,
      next: "compare the writers with: smalti status; after a refounding, all must have got the same document",
    },
  ];
}
