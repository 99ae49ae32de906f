// Temporary directories of the test scripts. They are removed at exit, also after a signal.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

// The default action would skip the exit handlers.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));

export function temporaryDirectory(prefix) {
  const path = mkdtempSync(join(tmpdir(), prefix));
  // A process that was just killed may still write there.
  process.on("exit", () => rmSync(path, { recursive: true, force: true, maxRetries: 3 }));
  return path;
}
