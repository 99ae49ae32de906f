import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { Command } from "commander";
import { exportTree } from "../../app/client/copy/index.ts";
import type { MirrorClient } from "../../app/client/verify/index.ts";
import { bytesText, encodePath, limits } from "../../core/base/index.ts";
import { type Leaf, noticesTree } from "../../core/mirror/index.ts";
import { printJson, printTable } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { getCommand } from "./get-command.ts";
import { openTarget } from "./open-target.ts";
import type { ReadOptions } from "./reading.ts";
import { withReadOptions } from "./reading.ts";
import { ignoreTakedownsOption } from "./withheld-files.ts";

/** The commands that list and fetch files: `ls`, `cat` and `get`. */
export function fileCommands(program: Command): void {
  lsCommand(program);
  catCommand(program);
  getCommand(program);
}

/** `smalti ls`: lists trees, or a directory in one. */
export function lsCommand(program: Command): void {
  withReadOptions(
    program
      .command("ls [target]")
      .description("list TREE, TREE/PATH or a link; without a target, list all trees"),
  ).action(async (argument: string | undefined, options: ReadOptions) => {
    const { view } = await openTarget(argument ?? "", options);
    const { client, head, target, tree } = view;
    const entry = tree === "" ? undefined : await view.describe();
    const isFile = entry !== undefined && entry.kind !== "directory";
    const entries = isFile
      ? [{ name: target, entry }]
      : (await client.list(entry?.kind === "directory" ? entry.root : head.trees)).filter(
          ({ name }) => tree !== "" || name !== noticesTree,
        );
    if (options.output === "json")
      return printJson({
        height: head.height,
        entries: entries.map(({ name, entry: child }) => ({ name, ...child })),
      });
    printTable(
      ["type", "size", "sha256", "name"],
      entries.map(({ name, entry: child }) => {
        if (child.kind === "directory") return ["dir", "", "", `${name}/`];
        if (child.kind === "link") return ["link", "", "", `${name} -> ${child.target}`];
        return [
          child.executable ? "exec" : "file",
          bytesText(child.size),
          child.digest.slice(0, 16),
          name,
        ];
      }),
    );
  });
}

/** `smalti cat`: prints a verified file. */
export function catCommand(program: Command): void {
  withReadOptions(
    program
      .command("cat <target>")
      .description("verify the file at TREE/PATH or at a link, and print it"),
  )
    .addOption(ignoreTakedownsOption())
    .action(async (argument: string, options: ReadOptions) => {
      const { view } = await openTarget(argument, options);
      const { client, head, tree, path } = view;
      const entry = await view.openFile();
      if (entry.size > limits.packedBlobBytesMax) return catLarge(client, entry);
      const url = `/@${head.height}/${tree}/${encodePath(path)}`;
      process.stdout.write(await client.small(entry.digest, url));
    });
}

/** Verifies a large file as a whole in a temporary directory before printing the first byte. */
async function catLarge(
  client: MirrorClient,
  file: Extract<Leaf, { kind: "file" }>,
): Promise<void> {
  // The file loses its name first, since a closed pipe ends the process at once.
  const handle = await withTemporaryDirectory("the file", async (directory) => {
    await exportTree(client, new Map([["content", file]]), { directory });
    return open(join(directory, "content"));
  });
  const content = createReadStream("", { fd: handle.fd, autoClose: false });
  await pipeline(content, process.stdout, { end: false }).finally(() => handle.close());
}
