import { Prng } from "../../src/core/base/index.ts";
import { lyingSource } from "../adversaries/lying-source.ts";
import { Rewriter } from "../adversaries/rewrite.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochWorld } from "./epoch-world.ts";

/** What a faulty writer does on its links, in every epoch. All but the dead one also lie as a source. */
export const fates = ["dead", "voting", "mute", "withholding", "rewriting"] as const;
export type Fate = (typeof fates)[number];

/** Makes a host faulty forever. It is never healed, and nothing may depend on it. */
export function makeFaulty(
  world: EpochWorld,
  host: EpochHost,
  { fate, tactic, onLie }: { fate: Fate; tactic?: string; onLie: (tactic: string) => void },
): void {
  host.fate = fate;
  if (fate === "dead") return host.destroy();
  const random = new Prng(world.random.next());
  const positionsOf = (name: string): readonly number[] => {
    const { epoch, machine, writer } = world.host(name);
    const { commit, log } = machine?.state ?? {};
    return [epoch, commit?.index ?? 0, log?.size ?? 0, writer?.vitals.round ?? 0];
  };
  world.compromise(host.name);
  host.lie(lyingSource({ random, positionsOf, onLie }, tactic));
  const rewriter = new Rewriter(random);
  host.outgoing = (frame, to) => {
    // The victim of withholding is the one that lags: the others then need this writer.
    const isLagging = world.writers.some(
      ({ machine }) => (machine?.state.commit.index ?? 0) > (to.machine?.state.commit.index ?? 0),
    );
    if (fate === "mute" || (fate === "withholding" && isLagging)) return undefined;
    const isRewritten = fate === "rewriting" && random.chance(0.1);
    return isRewritten ? rewriter.rewrite(frame, positionsOf(to.name)) : frame;
  };
}
