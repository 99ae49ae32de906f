/** Maximum number of names that a message lists. */
const listedMax = 10;

/** Lists the first of some names. */
export function formatNames(names: readonly string[]): string {
  const more = names.length - listedMax;
  return `${names.slice(0, listedMax).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

/** Reports the dependencies of imported packages that are not among them. */
export function noteOmittedDependencies(
  needed: ReadonlySet<string>,
  imported: ReadonlyMap<string, unknown>,
  onNote: ((text: string) => void) | undefined,
): void {
  const omitted = [...needed]
    .filter((name) => !imported.has(name))
    .map((name) => name.slice(0, 214));
  if (omitted.length > 0)
    onNote?.(
      `this import leaves out the dependencies ${formatNames(omitted.sort())}; to get all that a project needs, use --lock`,
    );
}
