/**
 * The time of a commit is that of its leader's parents. After a pause they are old, and a faulty leader could add a new
 * message. So a writer's first blocks after a pause abstain: they reference the leaders, as the next round requires, but
 * do not vote for them (`dag.md`, "Order time").
 *
 * A block abstains by giving an odd number of milliseconds as its time. A new header field would make earlier releases
 * take an honest block for evidence against its author.
 */

/** Rounds after its first one in which a writer that resumes still abstains. */
export const abstainingRounds = 2;

/** The time that a block states, given its author's clock. */
export function blockTime(clockMs: number, abstains: boolean): number {
  return clockMs - (clockMs % 2) + Number(abstains);
}

/** Whether the block with this time abstains. */
export function isAbstention(tsMs: number): boolean {
  return tsMs % 2 === 1;
}
