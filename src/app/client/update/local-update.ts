import { stat } from "node:fs/promises";
import {
  type Compare,
  collectChanges,
  compareDirectory,
  compareFile,
  type LocalChanges,
  parseAddress,
  type Remote,
} from "../changes/index.ts";
import { LostContent, type Supplied } from "../publish/index.ts";
import type { TreeUpdate, UpdateOptions } from "./update-tree.ts";

/** Returns the update that puts the directory or file `name` at `target`, a `TREE[/PATH]`. Throws USAGE. */
export async function localUpdate(
  name: string,
  target: string,
  options: UpdateOptions,
): Promise<TreeUpdate> {
  const { tree, path, writtenPath } = parseAddress(target);
  const isFile =
    options.importer === undefined && (await stat(name).catch(() => undefined))?.isFile() === true;
  const compare: Compare = (remote, flags) =>
    isFile
      ? compareFile({ name, path: writtenPath }, remote, flags)
      : compareDirectory({ name, path }, remote, flags);
  const findChanges = async (remote: Remote): Promise<LocalChanges> => {
    const onUnlisted = (server: string, reason: string): void =>
      remote.warn(`warning: cannot list all content that ${server} has lost: ${reason}`);
    const isRepairing = options.checksum === true && options.dryRun !== true;
    const lost = isRepairing ? await LostContent.of(remote.writers(), onUnlisted) : undefined;
    const changes = await collectChanges(compare, remote, { ...options, lost });
    for await (const supplied of lost?.supply() ?? []) remote.warn(describeSupplied(supplied));
    return changes;
  };
  return { tree, options, findChanges };
}

function describeSupplied({ server, file, failure }: Supplied): string {
  const name = JSON.stringify(file);
  return failure === undefined
    ? `${server} had lost the content of ${name}, and has it again`
    : `warning: ${server} has lost the content of ${name}, and did not take it: ${failure}`;
}
