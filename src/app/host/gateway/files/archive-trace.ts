import type { RequestContext } from "./request-context.ts";
import type { TreeHost } from "./tree-host.ts";
import type { TreeLocation } from "./tree-location.ts";

// `project/trace/HOST` in a Debian archive, where Debian's mirror checker looks for it.

const masterBytesMax = 65_536;

/** Returns the name of this host's trace file, if `names` is the directory for it in the current state of an archive. */
export function traceNameIn(
  host: TreeHost,
  { record, tree, isPinned }: TreeLocation,
  names: readonly string[],
): string | undefined {
  if (host.trace === undefined || isPinned || names.join("/") !== "project/trace") return undefined;
  return host.archive.entry(record, tree, ["dists"])?.kind === "directory"
    ? host.status().moniker
    : undefined;
}

/** Serves the trace file at a path that the tree lacks. Returns whether it did. */
export async function trySendTrace(
  { host, reply }: RequestContext,
  location: TreeLocation,
): Promise<boolean> {
  const { record, tree, names } = location;
  const name = traceNameIn(host, location, names.slice(0, -1));
  if (name === undefined || name !== names.at(-1)) return false;
  const master = host.archive.entry(record, tree, ["project", "trace", "master"]);
  let text = "";
  if (master?.kind === "file" && master.size <= masterBytesMax && host.blobs.has(master.digest))
    for await (const piece of host.blobs.stream(master.digest, 0, master.size))
      text += Buffer.from(piece).toString("latin1");
  void reply
    .header("cache-control", "max-age=60")
    .type("text/plain; charset=utf-8")
    .send(host.trace?.(record.tsMs, text));
  return true;
}
