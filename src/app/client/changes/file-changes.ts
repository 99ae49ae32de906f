import { basename, dirname } from "node:path";
import { ConfigError } from "../../shared/genesis/index.ts";
import { checkedFilter, refuseExcludedFile, resolveFile, scanFile } from "../local/index.ts";
import { compareDestination, findFileDestination } from "../publish/index.ts";
import { type Compared, type CompareOptions, pushAll, type Remote } from "./compared.ts";

/** Compares the single local file `name` with `path` of the tree, or with its namesake in that directory. */
export async function compareFile(
  { name, path }: { readonly name: string; readonly path: string },
  { client, tree, head, onSlip }: Remote,
  options: CompareOptions,
): Promise<Compared> {
  if (options.filesFrom !== undefined)
    throw new ConfigError("USAGE", `--files-from needs a directory, and ${name} is a file`);
  refuseExcludedFile(basename(name), options);
  checkedFilter(options.filter, { directory: dirname(name), onWarning: onSlip }).refuseSlip(
    basename(name),
  );
  const { file, leaf } = await scanFile(await resolveFile(name));
  if (leaf.kind === "file") options.lost?.offer(file, leaf);
  const destination = await findFileDestination(
    client,
    { head: await head, tree, path },
    basename(name),
  );
  await pushAll(compareDestination(client, destination, leaf), options.into);
  return {
    path: destination.path,
    localFiles: 1,
    treeRoot: await client.rootOf(await head, tree),
    localFile: () => file,
  };
}
