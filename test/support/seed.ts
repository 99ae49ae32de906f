/**
 * Returns and prints the seed of a randomised test. It is the same in each run, so that failures come from changes of
 * the code. `SMALTI_SEED=random` draws another one, and a printed seed repeats its run.
 */
export function seedOf(name: string): number {
  const given = process.env["SMALTI_SEED"];
  const seed = given === "random" ? Math.floor(Math.random() * 2 ** 31) : Number(given ?? 1);
  process.stderr.write(`# ${name}: SMALTI_SEED=${seed}\n`);
  return seed;
}
