import { setTimeout as sleep } from "node:timers/promises";
import { CodedError } from "../../../core/base/index.ts";
import { type CommitteeChange, endsEpoch, type Network } from "../../../core/committee/index.ts";
import type { SignedChange } from "../../../core/mirror/index.ts";
import { call, submitChangeEndpoint } from "../../shared/api/index.ts";
import { type EpochTrust, findRefusal, isQuorumInEpoch, requestAny } from "../verify/index.ts";
import { fetchOutcome, type Outcome } from "./change-outcome.ts";
import type { Sources } from "./sources.ts";

/** How long to wait for a change to be committed, and the poll interval, milliseconds. */
const timeoutMs = 30_000;
const pollMs = 300;
/** A change that is not committed within this time is also submitted to the next server, milliseconds. */
const resubmitMs = 3000;

/** Submits a signed change, and waits until it is committed. Throws REFUSED or NO_QUORUM. */
export async function submitChange(
  signed: SignedChange,
  { trust, servers }: Sources,
): Promise<Outcome> {
  const { id, wire } = signed;
  const submitTo = (server: string, signal?: AbortSignal) =>
    call(
      server,
      submitChangeEndpoint,
      {},
      { body: Buffer.from(wire), timeoutMs: 5000, deadlineMs: 5000, ...(signal && { signal }) },
    );
  const first = await requestAny(servers, submitTo).catch((error: unknown) => {
    throw findRefusal(error, trust.network.faults.f + 1) ?? error;
  });
  const others = servers.filter((server) => server !== first.server);
  const submitAgain = roundRobinResubmitter([...others, first.server], submitTo);
  // A lagging server knows no outcome, so poll the servers in rotation.
  let polls = 0;
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pollMs)) {
    const index = polls++ % servers.length;
    const rotated = [...servers.slice(index), ...servers.slice(0, index)];
    const outcome = await fetchOutcome(signed, { trust, servers: rotated });
    if (outcome !== undefined) return outcome;
    await submitAgain();
  }
  throw new CodedError(
    "NO_QUORUM",
    `the change ${id} was not committed within ${timeoutMs / 1000} s, but still may be; check with: smalti member plan`,
  );
}

/**
 * Returns a function that submits to the next server if {@link resubmitMs} have passed since the last submission. A
 * server may accept a change and then lose it, because it is dishonest, lags or crashes.
 */
function roundRobinResubmitter(
  servers: readonly string[],
  submitTo: (server: string) => Promise<unknown>,
): () => Promise<void> {
  let index = 0;
  let lastMs = Date.now();
  return async () => {
    const next = servers[index % servers.length];
    if (next === undefined || Date.now() < lastMs + resubmitMs) return;
    [index, lastMs] = [index + 1, Date.now()];
    await submitTo(next).catch(() => undefined);
  };
}

/** Whether a change ends the epoch as soon as it is decided. */
export function beginsEpoch(change: CommitteeChange, { configuration }: Network): boolean {
  return (
    endsEpoch(change) || (change.kind === "upgrade" && configuration.administrators.length === 0)
  );
}

/** Waits until an epoch after `epoch` has begun, and returns its number; `undefined` if that takes too long. */
export async function awaitNextEpoch(
  epoch: number,
  loadNewest: () => Promise<EpochTrust>,
): Promise<number | undefined> {
  for (const startedMs = Date.now(); Date.now() < startedMs + timeoutMs; await sleep(pollMs)) {
    const { network } = await loadNewest();
    if (network.epoch <= epoch) continue;
    // New writers enter it a moment later. This machine may be unable to reach them, so the wait is short.
    const untilMs = Date.now() + resubmitMs;
    while (!(await isQuorumInEpoch(network)) && Date.now() < untilMs) await sleep(pollMs);
    return network.epoch;
  }
  return undefined;
}
