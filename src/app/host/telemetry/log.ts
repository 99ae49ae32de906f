import pc from "picocolors";
import { pino } from "pino";
import { invisibleCharacter } from "../../../core/base/index.ts";
import { writeToStderr } from "./stderr-sink.ts";

/** Structured log lines on standard error. */
export interface Log {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

export interface LogSettings {
  /** The lowest level to write, or `silent`. */
  readonly level: string;
  /** JSON is for machines, text for people; `auto` writes text only to a terminal. */
  readonly format: "auto" | "json" | "text";
}

/** Opens a logger that tags each line with the host's name. */
export function openLog({ level, format }: LogSettings, name: string): Log {
  const { stderr } = process;
  const isText = format === "text" || (format === "auto" && stderr.isTTY);
  if (!isText) return pino({ level, base: { name } }, { write: writeToStderr });
  const hasColours = stderr.isTTY && stderr.hasColors();
  const write = (line: string): void => writeToStderr(formatLogLine(line, hasColours));
  return pino({ level, base: { name } }, { write });
}

const unprintable = new RegExp(invisibleCharacter, "gu");

/** Some text comes from other hosts. It must not move the cursor, change colours or hide anything. */
const sanitise = (text: string): string => text.replace(unprintable, "\ufffd");

/** Shows a value as it is if it is one word, and as JSON otherwise. */
function formatValue(value: unknown): string {
  const isWord = typeof value === "string" && /^[^\s"=]+$/.test(value);
  return sanitise(isWord ? value : String(JSON.stringify(value)));
}

/** Formats a JSON log line for people: `12:04:10.123 w0 info  update finished height=7`. */
export function formatLogLine(line: string, hasColours: boolean): string {
  const { level, time, name, msg, ...extra } = JSON.parse(line) as Record<string, unknown>;
  const colours = pc.createColors(hasColours);
  const label = pino.levels.labels[Number(level)] ?? String(level);
  const paint = { warn: colours.yellow, error: colours.red }[label] ?? String;
  // UTC, like the times within messages.
  const clock = new Date(Number(time)).toISOString().slice(11, 23);
  const fields = Object.entries(extra).map(
    ([key, value]) => ` ${colours.dim(`${sanitise(key)}=`)}${formatValue(value)}`,
  );
  const prefix = `${colours.dim(clock)} ${sanitise(String(name))} ${paint(label.padEnd(5))}`;
  return `${prefix} ${sanitise(String(msg))}${fields.join("")}\n`;
}
