/** Remembers recent actions, so that no client can make a host repeat one at will. Each actor has its own quota. */
export class RecentActions {
  readonly #ttlMs: number;
  readonly #actionsMax: number;
  /**
   * Actor → action → when it was performed. Bound: set by the owner, for 10 s each: 64 membership changes per
   * administrator and 64 approvals per publisher (further requests get 503), and 1024 key lookups in `SourceKeys`.
   */
  readonly #byActor = new Map<string, Map<string, number>>();

  /** `actionsMax` is the number of actions remembered for each actor. The caller bounds the number of actors. */
  constructor(ttlMs: number, actionsMax: number) {
    this.#ttlMs = ttlMs;
    this.#actionsMax = actionsMax;
  }

  /**
   * Returns `new` if the caller should act now, `done` if it performed this action recently, and `full` if the actor's
   * quota is used up.
   */
  begin(action: string, actor = ""): "new" | "done" | "full" {
    const nowMs = performance.now();
    this.#expire(nowMs - this.#ttlMs);
    const actions = this.#byActor.get(actor) ?? new Map<string, number>();
    if (actions.has(action)) return "done";
    if (actions.size >= this.#actionsMax) return "full";
    this.#byActor.set(actor, actions.set(action, nowMs));
    return "new";
  }

  #expire(beforeMs: number): void {
    for (const [actor, actions] of this.#byActor) {
      // The map is ordered by time.
      for (const [action, atMs] of actions) {
        if (atMs >= beforeMs) break;
        actions.delete(action);
      }
      if (actions.size === 0) this.#byActor.delete(actor);
    }
  }
}
