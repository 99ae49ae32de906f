import { printLine } from "./output.ts";

/** Abbreviates the keys of builders. */
export function buildersText(builders: readonly string[]): string {
  return builders.map((key) => key.slice(0, 16)).join(", ");
}

/** Prints the builders of an update, if it has any. */
export function printBuilders(builders: readonly string[] | undefined): void {
  if (builders !== undefined) printLine(`builders: ${buildersText(builders)}`);
}
