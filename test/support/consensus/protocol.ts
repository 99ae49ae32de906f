import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type Net, until } from "../hosts/net.ts";

/** Publishes a text as the file `text` of a tree. */
export async function publishFile(net: Net, text: string, name = "files"): Promise<void> {
  const tree = await mkdtemp(join(net.directory, "tree-"));
  await writeFile(join(tree, "text"), text);
  await net.must("publish", tree, name);
}

/** Waits until all running hosts execute by a protocol version. */
export async function untilProtocol(net: Net, version: number): Promise<void> {
  const isThere = async (): Promise<boolean> => {
    const running = [...net.hosts.values()].filter((host) => host.isRunning);
    const statuses = await Promise.all(running.map((host) => host.status()));
    return statuses.every(({ protocol }) => protocol?.version === version);
  };
  await until(isThere, 60_000, `all hosts run protocol version ${version}`);
}
