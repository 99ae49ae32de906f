import picocolors from "picocolors";

/** Whether to print colours: on a terminal, unless `NO_COLOR` is set, or anywhere if `FORCE_COLOR` asks for them. */
export function hasColours(stream: { readonly isTTY?: boolean }, { env } = process): boolean {
  const { FORCE_COLOR: forced, NO_COLOR: none, TERM: terminal } = env;
  if (forced !== undefined && forced !== "") return forced !== "0" && forced !== "false";
  if (none !== undefined && none !== "") return false;
  return stream.isTTY === true && terminal !== "dumb";
}

/** Colours and styles for terminal output. */
export const pc: ReturnType<typeof picocolors.createColors> = picocolors.createColors(
  hasColours(process.stdout) || hasColours(process.stderr),
);
