// Tier: ci
// Random trees, local interference, two runs at once, and a failure of the nth file operation.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs, { linkSync, mkdirSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { describe, test } from "node:test";
import { LocalDirectory } from "../../../src/app/client/directory/index.ts";
import { isScratchName } from "../../../src/app/client/local/index.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { download, exportWebRoot } from "../../../src/index.ts";
import {
  readTexts,
  type Texts,
  useSoleWriter,
  writeTexts,
} from "../../support/hosts/sole-writer.ts";
import { draws } from "../../support/scope.ts";
import { limitedVolume } from "../../support/storage/limited-volumes.ts";

const operations = [
  "rename",
  "unlink",
  "mkdir",
  "rmdir",
  "rm",
  "symlink",
  "link",
  "lstat",
  "readdir",
  "open",
  "writeFile",
  "copyFile",
  "lutimes",
];
const codes = ["EIO", "EACCES", "ENOSPC", "EMFILE", "EXDEV"];

/** Runs `work`, and calls `strike` before its nth file operation below `top`. Returns their number. */
async function atOperation(
  { top, n, strike }: { top: string; n: number; strike: (path: string) => void },
  work: () => Promise<unknown>,
): Promise<number> {
  let calls = 0;
  const restores = operations.flatMap((name) =>
    (
      [
        [fs, `${name}Sync`],
        [fs.promises, name],
      ] as const
    ).map(([api, key]) => {
      const real = Reflect.get(api, key);
      const call = (path: unknown, ...rest: unknown[]) => {
        if (String(path).startsWith(top) && calls++ === n) strike(String(path));
        return real(path, ...rest);
      };
      Reflect.set(api, key, api === fs ? call : async (...args: [unknown]) => call(...args));
      return () => Reflect.set(api, key, real);
    }),
  );
  syncBuiltinESMExports();
  await work().finally(() => {
    for (const restore of restores) restore();
    syncBuiltinESMExports();
  });
  return calls;
}

const isAbove = (a: string, b: string): boolean => b.startsWith(`${a}/`);
const conflicts = (files: Texts, path: string): boolean =>
  Object.keys(files).some((other) => isAbove(other, path) || isAbove(path, other));

function drawFiles(random: Prng, texts: readonly string[], first: string): Texts {
  const names = [first, "b", "c", "InRelease", ".smalti-part", ".smalti-export"];
  const files: Record<string, string> = {};
  for (let i = 0; i < 12; i++) {
    const path = Array.from(
      { length: 1 + random.below(3) },
      () => names[random.below(names.length)],
    ).join("/");
    if (!conflicts(files, path)) files[path] = texts[random.below(texts.length)] ?? "";
  }
  return files;
}

/** Puts files, links, hard links, pipes and empty directories in the way. On exFAT, it avoids the name that has two spellings. */
function interfere(copy: string, outside: string, random: Prng, isLimited: boolean): void {
  const directory = new LocalDirectory(copy, { clears: "anything" });
  const kinds = ["mine", `>${outside}`, `>${outside}/a`, "hard link", "pipe", "directory"];
  for (const [path, kind] of Object.entries(
    drawFiles(random, isLimited ? ["mine", "directory"] : kinds, isLimited ? "d" : "a"),
  )) {
    const made = `${outside}-made`;
    if (kind === "hard link") linkSync(join(outside, "a"), made);
    else if (kind === "pipe") execFileSync("mkfifo", [made]);
    else if (kind === "directory") mkdirSync(join(made, "empty"), { recursive: true });
    else writeTexts("/", { [made]: kind });
    directory.remove(path);
    directory.moveIn(made, path);
  }
}

describe("whatever happens, each path holds its old or its new content", () => {
  const { at, open, publish } = useSoleWriter();
  const precious = { a: "precious", "b/a": "precious too" };
  const commands = {
    get: (top: string, state: string) =>
      download(
        { ...open(), target: "t" },
        {
          to: `${top}/www/t`,
          delete: true,
          maxDelete: 1,
          cacheDirectory: state,
          onWarning: () => undefined,
        },
      ),
    export: (top: string, state: string) =>
      exportWebRoot({
        ...open(),
        directory: `${top}/www`,
        stateDirectory: state,
        keepDeletedMs: 0,
        maxDelete: 1,
      }),
  };

  test("a replacement that fails at any operation keeps the old file", async () => {
    const top = at("replaced");
    const strike = (): never => {
      throw Object.assign(new Error("injected"), { code: "EIO" });
    };
    for (let n = 0, isDone = false; !isDone; n++) {
      writeTexts(top, { "copy/a": "old", made: "new" });
      const directory = new LocalDirectory(`${top}/copy`, { clears: "anything" });
      isDone = await atOperation({ top, n, strike }, async () =>
        directory.moveIn(`${top}/made`, "a"),
      ).then(
        () => true,
        (error) => (error.message === "injected" ? false : Promise.reject(error)),
      );
      assert.deepEqual(readTexts(`${top}/copy`), { a: isDone ? "new" : "old" });
    }
  });

  const cases = Object.entries(commands).flatMap(([name, run]) =>
    ([undefined, "exfat", "share"] as const).map((volume) => ({ name, run, volume })),
  );
  for (const { name, run: runBelow, volume } of cases)
    test(`${name} on ${volume ?? "an ordinary file system"}`, async (t) => {
      const random = new Prng(1);
      const top = volume === undefined ? at(name) : limitedVolume(t, volume);
      const state = volume === undefined ? `${top}/state` : at(`state-${name}-${volume}`);
      const run = (directory: string) => runBelow(directory, state);
      const isExfat = volume === "exfat";
      const copy = `${top}/www/t`;
      const outside = `${top}/outside`;
      writeTexts(outside, precious);
      mkdirSync(copy, { recursive: true });
      const outcomes = new Set<string>();
      let wanted: Texts = {};
      let calls = 100;
      for (
        let round = 0;
        round < (volume === undefined ? draws(8, 24, 2000) : draws(8, 10, 200));
        round++
      ) {
        if (round % 8 === 0) {
          wanted = drawFiles(
            random,
            ["", `${round}`, `${round}`.repeat(300_000), name === "get" ? `>${outside}` : ">a"],
            round % 16 === 8 ? "A" : "a",
          );
          await publish("t", wanted);
          if (isExfat)
            wanted = Object.fromEntries(
              Object.entries(wanted).filter(([, text]) => !text.startsWith(">")),
            );
        }
        interfere(copy, outside, random, isExfat);
        const old = readTexts(copy);
        const strike = (path: string): never => {
          throw Object.assign(new Error("injected"), {
            code: codes[random.below(codes.length)],
            syscall: "injected",
            path,
          });
        };
        let hasSucceeded = false;
        const attempt = () =>
          run(top).then(
            () => {
              hasSucceeded = true;
            },
            (error) => outcomes.add(error.syscall ?? error.code),
          );
        const count = await atOperation({ top, n: random.below(calls), strike }, () =>
          Promise.all(Array.from({ length: 1 + random.below(2) }, attempt)),
        );
        calls = Math.max(calls, count);
        const found = readTexts(copy);
        for (const path of Object.keys({ ...old, ...wanted, ...found })) {
          if (path.split("/").some(isScratchName)) continue;
          // On exFAT, an error may leave a name absent, or a directory in its old spelling. The next run corrects both.
          if (isExfat && /(^|\/)a(\/|$)/i.test(path)) continue;
          assert.ok(
            found[path] === wanted[path] || (!hasSucceeded && found[path] === old[path]),
            `round ${round}: ${path}`,
          );
        }
        await run(top);
        assert.deepEqual(readTexts(copy), wanted, `round ${round}`);
        assert.deepEqual(readTexts(outside), precious, `round ${round}`);
      }
      for (const outcome of ["injected", name === "get" ? "DESTINATION_BUSY" : "EXPORT_RUNNING"])
        assert.ok(outcomes.has(outcome), outcome);
    });
});
