// Small seeds in which faults are planted. Each returns how it fails.
import {
  faultKinds,
  type Plan,
  type PlanOptions,
  planOf,
  runEpochs,
  runPlan,
  runRegisters,
  type World,
} from "../../../sim/index.ts";

type Seed = () => Promise<string | undefined>;

function planned(plan: Plan, watch?: (world: World) => void): Seed {
  return async () => (await runPlan(plan, watch)).failure;
}

function calm(options: PlanOptions = {}): Plan {
  const base = { n: 4, cheats: 0, readers: 1, off: faultKinds, stormMs: 8000 };
  const plan = planOf(940048, { ...base, consensus: "pbft", ...options });
  return { ...plan, everyMs: 400, liars: new Map() };
}

function cutPower({ scheduler, writers }: World): void {
  scheduler.after(6000, () => {
    for (const writer of writers) writer.crash("power");
  });
}

export const committeeSeeds = {
  calm: planned(calm()),
  dag: planned(planOf(820017)),
  "power cut": planned(calm(), cutPower),
  "dead primary": planned(calm(), ({ scheduler, writers }) =>
    scheduler.after(4000, () => writers[0]?.crash("kill")),
  ),
  contention: planned({ ...calm(), everyMs: 100 }),
  equivocator: planned(calm({ consensus: "dag", cheats: 1, adversary: "equivocator" })),
  // Nothing needs to be planted here. See `stress.test.ts`.
  "fork bomb": async () =>
    (await runPlan(planOf(20080, { stress: true }))).expected?.failure.replace(":", ""),
  small: planned(planOf(771054, { stress: true, consensus: "pbft" })),
  bulky: planned(planOf(6, { stress: true, consensus: "pbft" })),
  "bulky with a reader": planned({ ...planOf(6, { stress: true, consensus: "pbft" }), readers: 1 }),
} satisfies Record<string, Seed>;

function withEpochs(seed: number, options: PlanOptions): Seed {
  return async () => (await runEpochs(seed, options)).violation;
}

export const epochSeeds = {
  absence: withEpochs(3, { stress: true, consensus: "pbft" }),
  "dag absence": withEpochs(3, { stress: true, consensus: "dag" }),
  "long absence": withEpochs(5, { stress: true, consensus: "pbft" }),
  changes: withEpochs(106, { consensus: "pbft", protocol: 5 }),
  contest: withEpochs(14, { consensus: "pbft" }),
} satisfies Record<string, Seed>;

export const registerSeeds = {
  registers: async () => (await runRegisters(3)).violation,
} satisfies Record<string, Seed>;
