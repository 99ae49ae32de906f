import { ConfigError } from "../../shared/genesis/index.ts";

/** A request for a new threshold key. Hosts accept a repeated request only as `create` with `--allow-absent`. */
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
  if (isFinished) throw new ConfigError("USAGE", `key ${name} already exists; see: smalti key ls`);
  if (command === "create" && allowsAbsent) return;
  const advice =
    command === "create"
      ? ". To finish it without writers that are down, run this command again with --allow-absent"
      : "";
  throw new ConfigError(
    "USAGE",
    `the writers are still generating key ${name}; see: smalti key ls${advice}`,
  );
}

/** Formats the progress message that names the writers whose confirmations are missing, and what to do. */
export function waitingText(
  { command, allowsAbsent }: KeyRequest,
  writers: readonly string[],
): string {
  const advice =
    command === "create" && !allowsAbsent ? ", or run this command again with --allow-absent" : "";
  return `waiting for ${writers.join(", ")} to confirm their shares: start or replace them${advice}. Key generation continues if you interrupt this command`;
}
