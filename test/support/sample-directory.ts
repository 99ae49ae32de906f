import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Returns a directory to publish, beside the homes of a network. It has one file, `sample.txt`. */
export function sampleDirectory(net: { readonly directory: string }): string {
  const directory = join(net.directory, "sample");
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "sample.txt"), "sample\n");
  return directory;
}
