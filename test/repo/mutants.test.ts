// Tier: quick
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";

/** A bug that `npm run test:mutants` plants: it replaces `find` in a file below `dist/src`. */
interface Mutant {
  readonly file: string;
  readonly find: string;
  readonly also?: readonly [file: string, find: string, put: string];
  readonly says: string;
}

const root = new URL("../../../", import.meta.url);
const texts = new Map<string, string>();

/** Returns a built file. One whose source is gone counts as empty. */
function built(file: string): string {
  const isThere = existsSync(new URL(`src/${file.replace(/js$/, "ts")}`, root));
  const text =
    texts.get(file) ?? (isThere ? readFileSync(new URL(`dist/src/${file}`, root), "utf8") : "");
  texts.set(file, text);
  return text;
}

test("every bug to plant quotes code that stands exactly once in the build", async () => {
  const { href } = new URL("sim/mutants/mutants.mjs", root);
  const { mutants } = (await import(href)) as { readonly mutants: readonly Mutant[] };
  const quotes = mutants.flatMap(({ file, find, also, says }) => [
    { says, file, find },
    ...(also === undefined ? [] : [{ says, file: also[0], find: also[1] }]),
  ]);
  assert.ok(quotes.length >= mutants.length && mutants.length > 300);
  const wrong = quotes.filter(({ file, find }) => built(file).split(find).length !== 2);
  assert.deepEqual(wrong, []);
});
