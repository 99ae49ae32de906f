import { CodedError, codeOf, messageOf } from "../../../core/base/index.ts";
import { Probe, type QuorumSystem } from "../../../core/quorum/index.ts";
import { fanOut, type HostSelector } from "../../shared/http/index.ts";

type FanOutOptions<T> = Parameters<typeof fanOut<number, T>>[0];

/** One request to a quorum. */
export interface QuorumCall<T>
  extends Required<Pick<FanOutOptions<T>, "request" | "timeoutMs" | "hedgeMs" | "schedule">>,
    Pick<FanOutOptions<T>, "isFinal" | "onLate" | "signal"> {
  readonly system: QuorumSystem;
  /** All members, in the order in which they are tried. */
  readonly order: readonly number[];
  /** Set if the request is for all members: how long it is still sent to the rest after a quorum has responded. */
  readonly forAllMs?: number | undefined;
}

/** Selects all members at once. The call is done when a quorum has responded. */
class AllMembers implements HostSelector<number> {
  readonly #probe: Probe;
  #remaining: readonly number[];

  constructor({ system, order }: Pick<QuorumCall<unknown>, "system" | "order">) {
    this.#probe = new Probe(system, order);
    this.#remaining = order;
  }

  get isDone(): boolean {
    return this.#probe.isDone;
  }

  next(): readonly number[] {
    const selected = this.#remaining;
    this.#remaining = [];
    return selected;
  }

  onResponse(member: number): void {
    this.#probe.onResponse(member);
  }

  onFailure(member: number): void {
    this.#probe.onFailure(member);
  }
}

/**
 * Sends a request to members until a quorum has responded. It starts with as many as a quorum needs, and replaces those
 * that are silent or send an invalid response. Late responses still count. Throws NO_QUORUM with each member's error.
 */
export async function callQuorum<T>(call: QuorumCall<T>): Promise<ReadonlyMap<number, T>> {
  const { system, order, forAllMs, ...options } = call;
  const selector = forAllMs === undefined ? new Probe(system, order) : new AllMembers(call);
  const linger = forAllMs === undefined ? {} : { lingerMs: forAllMs };
  const result = await fanOut<number, T>({ ...options, ...linger, selector });
  if (result.isEnough) return result.responses;
  const failures = [...result.errors].map(
    ([member, error]) => `\n  ${memberName(member)}: ${messageOf(error)}`,
  );
  const silent = result.silent
    .filter((member) => !result.errors.has(member))
    .map((member) => `\n  ${memberName(member)}: no answer`);
  const summary = `${result.responses.size} of ${system.size} writers answered`;
  throw new CodedError(
    commonCode([...result.errors.values()]),
    `${summary}${[...failures, ...silent].join("")}`,
  );
}

const memberName = (member: number): string => `writer ${member}`;

/** Returns the code that all refusals share if it explains the cause, else NO_QUORUM. */
function commonCode(errors: readonly unknown[]): string {
  const codes = new Set(errors.map(codeOf));
  // One server's word is enough to try again with a later timestamp.
  if (codes.has("TIMESTAMP_TOO_LOW")) return "TIMESTAMP_TOO_LOW";
  const [only] = codes;
  const isSpecific = codes.size === 1 && typeof only === "string" && specificCodes.has(only);
  return isSpecific ? only : "NO_QUORUM";
}

/** Bound: constant. */
const specificCodes: ReadonlySet<string> = new Set([
  "NOT_PERMITTED",
  "OVER_QUOTA",
  "BAD_SIGNATURE",
]);
