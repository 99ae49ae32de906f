import { mkdir, readFile, realpath, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import type { HostProcess, Net } from "./net.ts";

let count = 0;

/** Publishes one small file. Returns the new height. */
export async function publishText(
  net: Net,
  file: {
    readonly tree: string;
    readonly name: string;
    readonly text: string | Uint8Array;
    readonly from?: HostProcess;
  },
): Promise<number> {
  const directory = join(net.directory, `publishing-${count++}`);
  await mkdir(directory);
  await writeFile(join(directory, file.name), file.text);
  const running = net.writers.filter((writer) => writer.isRunning).map(({ http }) => http);
  const from = file.from === undefined ? running : [file.from.http];
  const out = await net.must("publish", directory, file.tree, "-o", "json", "--from", ...from);
  return (JSON.parse(out) as { height: number }).height;
}

/** Whether `publish` knows the root of the tree that equals its last scan of a directory. */
export async function isRootRemembered(net: Net, directory: string): Promise<boolean> {
  const name = `scan-${sha256Text(await realpath(directory)).slice(0, 32)}`;
  const saved = (ending: string) => readFile(join(net.directory, "cache", name + ending), "utf8");
  const root = await saved(".root.json").catch(() => "{}");
  return JSON.parse(root).of === JSON.parse(await saved(".json")).id;
}
