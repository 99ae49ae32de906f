// Finds the `smalti …` commands in the program's messages.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import ts from "typescript";

/** Stands for an expression in a template. */
export const computed = "COMPUTED";

/** A command in a message. */
export interface Hint {
  /** The arguments after `smalti`, as they are written. */
  readonly words: readonly string[];
  /** Whether the message only names the command, as in "the output of smalti init". It may omit arguments then. */
  readonly isMention: boolean;
}

/** Words with which a sentence continues after a command, or after the program's name. */
const prose = /^(and|or|to|before|shows|creates|wrote|does|reads|is|has|cannot|lists|mirror)$/;

/** Returns the commands in a text. Each ends at punctuation, or at a word of `prose`. */
export function hintsIn(text: string): readonly Hint[] {
  const starts = text.matchAll(/(?<![\w./@-])smalti (?=[a-z])/g);
  return [...starts].flatMap(({ index }) => {
    const [command = ""] = text.slice(index).split(/[,;)<>|`\n]|(?<!\.)[.:](?:\s|$)| [([]/);
    const all = command.match(/(?:'[^']*'|\\.|\S)+/g)?.slice(1) ?? [];
    const end = all.findIndex((word) => prose.test(word));
    const words = end < 0 ? all : all.slice(0, end);
    const isMention = /\b(of|by|for|from|that) $/.test(text.slice(0, index));
    return words.length === 0 ? [] : [{ words, isMention }];
  });
}

function stringsIn(node: ts.Node, into: string[] = []): readonly string[] {
  if (ts.isStringLiteralLike(node)) into.push(node.text);
  if (ts.isTemplateExpression(node))
    into.push(
      [node.head, ...node.templateSpans.map(({ literal }) => literal)]
        .map(({ text }) => text)
        .join(computed),
    );
  node.forEachChild((child) => void stringsIn(child, into));
  return into;
}

/** Returns all strings and pages of `src` that contain a marker. The completion scripts are programs, not messages. */
export function sourceTexts(
  marker: string,
): readonly { readonly file: string; readonly text: string }[] {
  const source = fileURLToPath(new URL("../../../src", import.meta.url));
  return readdirSync(source, { recursive: true, encoding: "utf8" })
    .filter((file) => /\.(ts|html)$/.test(file) && !file.endsWith("completion-command.ts"))
    .flatMap((file) => {
      const text = readFileSync(join(source, file), "utf8");
      if (!text.includes(marker)) return [];
      const texts = file.endsWith(".ts")
        ? stringsIn(ts.createSourceFile(file, text, ts.ScriptTarget.Latest))
        : [text];
      return texts.filter((one) => one.includes(marker)).map((one) => ({ file, text: one }));
    });
}

/** Returns the commands in all messages. */
export function sourceHints(): readonly (Hint & { readonly file: string })[] {
  return sourceTexts("smalti ").flatMap(({ file, text }) =>
    hintsIn(text).map((hint) => ({ ...hint, file })),
  );
}
