import { ConfigError } from "../../app/shared/genesis/index.ts";

/** A command that begins a threshold key. Hosts accept it again only as `create` with `--allow-absent`. */
export interface KeyRequest {
  readonly name: string;
  readonly command: "create" | "import";
  readonly allowsAbsent: boolean;
}

/** Throws USAGE for a request that names an existing key, unless it lets an unfinished one finish. */
export function refuseRepeat(
  { name, command, allowsAbsent }: KeyRequest,
  isFinished: boolean,
): void {
  if (isFinished)
    throw new ConfigError("USAGE", `there is a key ${name} already; see: smalti key ls`);
  if (command === "create" && allowsAbsent) return;
  const advice =
    command === "create"
      ? ". To finish it without writers that are down, run this command again with --allow-absent"
      : "";
  throw new ConfigError(
    "USAGE",
    `the writers are still making key ${name}; see: smalti key ls${advice}`,
  );
}

/** Tells the user whose confirmations a request waits for, and what to do. */
export function waitingText(
  { command, allowsAbsent }: KeyRequest,
  writers: readonly string[],
): string {
  const advice =
    command === "create" && !allowsAbsent ? ", or run this command again with --allow-absent" : "";
  return `waiting for ${writers.join(", ")} to confirm their shares: start or replace them${advice}. The writers go on if you end this command`;
}
