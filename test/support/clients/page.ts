import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Terminal } from "../hosts/machines.ts";
import { until } from "../hosts/net.ts";
import { missingLine } from "./shown-output.ts";

const root = fileURLToPath(new URL("../../../..", import.meta.url));

/** Precedes each line of output that a page shows for a command. For a shell, that makes it a comment. */
const outputMark = "\n#> ";

/** Reads a `console` block, in which `$ ` precedes a command, and the other lines are its output. */
function commandsWithOutput(lines: readonly string[]): readonly string[] {
  const marked = lines.map((line) =>
    line.startsWith("$ ") ? `\0${line.slice(2)}` : outputMark + line,
  );
  return marked.join("").split("\0").slice(1);
}

/** A page with commands for readers. */
export class Page {
  readonly path: string;
  readonly #text: string;
  /** Blocks of commands that have not been taken yet. `who` runs them, as the page says after their language. */
  readonly #blocks: { readonly who: string; readonly commands: readonly string[] }[];

  constructor(path: string) {
    this.path = path;
    this.#text = readFileSync(join(root, path), "utf8");
    const fences = this.#text.matchAll(/^( *)```(sh|console) ?(.*)\n([\s\S]*?)^\1```$/gm);
    this.#blocks = [...fences].map(([, indent = "", language, who = "", text = ""]) => {
      const lines = text
        .replaceAll(new RegExp(`^${indent}`, "gm"), "")
        .split(/(?<!\\)\n/)
        .filter((line) => line !== "");
      return { who, commands: language === "sh" ? lines : commandsWithOutput(lines) };
    });
  }

  /** Takes the next block, which must be for `who`. Returns its commands. */
  next(who = ""): readonly string[] {
    const block = this.#blocks.shift();
    assert.ok(block, `${this.path} has another block`);
    assert.equal(block.who, who, `${this.path}: who runs ${block.commands.join("\n")}`);
    return block.commands;
  }

  /** Returns a command in the text that begins with these words. */
  inText(words: string): readonly string[] {
    const [, ...spans] = this.#text.split("`").map((span, i) => (i % 2 === 1 ? span : ""));
    const command = spans.find((span) => span.startsWith(words));
    assert.ok(command, `${this.path} says: ${words} …`);
    return [command];
  }

  /** Returns the match of an expression in the text. */
  find(wanted: RegExp): RegExpExecArray {
    const found = wanted.exec(this.#text);
    assert.ok(found, `${this.path} has ${wanted.source}`);
    return found;
  }

  /** Asserts that all blocks have been taken. */
  assertDone(): void {
    assert.deepEqual(this.#blocks, [], `${this.path} has commands that nobody ran`);
  }
}

/** Placeholder of a page, such as KEY → what stands for it. */
export type Given = Readonly<Record<string, string>>;

/** Takes a command apart as a page has it: what to type, and what the comment behind it promises. */
function readCommand(
  written: string,
  given: Given,
): {
  readonly command: string;
  readonly code: number;
  readonly words: string;
  readonly shown: readonly string[];
} {
  const [first = "", ...shown] = written.split(outputMark);
  const [, line = "", comment = ""] = /^([\s\S]*?)(?: +# (.*))?$/.exec(first) ?? [];
  const filled = Object.entries(given).reduce(
    (text, [name, value]) => text.replaceAll(new RegExp(`\\b${name}\\b`, "g"), value),
    line,
  );
  // A host keeps its terminal busy. Its operator goes on in another one.
  const command = /^smalti start [^&]*$/.test(filled) ? `${filled} &` : filled;
  const [, code = "0"] = /exit code (\d+)/.exec(comment) ?? [];
  const [, words = ""] = /wait for "(.+?)"/.exec(comment) ?? [];
  return { command, code: Number(code), words, shown };
}

/**
 * Types commands as a page has them, one after the other without a pause. Where a comment says `wait for "…"`, waits for
 * these words, and repeats a command that has ended without them. Where it says `exit code N`, expects that code. Compares
 * the output that the page shows. Returns what the commands printed.
 */
export async function follow(
  terminal: Terminal,
  commands: readonly string[],
  given: Given = {},
): Promise<string> {
  const all: string[] = [];
  for (const written of commands) {
    const { command, code, words, shown } = readCommand(written, given);
    const type = async (): Promise<() => string> => {
      const ran = await terminal.type(command);
      assert.equal(ran.code, code, `${command}\n${ran.said()}`);
      return ran.said;
    };
    let said = await type();
    const hasSaid = async (): Promise<boolean> => {
      if (said().includes(words)) return true;
      if (!command.endsWith("&")) said = await type();
      return false;
    };
    await until(hasSaid, 60_000, `${command} says ${words}`);
    const isShown = (): boolean => missingLine(shown, said()) === undefined;
    if (command.endsWith("&")) await until(isShown, 30_000, command).catch(() => undefined);
    assert.equal(
      missingLine(shown, said()),
      undefined,
      `the page shows other output for ${command}:\n${said()}`,
    );
    all.push(said());
  }
  return all.join("");
}

/** Asserts that commands, which ran as one script, have printed what their page shows. */
export function assertShown(commands: readonly string[], printed: string): void {
  const shown = commands.flatMap((command) => readCommand(command, {}).shown);
  assert.notDeepEqual(shown, [], "the page shows output");
  assert.equal(missingLine(shown, printed), undefined, `the page shows other output:\n${printed}`);
}

/** Returns a command without the output that its page shows. */
export const typed = (command: string): string => command.split(outputMark, 1).join();
