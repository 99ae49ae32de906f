import { mkdir, rm } from "node:fs/promises";
import { resolve } from "node:path";
import { run, transferHoursMax } from "../command.ts";
import { type Progress, SourceError } from "../source.ts";
import { isTemporary, temporaryDirectories, temporaryForm } from "./rsync-temporary.ts";

/** Exit code of rsync for a partial transfer, for example because files are missing. */
export const someMissing = 23;
/** Exit code of rsync if files disappeared while it read them. */
export const someVanished = 24;

/** Options for every connection. A silent source ends it, and the greeting of a source is no list of files. */
export const polite = ["--timeout=600", "--contimeout=60", "--no-motd"] as const;
/** Most paths that a note names. */
const namedMax = 5;
/** Most paths that are remembered of a kind. */
const pathsMax = 100_000;
/** Passes over a source whose files disappear meanwhile. They may only have been replaced. */
const passesMax = 2;

/**
 * Returns the address of exactly this directory, with a slash at its end. A daemon takes `a[1]` for a pattern, and would
 * send the directory `a1`.
 */
export function literal(address: string): string {
  const [, place = "", path = ""] = /^(rsync:\/\/[^/]+\/)(.*?)\/*$/.exec(address) ?? [];
  const isEscaped = /\\[*?[]/.test(path);
  return `${place}${isEscaped ? path : escaped(path)}/`;
}

/** Makes a directory the same as a module, except for files that the source itself is still receiving. */
export async function transfer(url: string, into: string, progress: Progress): Promise<void> {
  const { temporary, others } = await suspectsAt(url);
  tellAll(progress, "temporary files of rsync are left out", temporary);
  await mkdir(into, { recursive: true });
  // With a relative path, the source could send a link of that name, and rsync would remove files wherever it leads.
  const partial = `${resolve(into)}.partial`;
  const args = [...polite, ...how, `--partial-dir=${partial}`, "--", url, into];
  // A path in a rule is a pattern. Each rule ends with a zero byte.
  const input = Buffer.from(others.map((path) => `/${escaped(path)}\0`).join(""), "latin1");
  let vanished = await pass(args, input, progress).catch(async (error: unknown) => {
    // Some releases (Debian's 3.2.7-1+deb12u6) cannot continue a file from there, and would fail at it for ever.
    if (!/failed verification/.test(String(error))) throw error;
    progress.onNote?.("rsync could not continue an interrupted file, which is fetched again");
    await rm(partial, { recursive: true, force: true });
    return pass(args, input, progress);
  });
  for (let passes = 1; passes < passesMax && vanished.length > 0; passes++)
    vanished = await pass(args, input, progress);
  tellAll(progress, "files disappeared from the source during the import", vanished);
  await rm(partial, { recursive: true, force: true });
}

/** Runs a transfer. Returns the paths that disappeared meanwhile. */
async function pass(
  args: readonly string[],
  input: Uint8Array,
  progress: Progress,
): Promise<readonly string[]> {
  const vanished: string[] = [];
  await run("rsync", args, {
    input,
    fine: [someVanished],
    hoursMax: transferHoursMax,
    onLine: (line) => tell(line, progress),
    onErrorLine: (line) => {
      const [, path] = /^(?:file|directory) has vanished: "(.*)"/.exec(line) ?? [];
      if (path !== undefined) remember(vanished, plain(path));
    },
  }).catch(explain);
  return vanished;
}

const how = [
  ...["--recursive", "--links", "--times", "--executability", "--delete"],
  // Compares fractions of a second too: a file may change twice in one.
  "--modify-window=-1",
  ...["--from0", "--include-from=-"],
  // Hidden from the transfer only, so that such files in the target are deleted.
  ...[temporaryForm, ...temporaryDirectories.map((name) => `${name}/`)].map(
    (form) => `--filter=hide ${form}`,
  ),
  // What happened to a path (`recv` or `del.`), its length, and the path.
  ...["--outbuf=L", "--out-format=%o %l %n"],
];

/** Lists the files whose names have the form of rsync's temporary files. `others` are in Latin-1: one letter a byte. */
async function suspectsAt(
  url: string,
): Promise<{ readonly temporary: readonly string[]; readonly others: readonly string[] }> {
  const temporary: string[] = [];
  const others: string[] = [];
  const filters = ["--include=*/", `--include=${temporaryForm}`, "--exclude=*"];
  const listing = ["--recursive", "--links", "--list-only", "--no-human-readable", ...filters];
  await run("rsync", [...polite, ...listing, "--", url], {
    // The transfer itself reports what cannot be read.
    fine: [someMissing, someVanished],
    hoursMax: transferHoursMax,
    onLine: (line) => {
      const [, kind, mode = "", text = ""] = /^([dl-])(\S{9}) +\d+ \S+ \S+ (.*)$/.exec(line) ?? [];
      const path = bytesOf(kind === "l" ? text.replace(/ -> .*$/, "") : text);
      const name = path.slice(path.lastIndexOf("/") + 1);
      if (
        kind === "d"
          ? temporaryDirectories.includes(name)
          : isTemporary(name, mode.endsWith("------"))
      )
        remember(temporary, textOf(path));
      else if (kind !== undefined && kind !== "d") remember(others, path);
    },
  }).catch(explain);
  if (others.length === pathsMax)
    throw new SourceError(
      `${url} has more than ${pathsMax} files named like temporary files of rsync, such as ${JSON.stringify(textOf(others[0] ?? ""))}: import its directories one by one`,
    );
  return { temporary, others };
}

/** Adds a path, unless there are too many. */
export function remember(paths: string[], path: string): void {
  if (paths.length < pathsMax) paths.push(path);
}

/** Undoes how rsync prints bytes outside ASCII: `\#` and three octal digits. Returns one letter a byte. */
const bytesOf = (printed: string): string =>
  printed.replace(/\\#([0-7]{3})/g, (_, octal: string) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
const textOf = (bytes: string): string => Buffer.from(bytes, "latin1").toString();
const plain = (printed: string): string => textOf(bytesOf(printed));

/** A backslash escapes only in a pattern that has a wildcard (rsync(1), "PATTERN MATCHING RULES"). */
const escaped = (path: string): string =>
  /[*?[]/.test(path) ? path.replace(/[\\*?[]/g, "\\$&") : path;

/** Reports a line of rsync's output. Directories, which end with a slash, are no files. */
function tell(line: string, { onFile, onBytes, onOmitted }: Progress): void {
  const [, skipped] = /^skipping non-regular file "(.*)"$/.exec(line) ?? [];
  if (skipped !== undefined) return onOmitted?.(plain(skipped), "it is neither a file nor a link");
  const [, bytes, path] = /^recv (\d+) (.*[^/])$/.exec(line) ?? [];
  if (path === undefined) return;
  onFile?.(plain(path));
  onBytes?.(Number(bytes));
}

/** Notes what happened to some paths, and names the first. */
export function tellAll({ onNote }: Progress, what: string, paths: readonly string[]): void {
  if (paths.length === 0) return;
  const named = paths.slice(0, namedMax).map((path) => JSON.stringify(path));
  const more = paths.length > namedMax ? ` and ${paths.length - namedMax} more` : "";
  onNote?.(`${what}: ${named.join(", ")}${more}`);
}

/** Adds what the user can do. */
function explain(error: unknown): never {
  const said = error instanceof Error ? error.message : "";
  if (/auth failed/.test(said))
    throw new SourceError(
      `${said}\nuse the address rsync://USER@HOST/MODULE/, and set RSYNC_PASSWORD`,
    );
  throw error;
}
