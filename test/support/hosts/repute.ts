import { appendFile, mkdir, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createTestnet, type TestnetOptions } from "../../../src/app/host/setup/index.ts";
import type {
  ConvictionRow,
  EvidenceRow,
  OpinionsReport,
} from "../../../src/app/shared/api/index.ts";
import { type HostProcess, Net, until } from "./net.ts";

const configOf = ({ host }: HostProcess): string => join(host.home, "config", "config.toml");

/** Starts a network after `addTo` extended the configuration of each host. */
export async function startTuned(
  options: Omit<TestnetOptions, "directory">,
  addTo: (host: HostProcess, net: Net) => string,
): Promise<Net> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
  const net = new Net(await createTestnet({ ...options, directory }), directory);
  try {
    for (const host of net.hosts.values()) await appendFile(configOf(host), addTo(host, net));
    await Promise.all([...net.hosts.values()].map((host) => host.start()));
  } catch (error) {
    await net.stop();
    throw error;
  }
  return net;
}

/** Sets how the host misbehaves after its next start. */
export async function setLie(host: HostProcess, lie: string): Promise<void> {
  const text = await readFile(configOf(host), "utf8");
  await writeFile(configOf(host), text.replace(/lie = "\w+"/, `lie = "${lie}"`));
}

async function jsonOf<T>(url: string): Promise<T> {
  const response = await fetch(url, { signal: AbortSignal.timeout(5000) });
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
  return (await response.json()) as T;
}

export function opinionsOf({ http }: HostProcess): Promise<OpinionsReport> {
  return jsonOf(`${http}/.smalti/opinions.json`);
}

export async function evidenceOf({ http }: HostProcess): Promise<readonly EvidenceRow[]> {
  const { evidence } = await jsonOf<{ evidence: EvidenceRow[] }>(`${http}/.smalti/evidence`);
  return evidence;
}

/** Returns the conviction of a host, by name or key, as host `at` reports it. */
export async function convictionAt(
  at: HostProcess,
  about: string,
): Promise<ConvictionRow | undefined> {
  const { convicted } = await opinionsOf(at);
  return convicted.find(({ host, key }) => host === about || key === about);
}

/** Waits until all these hosts report a conviction without pardon. */
export async function convictedAt(
  hosts: readonly HostProcess[],
  about: string,
  waitMs = 20_000,
): Promise<readonly ConvictionRow[]> {
  const rows: ConvictionRow[] = [];
  for (const at of hosts) {
    await until(
      async () => (await convictionAt(at, about))?.pardon === "",
      waitMs,
      `${at.host.name} has a proof against ${about}`,
    );
    const row = await convictionAt(at, about);
    if (row !== undefined) rows.push(row);
  }
  return rows;
}

/** Waits until no host has committed anything for `forMs` milliseconds. */
export async function isQuiet(hosts: readonly HostProcess[], forMs = 1500): Promise<void> {
  let last = "";
  let sinceMs = Date.now();
  const commits = async (): Promise<boolean> => {
    const states = await Promise.all(hosts.map((host) => host.status()));
    const now = states.map(({ commit, round }) => `${commit}/${round}`).join(" ");
    if (now !== last) sinceMs = Date.now();
    last = now;
    return Date.now() > sinceMs + forMs;
  };
  await until(commits, 30_000, "the network is quiet");
}

/** Publishes a tree with exactly these files. Returns its height. */
export async function publishFiles(
  net: Net,
  tree: string,
  files: Readonly<Record<string, string>>,
): Promise<number> {
  const directory = await mkdtemp(join(net.directory, "source-"));
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(directory, name)), { recursive: true });
    await writeFile(join(directory, name), text);
  }
  const output = await net.must("publish", directory, tree, "-o", "json");
  const { height } = JSON.parse(output) as { height: number };
  return height;
}
