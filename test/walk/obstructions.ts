import type { Prng } from "../../src/core/base/index.ts";
import type { Model } from "./model.ts";

/**
 * How a host can hold up a request. `readsSlowly` and `sendsSlowly` keep 100 kB/s, `trickles` sends two bytes a second,
 * and `lies` alters the last byte of its response, or acknowledges an upload that it has discarded.
 */
export const tactics = ["silent", "readsSlowly", "sendsSlowly", "trickles", "lies"] as const;

/** A host that holds up HTTP requests. It is honest otherwise. */
export interface Obstruction {
  readonly host: string;
  /** Returns the tactic for a request, if any. `route` is its method and its path, without digests and numbers. */
  readonly tacticFor: (route: string) => (typeof tactics)[number] | undefined;
}

/** The parts of a walk's world that an obstruction concerns. */
interface Scene {
  readonly model: Model;
  readonly ground: { readonly obstruct?: (obstruction: Obstruction) => void };
  readonly typed: string[];
}

/** The walk itself asks for this to learn whether a host is up. */
const statusRoute = "GET /.smalti/status.json";

/** Lets the liar hold up two of three kinds of requests during a step, if the walk has such a liar. */
export function drawObstruction({ model, ground, typed }: Scene, random: Prng): void {
  const [host] = model.liars;
  if (model.lie !== "obstructs" || host === undefined) return;
  const drawn = new Map<string, ReturnType<Obstruction["tacticFor"]>>([[statusRoute, undefined]]);
  const tacticFor: Obstruction["tacticFor"] = (route) => {
    if (drawn.has(route)) return drawn.get(route);
    const tactic = random.below(3) > 0 ? tactics[random.below(tactics.length)] : undefined;
    if (tactic !== undefined) typed.push(`# ${host} ${tactic}: ${route}`);
    drawn.set(route, tactic);
    return tactic;
  };
  ground.obstruct?.({ host, tacticFor });
}
