import type { Plan } from "./plan.ts";

/** A fault of an algorithm that is known and not repaired. `SECURITY.md` describes each. */
interface OpenFault {
  readonly name: string;
  /** The checks that it fails. */
  readonly checks: readonly string[];
  /** Whether a seed has all that the fault needs. */
  readonly isPossible: (plan: Plan, misbehaviours: ReadonlyMap<string, number>) => boolean;
}

const hasSlowWriter = ({ stress }: Plan, direction: "up" | "down"): boolean =>
  [...(stress?.lines ?? [])].some(
    ([id, line]) => id.startsWith("w") && line[direction] !== undefined,
  );

const dagFaults: readonly OpenFault[] = [
  {
    name: "fork bomb",
    checks: ["U-retained"],
    isPossible: (_, misbehaviours) => misbehaviours.has("forger: builds on a partner's twin"),
  },
  {
    name: "filled blocks",
    checks: ["U-checks"],
    isPossible: (_, misbehaviours) => misbehaviours.has("forger: costly payload"),
  },
  {
    name: "slow uplink",
    checks: ["U-sent", "I24", "L"],
    isPossible: (plan) => hasSlowWriter(plan, "up") && (plan.stress?.bulkBytes ?? 0) > 0,
  },
];

/** Returns the name of the open fault that explains a failure, if one does. No such fault breaks safety. */
export function openFaultBehind(
  failure: string,
  {
    plan,
    misbehaviours,
  }: { readonly plan: Plan; readonly misbehaviours: ReadonlyMap<string, number> },
): string | undefined {
  const [check = ""] = failure.split(" ");
  const faults = plan.consensus === "dag" ? dagFaults : [];
  return faults.find(
    ({ checks, isPossible }) => checks.includes(check) && isPossible(plan, misbehaviours),
  )?.name;
}
