import { isUtf8 } from "node:buffer";
import { createReadStream } from "node:fs";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { parsePath } from "../../core/mirror/index.ts";

/** Limits on a list, which is held in memory. */
const listMax = { bytes: 256 * 1024 * 1024, lines: 4_000_000 };

/**
 * Reads the list of `--files-from`; `-` is standard input. Returns its distinct paths, without `.` and empty
 * components. Reports those that a tree cannot store to `onOmitted`.
 */
export async function readPathList(
  file: string,
  {
    isNulSeparated,
    onOmitted,
  }: {
    readonly isNulSeparated: boolean;
    readonly onOmitted: (path: string, reason: string) => void;
  },
): Promise<readonly string[]> {
  const bytes = await readList(file);
  if (!isNulSeparated && bytes.includes(0))
    throw new ConfigError(
      "USAGE",
      `the list ${file} has NUL bytes; if they separate its paths, add --from0, and otherwise save it as UTF-8`,
    );
  // Latin-1 keeps every byte, so that one name that is not UTF-8 can be told from the others.
  const text = bytes.toString("latin1");
  const lines = isNulSeparated
    ? text.split("\0", listMax.lines + 1)
    : text.replace(/^\xef\xbb\xbf/, "").split(/\r\n?|\n/, listMax.lines + 1);
  if (lines.length > listMax.lines)
    throw new ConfigError(
      "USAGE",
      `the list ${file} has over 4 million lines; publish it in parts`,
    );
  const paths = new Set<string>();
  for (const line of lines) {
    const raw = Buffer.from(line, "latin1");
    const path = normalise(raw.toString(), file);
    if (path === "") continue;
    const names = parsePath(path);
    if (!isUtf8(raw)) onOmitted(path, "the name is not UTF-8");
    else if (names.ok) paths.add(path);
    else onOmitted(path, names.error.detail);
  }
  return [...paths];
}

async function readList(file: string): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const piece of file === "-" ? process.stdin : createReadStream(file)) {
    bytes += piece.length;
    if (bytes > listMax.bytes)
      throw new ConfigError(
        "USAGE",
        `the list ${file} is longer than 256 MiB; publish it in parts`,
      );
    pieces.push(piece);
  }
  return Buffer.concat(pieces);
}

function normalise(line: string, file: string): string {
  const names = line.split("/").filter((name) => name !== "" && name !== ".");
  if (!names.includes("..")) return names.join("/");
  throw new ConfigError(
    "USAGE",
    `the list ${file} has the path ${JSON.stringify(line)}; list paths relative to the directory, without ".."`,
  );
}
