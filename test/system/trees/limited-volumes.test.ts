// Tier: ci
import assert from "node:assert/strict";
import { chmodSync, mkdirSync } from "node:fs";
import { describe, test } from "node:test";
import { download, exportWebRoot } from "../../../src/index.ts";
import { publishDirectory } from "../../support/hosts/exporting.ts";
import { readTexts, useSoleWriter, writeTexts } from "../../support/hosts/sole-writer.ts";
import { limitedVolume } from "../../support/storage/limited-volumes.ts";

describe("get and export", () => {
  const { at, net, open, publish } = useSoleWriter();
  const large = "large".repeat(200_000);
  const commands = (tree: string, top: string, warnings: string[] = []) => {
    const onWarning = (text: string) => void warnings.push(text);
    return [
      () =>
        download(
          { ...open(), target: tree },
          { to: `${top}/get/${tree}`, delete: true, maxDelete: 1, onWarning },
        ),
      () =>
        exportWebRoot({
          ...open(),
          trees: [tree],
          directory: `${top}/www`,
          stateDirectory: at("state"),
          onWarning,
        }),
    ];
  };

  test("refuse names that the file system does not distinguish, and follow a change of case", async (t) => {
    const top = limitedVolume(t, "exfat");
    for (const files of [
      { "A.txt": "1", "Dir/a": "2", größe: "same" },
      { "a.txt": "3", "dir/a": "4", Größe: "same" },
    ]) {
      await publish("case", files);
      for (const run of commands("case", top)) await run();
      for (const copy of ["get", "www"]) assert.deepEqual(readTexts(`${top}/${copy}/case`), files);
    }
    await publish("case", { "a.txt": "3", "dir/a": "4", "DIR/b": "5" });
    for (const run of commands("case", top)) await assert.rejects(run(), { code: "NAMES_COLLIDE" });
  });

  test("get keeps a user's file with another spelling, or in the place of a link", async (t) => {
    const top = limitedVolume(t, "exfat");
    const mine = { "Notes.txt": "mine", latest: "mine" };
    writeTexts(top, mine);
    const get = () =>
      download({ ...open(), target: "own" }, { to: top, onWarning: () => undefined });
    await publish("own", { latest: ">notes.txt" });
    await get();
    await publish("own", { "notes.txt": "theirs" });
    await assert.rejects(get(), { code: "NAMES_COLLIDE" });
    assert.deepEqual(readTexts(top), mine);
  });

  test("name the links that they leave out, and fetch nothing twice without modes", async (t) => {
    const [top, warnings] = [limitedVolume(t, "exfat"), [] as string[]];
    writeTexts(at("source"), { large, tool: "x", latest: ">large" });
    chmodSync(at("source/tool"), 0o755);
    await publishDirectory(net(), at("source"), "links");
    for (const run of commands("links", top, warnings))
      assert.deepEqual([(await run()).bytes, (await run()).bytes], [large.length + 1, 0]);
    assert.match(warnings.join("\n"), /no symbolic links.*"latest".*omitted: links\/latest: /s);
  });

  test("reuse the files of a renamed directory", async () => {
    mkdirSync(at("renamed"));
    for (const [name, bytes] of [
      ["testing", large.length + 1],
      ["stable", 0],
    ] as const) {
      await publish("moved", { [`${name}/large`]: large, [`${name}/small`]: "s" });
      for (const run of commands("moved", at("renamed"))) assert.equal((await run()).bytes, bytes);
    }
    assert.deepEqual(readTexts(at("renamed/get/moved")), {
      "stable/large": large,
      "stable/small": "s",
    });
  });
});
