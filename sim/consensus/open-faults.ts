import type { Plan } from "./plan.ts";

/** What a seed has shown when a check fails at `host`. */
interface Observation {
  readonly plan: Plan;
  readonly misbehaviours: ReadonlyMap<string, number>;
  readonly host: string;
}

/** A fault of an algorithm that is known and not repaired. `docs/concepts/consensus.md` describes each. */
interface OpenFault {
  readonly name: string;
  /** The bounds on usage that it exceeds. No open fault excuses a failure of safety or of progress. */
  readonly checks: readonly `U-${string}`[];
  readonly explains: (observation: Observation) => boolean;
}

const dagFaults: readonly OpenFault[] = [
  {
    name: "fork bomb",
    checks: ["U-retained", "U-heap"],
    explains: ({ misbehaviours }) => misbehaviours.has("forger: builds on a partner's twin"),
  },
  {
    name: "filled blocks",
    checks: ["U-checks"],
    explains: ({ misbehaviours }) => misbehaviours.has("forger: costly payload"),
  },
  {
    name: "slow uplink",
    checks: ["U-sent"],
    explains: ({ plan, host }) => plan.stress?.lines.get(host)?.up !== undefined,
  },
];

/** The name of an open fault, and the failure that it caused. */
export interface ExpectedFailure {
  readonly fault: string;
  readonly failure: string;
}

/** Returns the name of the open fault that explains an exceeded bound, if one does. `detail` begins with the host. */
export function openFaultBehind(
  failed: string,
  detail: string,
  { plan, misbehaviours }: Omit<Observation, "host">,
): string | undefined {
  const [host = ""] = detail.split(" ");
  const faults = plan.consensus === "dag" ? dagFaults : [];
  return faults.find(
    ({ checks, explains }) =>
      checks.some((check) => check === failed) && explains({ plan, misbehaviours, host }),
  )?.name;
}
