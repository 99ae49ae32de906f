import { createInterface } from "node:readline";
import { CodedError } from "../../../core/base/index.ts";
import {
  callStreaming,
  type FsckLine,
  type FsckReport,
  fsckRoute,
} from "../../shared/api/index.ts";
import { ServerError } from "../../shared/http/index.ts";

/** Longest silence of a host, which sends a line every second. Milliseconds. */
const timeoutMs = 120_000;

/**
 * Has the host at an admin URL check its data. Returns `undefined` if no host answers there, if it is of an earlier
 * release, or if it uses another directory. Throws the host's error, or STOPPED if the host ends during the check.
 */
export async function requestCheck(
  admin: string,
  request: { readonly directory: string; readonly repair: boolean },
  onFiles: (files: number) => void,
): Promise<FsckReport | undefined> {
  const options = { body: JSON.stringify(request), timeoutMs };
  const response = await callStreaming(admin, fsckRoute, {}, options).catch((error: unknown) => {
    if (error instanceof ServerError && error.status >= 400 && error.status !== 404) throw error;
  });
  if (response === undefined) return undefined;
  const last = await lastLine(response.body, onFiles).catch(() => undefined);
  if (last === undefined)
    throw new CodedError("STOPPED", "the host stopped or fell silent during the check; try again");
  if ("report" in last) return last.report;
  throw new CodedError(last.code, last.message);
}

async function lastLine(
  input: NodeJS.ReadableStream,
  onFiles: (files: number) => void,
): Promise<Exclude<FsckLine, { readonly files: number }> | undefined> {
  for await (const text of createInterface({ input })) {
    const line = JSON.parse(text) as FsckLine;
    if (!("files" in line)) return line;
    onFiles(line.files);
  }
  return undefined;
}
