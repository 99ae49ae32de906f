import { campaign, type Job } from "../campaign.ts";
import { type FaultKind, type Plan, type PlanOptions, planOf } from "./plan.ts";

/** The smallest form of a failing seed that was found. */
interface ShrinkResult {
  readonly options: PlanOptions;
  readonly failure: string;
}

/**
 * Simplifies a failing seed: turns kinds of fault off one by one, then shortens the fault phase. Keeps each step after
 * which the same invariant still fails. Returns undefined if the seed passes.
 */
export async function shrink({ seed, options }: Job): Promise<ShrinkResult | undefined> {
  const failure = await runIsolated({ seed, options });
  if (failure === undefined) return undefined;
  let best = { options, failure };
  const attempt = async (next: PlanOptions): Promise<void> => {
    const failure = await runIsolated({ seed, options: next });
    if (failure !== undefined && invariantOf(failure) === invariantOf(best.failure))
      best = { options: next, failure };
  };
  for (const kind of planOf(seed, options).faultKinds)
    await attempt({ ...best.options, off: [...(best.options.off ?? []), kind] });
  for (const stormMs of [20_000, 10_000, 5000]) await attempt({ ...best.options, stormMs });
  return best;
}

/** Runs a seed in its own thread, so that a crash of the simulation ends only that thread. Returns its failure. */
async function runIsolated(job: Job): Promise<string | undefined> {
  const { failures } = await campaign({ jobs: [job].values() });
  return failures[0]?.failure;
}

function invariantOf(failure: string): string | undefined {
  return failure.split(" ")[0];
}

/** Returns the command that repeats a seed. */
export function commandOf(plan: Pick<Plan, "seed">, options: PlanOptions): string {
  const { epochs, registers, stress, consensus, protocol, n, adversary, stormMs, cheats, readers } =
    options;
  const storm = stormMs === undefined ? undefined : stormMs / 1000;
  const flags = {
    epochs,
    registers,
    stress,
    consensus,
    protocol,
    writers: n,
    adversary,
    storm,
    cheats,
    readers,
  };
  const given = Object.entries(flags).filter(([, value]) => value !== undefined);
  const parts = [
    `smalti simulate --seed ${plan.seed}`,
    ...given.map(([name, value]) => (value === true ? `--${name}` : `--${name} ${value}`)),
  ];
  const { fault } = options;
  if (fault !== undefined) parts.push(`--fault ${fault.what}@${fault.host}:${fault.step}`);
  const off: readonly FaultKind[] = options.off ?? [];
  if (off.length > 0) parts.push(`--off ${off.join(",")}`);
  return parts.join(" ");
}
