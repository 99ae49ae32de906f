import { closeSync } from "node:fs";
import { isatty } from "node:tty";

/** Keeps the process running after SIGHUP, which log rotation and a closing terminal send. */
export function surviveHangup(): void {
  process.on("SIGHUP", () => undefined);
  const terminals = [0, 1, 2].filter((fd) => isatty(fd));
  // Node aborts at its exit if it cannot restore the settings of a terminal, unless the descriptor is closed.
  process.once("exit", () => {
    for (const fd of terminals) if (!isatty(fd)) closeSync(fd);
  });
}
