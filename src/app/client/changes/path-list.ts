import { isUtf8 } from "node:buffer";
import { createReadStream, existsSync } from "node:fs";
import { join } from "node:path";
import { parsePath } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { LineReader } from "../local/index.ts";
import { PathSet } from "../publish/index.ts";

interface ListOptions {
  /** The directory in which the paths are. */
  readonly directory: string;
  readonly isNulSeparated: boolean;
  readonly onOmitted: (path: string, reason: string) => void;
}

/**
 * Reads the list of `--files-from`; `-` is standard input. Returns its distinct paths, without `.` and empty
 * components; the caller closes the set. Reports those that a tree cannot store to `onOmitted`.
 */
export async function readPathList(file: string, options: ListOptions): Promise<PathSet> {
  const paths = new PathSet();
  const reader = new LineReader(`the list ${file}`, options);
  const context = { ...options, file };
  const add = (piece?: Buffer): void => {
    for (const line of reader.read(piece)) addLine(paths, line, context);
  };
  try {
    for await (const piece of file === "-" ? process.stdin : createReadStream(file)) add(piece);
    add();
    return paths;
  } catch (error) {
    paths.close();
    throw error;
  }
}

/** The escapes of C for the bytes from 7 on. */
const controlEscapes = "abtnvfr";

/** git writes a name with unusual bytes as a string of C. A file that really has such a name takes precedence. */
function unquote(line: Buffer, directory: string): Buffer {
  const quoted = line[0] === 0x22 && /^"(.*)"$/.exec(line.toString("latin1"))?.[1];
  if (!quoted || !/[\\ ]/.test(quoted) || existsSync(join(directory, line.toString()))) return line;
  const bytes = quoted.replace(
    /\\(?:([0-3][0-7]{2})|([abtnvfr])|(["\\]))/g,
    (...[, octal, control, plain]) =>
      plain ??
      String.fromCharCode(
        control ? 7 + controlEscapes.indexOf(control) : Number.parseInt(octal, 8),
      ),
  );
  return Buffer.from(bytes, "latin1");
}

function addLine(
  paths: PathSet,
  written: Buffer,
  { file, directory, isNulSeparated, onOmitted }: ListOptions & { readonly file: string },
): void {
  const line = isNulSeparated ? written : unquote(written, directory);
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
