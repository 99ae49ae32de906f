/** The routes from which a host catches up. */
export const sourceRoutes = ["hops", "commits", "offer", "pieces"] as const;
export type SourceRoute = (typeof sourceRoutes)[number];

/** Route → a tactic of `sim/adversaries/lying-source.ts`, or `any` for one that the liar draws. Others are honest. */
export type SourceLies = Readonly<Partial<Record<SourceRoute, string>>>;

/** Control over a host that lies to those that catch up, and is honest otherwise. */
export interface SourceLiar {
  /** Chooses the host. It must not have started yet. */
  appoint(host: string, seed: number): void;
  /** Replaces its lies. Responses that have begun go on. */
  tell(lies: SourceLies): void;
}
