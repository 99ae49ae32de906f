import { lstat, readdir, readlink } from "node:fs/promises";
import { join } from "node:path";
import { forEachConcurrent } from "../../shared/async/index.ts";

const ownerWrite = 0o200;

/**
 * Returns the files below a real path that a process has open for writing, relative to it. It sees only Linux processes
 * that this user may inspect; `self` restricts it to this one and those that read its output, such as `tee`.
 */
export async function filesOpenForWriting(
  root: string,
  only?: "self",
): Promise<ReadonlySet<string>> {
  const prefix = join(root, "/");
  const list = (path: string): Promise<string[]> => readdir(path).catch(() => []);
  const open = new Set<string>();
  const pids = (await list("/proc")).filter((name) => /^\d+$/.test(name));
  for (const pid of only ? await ownPipeline(pids) : pids)
    await forEachConcurrent(await list(`/proc/${pid}/fd`), 16, async (fd) => {
      const link = `/proc/${pid}/fd/${fd}`;
      const file = await readlink(link).catch(() => "");
      // The permissions of the link show the mode in which the file was opened.
      const stat = file.startsWith(prefix) ? await lstat(link).catch(() => undefined) : undefined;
      if (stat !== undefined && (stat.mode & ownerWrite) !== 0) open.add(file.slice(prefix.length));
    });
  return open;
}

async function ownPipeline(pids: readonly string[]): Promise<ReadonlySet<string>> {
  const target = (pid: string, fd: number): Promise<string> =>
    readlink(`/proc/${pid}/fd/${fd}`).catch(() => "");
  const inputs = await Promise.all(pids.map((pid) => target(pid, 0)));
  const pipeline = new Set(["self"]);
  for (const member of pipeline) {
    const outputs = [await target(member, 1), await target(member, 2)].filter((one) =>
      one.startsWith("pipe:"),
    );
    for (const pid of pids.filter((_, i) => outputs.includes(inputs[i] ?? ""))) pipeline.add(pid);
  }
  return pipeline;
}
