import { CodedError } from "../../../core/base/index.ts";
import { Probe, type QuorumSystem } from "../../../core/quorum/index.ts";
import { askMany, type Choice } from "../../shared/http/index.ts";

type Asking<T> = Parameters<typeof askMany<number, T>>[0];

/** One question to a quorum. */
export interface QuorumCall<T>
  extends Required<Pick<Asking<T>, "ask" | "timeoutMs" | "hedgeMs" | "later">>,
    Pick<Asking<T>, "isFinal" | "onLate" | "signal"> {
  readonly system: QuorumSystem;
  /** All members, in the order in which they are asked. */
  readonly order: readonly number[];
  /** If the question is for all members, it still goes to the rest for so long after a quorum has answered. */
  readonly forAllMs?: number | undefined;
}

/** Asks all members at once. A quorum must answer. */
class All implements Choice<number> {
  readonly #probe: Probe;
  #left: readonly number[];

  constructor({ system, order }: Pick<QuorumCall<unknown>, "system" | "order">) {
    this.#probe = new Probe(system, order);
    this.#left = order;
  }

  get isDone(): boolean {
    return this.#probe.isDone;
  }

  next(): readonly number[] {
    const now = this.#left;
    this.#left = [];
    return now;
  }

  onAnswer(member: number): void {
    this.#probe.onAnswer(member);
  }

  onSilence(member: number): void {
    this.#probe.onSilence(member);
  }
}

/**
 * Asks members until a quorum has answered. It starts with as many as a quorum needs, and asks others in the place of
 * those that are silent or give a useless answer. Late answers still count. Throws NO_QUORUM with what each member
 * said.
 */
export async function askQuorum<T>(call: QuorumCall<T>): Promise<ReadonlyMap<number, T>> {
  const { system, order, forAllMs, ...how } = call;
  const choice = forAllMs === undefined ? new Probe(system, order) : new All(call);
  const linger = forAllMs === undefined ? {} : { lingerMs: forAllMs };
  const asked = await askMany<number, T>({ ...how, ...linger, choice });
  if (asked.isEnough) return asked.answers;
  const told = [...asked.errors].map(
    ([member, error]) => `\n  ${nameOf(member)}: ${textOf(error)}`,
  );
  const silent = asked.silent
    .filter((member) => !asked.errors.has(member))
    .map((member) => `\n  ${nameOf(member)}: no answer`);
  const have = `${asked.answers.size} of ${system.size} writers answered`;
  throw new CodedError(
    codeOf([...asked.errors.values()]),
    `${have}${[...told, ...silent].join("")}`,
  );
}

const nameOf = (member: number): string => `writer ${member}`;
const textOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** Returns the code that all refusals share if it tells the cause, else NO_QUORUM. */
function codeOf(errors: readonly unknown[]): string {
  const codes = new Set(errors.map((error) => (error as { code?: unknown }).code));
  const [only] = codes;
  const isTelling = codes.size === 1 && typeof only === "string" && telling.has(only);
  return isTelling ? only : "NO_QUORUM";
}

/** Bound: constant: three codes. */
const telling: ReadonlySet<string> = new Set(["NOT_PERMITTED", "OVER_QUOTA", "BAD_SIGNATURE"]);
