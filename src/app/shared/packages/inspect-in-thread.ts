import type { Tinypool } from "tinypool";
import { CodedError } from "../../../core/base/index.ts";
import type { Inspection } from "./inspect-thread.ts";
import type { AptPlace, InspectedPackage, PackageFile } from "./package-format.ts";
import { readingMsMax } from "./read-budget.ts";

/** Time for the thread to start, and to notice by itself that the budget is used up, milliseconds. */
const graceMs = 10_000;
let pool: Promise<Tinypool> | undefined;

async function openPool(): Promise<Tinypool> {
  const { Tinypool } = await import("tinypool");
  const filename = new URL("./inspect-thread.js", import.meta.url).href;
  return new Tinypool({ filename, execArgv: [], minThreads: 1, maxThreads: 1 });
}

/** Like `inspectPackage`, for a process that also runs a host. The thread is ended if it exceeds the time budget. */
export async function inspectInThread(
  file: PackageFile,
  place: AptPlace,
): Promise<InspectedPackage | undefined> {
  pool ??= openPool();
  const signal = AbortSignal.timeout(
    Math.min(2 ** 31 - 1, Math.ceil(readingMsMax(file.size)) + graceMs),
  );
  const result: Inspection = await (await pool)
    .run([file, place], { name: "inspect", signal })
    .catch((error: Error) => ({
      code: "BAD_PACKAGE",
      message: `${JSON.stringify(file.file)} is not a valid package: ${signal.aborted ? "reading it takes too long" : error.message}`,
    }));
  if ("found" in result) return result.found;
  throw new CodedError(
    result.code === "BAD_PACKAGE" ? "BAD_PACKAGE" : "BAD_LOCAL_TREE",
    result.message,
  );
}
