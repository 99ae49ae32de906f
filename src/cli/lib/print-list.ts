// Prints results that may be as long as a tree, without holding them in memory.

import { once } from "node:events";
import { printJson, printLine } from "./output.ts";
import { printableJson } from "./printable.ts";

/** Characters that are written at once. */
const pieceLength = 65_536;

async function untilDrained(): Promise<void> {
  if (process.stdout.writableNeedDrain) await once(process.stdout, "drain");
}

/** Prints lines of a command's result, and waits for a slow reader. */
export async function printLines(lines: readonly string[]): Promise<void> {
  if (lines.length > 0) printLine(lines.join("\n"));
  await untilDrained();
}

function isLongList(value: unknown): value is Iterable<unknown> {
  return value instanceof Object && Symbol.iterator in value && !Array.isArray(value);
}

/** Like `printJson`, for a document of which one field is an iterable, such as a `Spool`. It is printed as a list. */
export async function printLongJson(document: object): Promise<void> {
  const fields: readonly [string, unknown][] = Object.entries(document);
  const [key, items] = fields.find(([, value]) => isLongList(value)) ?? [];
  if (key === undefined || !isLongList(items)) return printJson(document);
  const text = printableJson({ ...document, [key]: [] }, 2);
  const opening = `\n  ${JSON.stringify(key)}: [`;
  const at = text.indexOf(opening) + opening.length;
  let piece = text.slice(0, at);
  let separator = "";
  for (const item of items) {
    piece += `${separator}\n${printableJson(item, 2)}`.replaceAll("\n", "\n    ");
    separator = ",";
    if (piece.length < pieceLength) continue;
    process.stdout.write(piece);
    piece = "";
    await untilDrained();
  }
  process.stdout.write(`${piece}${separator === "" ? "" : "\n  "}${text.slice(at)}\n`);
}
