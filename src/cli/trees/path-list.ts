import { isUtf8 } from "node:buffer";
import { createReadStream } from "node:fs";
import { PathSet } from "../../app/client/publish/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { parsePath } from "../../core/mirror/index.ts";

/** A longer line is not a path, bytes. */
const lineBytesMax = 1024 * 1024;

type OnOmitted = (path: string, reason: string) => void;

/**
 * Reads the list of `--files-from`; `-` is standard input. Returns its distinct paths, without `.` and empty
 * components; the caller closes the set. Reports those that a tree cannot store to `onOmitted`.
 */
export async function readPathList(
  file: string,
  {
    isNulSeparated,
    onOmitted,
  }: { readonly isNulSeparated: boolean; readonly onOmitted: OnOmitted },
): Promise<PathSet> {
  const paths = new PathSet();
  try {
    for await (const lines of readLines(file, isNulSeparated))
      for (const line of lines) addLine(paths, Buffer.from(line, "latin1"), { file, onOmitted });
    return paths;
  } catch (error) {
    paths.close();
    throw error;
  }
}

/** Yields lines in Latin-1, which keeps every byte, so that one name that is not UTF-8 can be told from the others. */
async function* readLines(
  file: string,
  isNulSeparated: boolean,
): AsyncGenerator<readonly string[]> {
  // A NUL marks the first line, which may begin with a byte order mark.
  let rest = "\0";
  for await (const piece of file === "-" ? process.stdin : createReadStream(file)) {
    if (!isNulSeparated && piece.includes(0))
      throw new ConfigError(
        "USAGE",
        `the list ${file} has NUL bytes; if they separate its paths, add --from0, and otherwise save it as UTF-8`,
      );
    const lines = (rest + piece.toString("latin1")).split(isNulSeparated ? "\0" : /[\r\n]/);
    rest = lines.pop() ?? "";
    if (rest.length > lineBytesMax)
      throw new ConfigError("USAGE", `the list ${file} has a line of over 1 MiB, which is no path`);
    yield lines.map(withoutStart);
  }
  yield [withoutStart(rest)];
}

function withoutStart(line: string): string {
  return line.startsWith("\0") ? line.slice(1).replace(/^\xef\xbb\xbf/, "") : line;
}

function addLine(
  paths: PathSet,
  line: Buffer,
  { file, onOmitted }: { readonly file: string; readonly onOmitted: OnOmitted },
): void {
  const path = normalise(line.toString(), file);
  if (path === "") return;
  const names = parsePath(path);
  if (!isUtf8(line)) onOmitted(path, "the name is not UTF-8");
  else if (names.ok) paths.add(path);
  else onOmitted(path, names.error.detail);
}

function normalise(line: string, file: string): string {
  const names = line.split("/").filter((name) => name !== "" && name !== ".");
  if (!names.includes("..")) return names.join("/");
  throw new ConfigError(
    "USAGE",
    `the list ${file} has the path ${JSON.stringify(line)}; list paths relative to the directory, without ".."`,
  );
}
