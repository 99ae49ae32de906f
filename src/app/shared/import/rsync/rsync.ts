import { isUtf8 } from "node:buffer";
import { mkdir, rm } from "node:fs/promises";
import { resolve } from "node:path";
import { currentBandwidth } from "../../http/index.ts";
import { type Failure, run, transferHoursMax } from "../command.ts";
import { withRetries } from "../retries.ts";
import type { ImportProgress } from "../source.ts";
import { SourceError } from "../source-error.ts";
import { PassProgress } from "./rsync-progress.ts";
import { isTemporary, temporaryDirectories, temporaryPattern } from "./rsync-temporary.ts";

/** Exit code of rsync for a partial transfer, for example because files are missing. */
export const exitPartialTransfer = 23;
/** Exit code of rsync if files disappeared while it read them. */
export const exitFilesVanished = 24;

/** Exit codes of rsync for a connection that broke, fell silent or could not be made. */
const connectionExitCodes: readonly (number | null)[] = [10, 12, 30, 35];

export const isRefusal = (errorOutput: string): boolean => /configured to refuse/.test(errorOutput);

/**
 * Which of its processes fails first decides the exit code. A daemon at its limit of connections is only busy. Files of
 * the same name share one unfinished file, which the second then misses.
 */
export const isTransient = ({ exitCode, errorOutput, hasTimedOut }: Failure): boolean =>
  !isRefusal(errorOutput) &&
  (hasTimedOut ||
    connectionExitCodes.includes(exitCode) ||
    /connection unexpectedly closed|Connection reset by peer|max connections \(|no basis file/.test(
      errorOutput,
    ));

/** Options for every connection: time out on a silent source, and keep its greeting out of the list of files. */
export function connectionFlags(): readonly string[] {
  const { bytesPerSecond } = currentBandwidth().inbound;
  const limit = bytesPerSecond > 0 ? [`--bwlimit=${Math.round(bytesPerSecond / 1024)}`] : [];
  return ["--timeout=600", "--contimeout=60", "--no-motd", ...limit];
}
/** Maximum number of paths that a note lists. */
const listedMax = 5;
/** Maximum number of paths collected in one list. */
export const pathsMax = 100_000;
/** Maximum number of passes over a source whose files vanish during the transfer. They may only have been replaced. */
const passesMax = 2;

/**
 * Returns the URL of exactly this directory, with a trailing slash. A daemon treats `a[1]` as a pattern, and would send
 * the directory `a1`.
 */
export function escapeModuleUrl(address: string): string {
  const [, origin = "", path = ""] = /^(rsync:\/\/[^/]+\/)(.*?)\/*$/.exec(address) ?? [];
  const isEscaped = /\\[*?[]/.test(path);
  return `${origin}${isEscaped ? path : escapePattern(path)}/`;
}

/** Mirrors a module into a directory, except for files that the source itself is still receiving. */
export async function transfer(
  url: string,
  directory: string,
  progress: ImportProgress,
): Promise<void> {
  const { temporary, others } = await withRetries(() => listTemporaryCandidates(url), {
    hasProgressed: () => false,
  });
  reportPaths(progress, "temporary files of rsync are left out", temporary);
  await mkdir(directory, { recursive: true });
  // With a relative path, the source could send a link of that name, and rsync would remove files wherever it leads.
  const partial = `${resolve(directory)}.partial`;
  // Rules for the sender only, so that a newly excluded file leaves the directory.
  const rules = (progress.filter?.rules ?? []).map(
    ({ action, pattern }) => `--filter=${action === "include" ? "show" : "hide"} ${pattern}`,
  );
  // An inclusion must not show temporary files, so it and what follows it come after our own rules.
  const firstShown = [...rules, "--filter=show"].findIndex((rule) =>
    rule.startsWith("--filter=show"),
  );
  const args = [
    ...connectionFlags(),
    ...rules.slice(0, firstShown),
    ...transferFlags,
    ...rules.slice(firstShown),
    `--partial-dir=${partial}`,
    "--",
    url,
    directory,
  ];
  // A path in a rule is a pattern. Each rule ends with a zero byte.
  const input = Buffer.from(others.map((path) => `/${escapePattern(path)}\0`).join(""), "latin1");
  const complete = (): Promise<readonly string[]> => runToEnd({ args, input, partial }, progress);
  let vanished = await complete();
  for (let passes = 1; passes < passesMax && vanished.length > 0; passes++)
    vanished = await complete();
  reportPaths(progress, "files disappeared from the source during the import", vanished);
  await rm(partial, { recursive: true, force: true });
}

/** Returns the arguments and the input with which rsync fetches some files below an escaped URL into a directory. */
export function listedFiles(
  url: string,
  directory: string,
  paths: readonly string[],
): { readonly args: readonly string[]; readonly input: string } {
  // The daemon of rsync 3.5.0 finds listed files only from the root of its module. `/./` ends the part that is not copied.
  const [, root = "", escaped = ""] = /^(rsync:\/\/[^/]+\/[^/]+\/)(.*)$/s.exec(url) ?? [];
  const prefix = /\\[*?[]/.test(escaped) ? escaped.replace(/\\(.)/gs, "$1") : escaped;
  return {
    args: ["--executability", "--files-from=-", "--from0", "--", root, directory],
    input: paths.map((path) => `${prefix}./${path}\0`).join(""),
  };
}

/** How rsync is run for a transfer. */
interface Invocation {
  readonly args: readonly string[];
  readonly input: Uint8Array;
  /** The directory for unfinished files. */
  readonly partial: string;
}

/** Runs a transfer, and resumes it after broken connections. Returns the paths that disappeared meanwhile. */
function runToEnd(invocation: Invocation, progress: ImportProgress): Promise<readonly string[]> {
  const passes = new PassProgress(invocation.partial);
  const onBytes = (bytes: number): void => {
    passes.noteFile(bytes);
    progress.onBytes?.(bytes);
  };
  const pass = (): Promise<readonly string[]> => runPass(invocation, { ...progress, onBytes });
  const attempt = (): Promise<readonly string[]> =>
    pass().catch(async (error: unknown) => {
      // A pass that fails may have changed paths that it has not reported.
      progress.onChanged?.(undefined);
      // Some releases (Debian's 3.2.7-1+deb12u6) cannot resume a file from the partial directory, and would fail forever.
      if (!/failed verification/.test(String(error))) throw error;
      progress.onNote?.("rsync could not resume an interrupted file; fetching it again");
      await rm(invocation.partial, { recursive: true, force: true });
      await passes.endPass();
      return pass();
    });
  return withRetries(attempt, { hasProgressed: () => passes.endPass() });
}

async function runPass(
  { args, input }: Invocation,
  progress: ImportProgress,
): Promise<readonly string[]> {
  const vanished: string[] = [];
  await run("rsync", args, {
    input,
    allowedExitCodes: [exitFilesVanished],
    isTransient,
    hoursMax: transferHoursMax,
    onLine: (line) => reportLine(line, progress),
    onErrorLine: (line) => {
      const [, path] = /^(?:file|directory) has vanished: "(.*)"/.exec(line) ?? [];
      if (path !== undefined) addBounded(vanished, unescapePath(path));
    },
  }).catch(rethrowWithAdvice);
  return vanished;
}

const transferFlags = [
  "--recursive",
  "--links",
  "--times",
  "--executability",
  "--delete",
  // Compares fractions of a second too: a file may change twice in one.
  "--modify-window=-1",
  "--from0",
  "--include-from=-",
  // Hidden from the transfer only, so that such files in the target are deleted.
  ...temporaryDirectories.map((name) => `--filter=hide ${name}/`),
  // No other directory is temporary, whatever its name.
  `--filter=show ${temporaryPattern}/`,
  `--filter=hide ${temporaryPattern}`,
  // What happened to a path (`recv` or `del.`), its length, what changed, and the path. Without `%i`, rsync would not
  // report a change of permissions.
  "--outbuf=L",
  "--out-format=%o %l %i|%n",
];

/** Lists the files that are named like rsync's temporary files. `others` are in Latin-1: one character per byte. */
async function listTemporaryCandidates(
  url: string,
): Promise<{ readonly temporary: readonly string[]; readonly others: readonly string[] }> {
  const temporary: string[] = [];
  const others: string[] = [];
  const filters = ["--include=*/", `--include=${temporaryPattern}`, "--exclude=*"];
  const listing = ["--recursive", "--links", "--list-only", "--no-human-readable", ...filters];
  await run("rsync", [...connectionFlags(), ...listing, "--", url], {
    // The transfer itself reports what cannot be read.
    allowedExitCodes: [exitPartialTransfer, exitFilesVanished],
    isTransient,
    hoursMax: transferHoursMax,
    onLine: (line) => {
      const [, kind, mode = "", text = ""] = /^([dl-])(\S{9}) +\d+ \S+ \S+ (.*)$/.exec(line) ?? [];
      const path = unescapeBytes(kind === "l" ? text.replace(/ -> .*$/, "") : text);
      const name = path.slice(path.lastIndexOf("/") + 1);
      if (
        kind === "d"
          ? temporaryDirectories.includes(name)
          : isTemporary(name, mode.endsWith("------"))
      )
        addBounded(temporary, latin1ToUtf8(path));
      else if (kind !== undefined && kind !== "d") addBounded(others, path);
    },
  }).catch(rethrowWithAdvice);
  if (others.length === pathsMax)
    throw new SourceError(
      `${url} has more than ${pathsMax} files named like temporary files of rsync, such as ${JSON.stringify(latin1ToUtf8(others[0] ?? ""))}: import its directories one by one`,
    );
  return { temporary, others };
}

/** Adds a path, unless there are too many. */
export function addBounded(paths: string[], path: string): void {
  if (paths.length < pathsMax) paths.push(path);
}

/** Undoes rsync's escaping of bytes outside ASCII: `\#` and three octal digits. Returns one character per byte. */
const unescapeBytes = (printed: string): string =>
  printed.replace(/\\#([0-7]{3})/g, (_, octal: string) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
const latin1ToUtf8 = (bytes: string): string => Buffer.from(bytes, "latin1").toString();
const unescapePath = (printed: string): string => latin1ToUtf8(unescapeBytes(printed));

/** A backslash escapes only in a pattern that has a wildcard (rsync(1), "PATTERN MATCHING RULES"). */
const escapePattern = (path: string): string =>
  /[*?[]/.test(path) ? path.replace(/[\\*?[]/g, "\\$&") : path;

/** Reports a line of rsync's output. The path of a directory ends with a slash. */
function reportLine(line: string, progress: ImportProgress): void {
  const [, skipped] = /^skipping non-regular file "(.*)"$/.exec(line) ?? [];
  if (skipped !== undefined)
    return progress.onOmitted?.(unescapePath(skipped), "it is neither a file nor a link");
  const [, bytes, item = "", printed] = /^(?:recv|del\.) (\d+) ([^|]+)\|(.*)$/.exec(line) ?? [];
  if (printed === undefined) return progress.onChanged?.(undefined);
  // A tree has no times or permissions of directories.
  if (item.startsWith(".d") || printed === "./") return;
  const name = Buffer.from(unescapeBytes(printed).replace(/\/$/, ""), "latin1");
  progress.onChanged?.(isUtf8(name) ? name.toString() : undefined);
  if (!/^[>c][^d]/.test(item)) return;
  progress.onFile?.(name.toString());
  progress.onBytes?.(Number(bytes));
}

/** Emits a note on what happened to some paths, and lists the first few. */
export function reportPaths(
  { onNote }: ImportProgress,
  event: string,
  paths: readonly string[],
): void {
  if (paths.length === 0) return;
  const listed = paths.slice(0, listedMax).map((path) => JSON.stringify(path));
  const more = paths.length > listedMax ? ` and ${paths.length - listedMax} more` : "";
  onNote?.(`${event}: ${listed.join(", ")}${more}`);
}

/** Rethrows an error, with advice if authentication failed. */
export function rethrowWithAdvice(error: unknown): never {
  const message = error instanceof Error ? error.message : "";
  if (/auth failed/.test(message))
    throw new SourceError(
      `${message}\nuse the address rsync://USER@HOST/MODULE/, and set RSYNC_PASSWORD`,
    );
  throw error;
}
