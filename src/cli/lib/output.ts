import { once } from "node:events";
import { stripVTControlCharacters } from "node:util";
import Table from "cli-table3";
import { hasColours, pc } from "./colours.ts";
import { printable, printableJson } from "./printable.ts";
import { redactSecrets } from "./redact.ts";

export { exitCodeOf, exitCodes } from "./exit-codes.ts";
export { printable } from "./printable.ts";

/** Characters of a long result that are written at once. */
const pieceLength = 65_536;

export type Format = "table" | "json";

/** Keeps a server running if its terminal or pipe is closed, or its file is full. Other commands end then. */
export function surviveOutputErrors(): void {
  process.stdout.removeAllListeners("error").on("error", () => undefined);
  process.stderr.on("error", () => undefined);
}

/** Prints a line of a command's result on standard output. */
export function printLine(text: string): void {
  write(process.stdout, text);
}

/** Prints lines of a long result, and waits for a slow reader. */
export async function printLines(lines: readonly string[]): Promise<void> {
  if (lines.length > 0) printLine(lines.join("\n"));
  await untilDrained();
}

async function untilDrained(): Promise<void> {
  if (process.stdout.writableNeedDrain) await once(process.stdout, "drain");
}

/** Prints a line of progress, a warning or an error on standard error, with private keys redacted. */
export function printStderr(text: string): void {
  write(process.stderr, redactSecrets(text));
}

/** Prints human-readable text. Colours are decided per stream: one may be a terminal, and the other a file. */
function write(stream: NodeJS.WriteStream, text: string): void {
  const safe = printable(text);
  stream.write(`${hasColours(stream) ? safe : stripVTControlCharacters(safe)}\n`);
}

/** Prints a machine-readable event as one line of JSON. */
export function printEvent(event: object): void {
  process.stdout.write(`${printableJson(event)}\n`);
}

/** Prints a machine-readable result as one JSON document. */
export function printJson(value: unknown): void {
  process.stdout.write(`${printableJson(value, 2)}\n`);
}

type LongList = Iterable<unknown> | AsyncIterable<unknown>;

function isLongList(value: unknown): value is LongList {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  return Symbol.iterator in value || Symbol.asyncIterator in value;
}

/**
 * Like {@link printJson}. A field that is an iterable, such as a `Spool` or an async generator, is printed as a list,
 * without being held in memory.
 */
export async function printJsonStream(document: object): Promise<void> {
  let piece = "{";
  const print = async (text: string): Promise<void> => {
    piece += text;
    if (piece.length < pieceLength) return;
    process.stdout.write(piece);
    piece = "";
    await untilDrained();
  };
  const fields = Object.entries(document).filter(([, value]) => value !== undefined);
  for (const [i, [key, value]] of fields.entries()) {
    await print(`${i === 0 ? "" : ","}\n  ${JSON.stringify(key)}: `);
    if (isLongList(value)) await printItems(value, print);
    else await print(printableJson(value, 2).replaceAll("\n", "\n  "));
  }
  process.stdout.write(`${piece}\n}\n`);
}

async function printItems(items: LongList, print: (text: string) => Promise<void>): Promise<void> {
  let before = "[";
  for await (const item of items) {
    await print(`${before}\n${printableJson(item, 2)}`.replaceAll("\n", "\n    "));
    before = ",";
  }
  await print(before === "[" ? "[]" : "\n  ]");
}

/** Maximum number of rows to lay out at once: layout time is quadratic in the number of rows. */
const rowsAtOnce = 200;

export function printTable(head: readonly string[], rows: readonly (readonly string[])[]): void {
  const cells = rows.map((row) => row.map((cell) => printable(cell).replaceAll("\n", " ")));
  // Consecutive tables look like one if their columns have equal widths.
  const widths = head.map((title, i) =>
    cells.reduce((widest, row) => Math.max(widest, columns(row[i] ?? "")), title.length),
  );
  // The last column needs no padding.
  const colWidths = widths.slice(0, -1).map((width) => width + 2);
  // A table writes the width of its last column into the list, which would cut off the cells of later ones.
  const layout = () => (rows.length > rowsAtOnce ? { colWidths: [...colWidths] } : {});
  for (let i = 0; i === 0 || i < cells.length; i += rowsAtOnce)
    printRows(i === 0 ? head : [], cells.slice(i, i + rowsAtOnce), layout());
}

/** Upper bound of the terminal columns that a text takes: a character beyond Latin may take two. */
function columns(text: string): number {
  return stripVTControlCharacters(text).replaceAll(/[^\0-\u024f]/gu, "  ").length;
}

function printRows(
  head: readonly string[],
  rows: readonly string[][],
  layout: { readonly colWidths?: number[] },
): void {
  const table = new Table({
    ...layout,
    head: head.map((cell) => pc.bold(cell)),
    style: { head: [], border: [], compact: true },
    chars: {
      top: "",
      "top-mid": "",
      "top-left": "",
      "top-right": "",
      bottom: "",
      "bottom-mid": "",
      "bottom-left": "",
      "bottom-right": "",
      left: "",
      "left-mid": "",
      mid: "",
      "mid-mid": "",
      right: "",
      "right-mid": "",
      middle: "  ",
    },
  });
  for (const row of rows) table.push(row);
  printLine(table.toString());
}
