import { execFile } from "node:child_process";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { EpochTrust } from "../src/app/client/verify/index.ts";
import { printStderr } from "../src/cli/lib/output.ts";
import { decode } from "../src/core/codec/index.ts";
import { decodeLeaf, keySpaces } from "../src/core/mirror/index.ts";
import { openStateStore } from "../src/io/storage/index.ts";
import { type HostProcess, type Net, until } from "../test/support/hosts/net.ts";
import { startTuned } from "../test/support/hosts/repute.ts";
import { Publisher, publisherOf } from "../test/support/mirror/publisher.ts";
import { usageOf } from "./usage.ts";

const MiB = 2 ** 20;

/** The state of a writer at the end of an epoch, after a garbage collection. Sizes are in MiB. */
interface SoakRow {
  readonly heights: number;
  /** Resident memory without pages of files. */
  readonly privateMiB: number;
  readonly blobs: number;
  readonly stateMiB: number;
  readonly logMiB: number;
  readonly blobsMiB: number;
  readonly snapshotsMiB: number;
  readonly otherMiB: number;
  /** In the last row: the bytes of keys and values in the state by key space, divided by the number of heights. */
  readonly stateBytesPerHeight: string;
}

/**
 * Measures what grows on a writer that retains the newest `retained` heights and one epoch of commits. Each update adds
 * a package to one of `trees` trees, removes the oldest of eight, and changes an index.
 */
export async function benchSoak(
  size: Readonly<Record<"heights" | "epochs" | "trees" | "retained", number>>,
): Promise<readonly SoakRow[]> {
  const settings = `\n[retain]\nheights = "${size.retained}"\nhistory = "epoch"\nevery_s = 10\n`;
  const net = await startTuned({ writers: 1, readers: 0, logLevel: "silent" }, () => settings);
  try {
    const [host, { trust, key }] = [net.host("w0"), await publisherOf(net)];
    const publisher = new Publisher(new EpochTrust(trust), key, [host.http]);
    const trees = Array.from({ length: size.trees }, (_, i) => ({ name: `tree-${i}`, version: 0 }));
    const rows: SoakRow[] = [];
    let heights = 0;
    for (let epoch = 1; epoch <= size.epochs; epoch++) {
      const work = async (tree: Tree): Promise<void> => {
        while (heights < (size.heights * epoch) / size.epochs) {
          heights++;
          await publishNext(publisher, net, tree);
        }
      };
      await Promise.all(trees.map(work));
      await endEpoch(net, epoch);
      rows.push(await measure(host, heights));
      printStderr(JSON.stringify(rows.at(-1)));
    }
    await host.end();
    const stateBytesPerHeight = await stateByKeySpace(host, heights);
    return rows.map((row) => (row === rows.at(-1) ? { ...row, stateBytesPerHeight } : row));
  } finally {
    await net.stop();
  }
}

interface Tree {
  readonly name: string;
  version: number;
}

async function publishNext(publisher: Publisher, net: Net, tree: Tree): Promise<void> {
  const [directory, version] = [join(net.directory, tree.name), ++tree.version];
  await mkdir(join(directory, "pool"), { recursive: true });
  await rm(join(directory, "pool", `package_${version - 8}.deb`), { force: true });
  const content = `${tree.name} ${version}\n`;
  await writeFile(join(directory, "pool", `package_${version}.deb`), content.repeat(200));
  await writeFile(join(directory, "index"), content);
  await publisher.publish(directory, tree.name);
}

/** Ends an epoch, and waits until the writer offers the new snapshot. */
async function endEpoch(net: Net, epoch: number): Promise<void> {
  const { http } = net.host("w0");
  await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
  const isOffered = async (): Promise<boolean> => {
    const response = await fetch(`${http}/.smalti/state`);
    const offer = decode(Buffer.from(await response.arrayBuffer()));
    const fields = response.ok && offer.ok && Array.isArray(offer.value) ? offer.value : [];
    const leaves = fields.filter((field) => field instanceof Uint8Array).map(decodeLeaf);
    return leaves.some(
      (leaf) => leaf.ok && leaf.value.kind === "snapshot" && leaf.value.epoch === epoch,
    );
  };
  await until(isOffered, 600_000, `the snapshot of epoch ${epoch} is offered`);
}

async function measure({ host, pid }: HostProcess, heights: number): Promise<SoakRow> {
  const report = await fetch(`${host.admin}/gc`, { method: "POST" });
  const { blobs, removed } = (await report.json()) as Record<"blobs" | "removed", number>;
  const sizeOf = async (name: string): Promise<number> => {
    const du = promisify(execFile)("du", ["-sB1", join(host.home, "data", name)]);
    // It fails, but still prints the sum, if the host removes a file meanwhile.
    const { stdout } = await du.catch((failure: { readonly stdout: string }) => failure);
    return Number.parseInt(stdout, 10) / MiB;
  };
  const names = ["state", "log", "blobs", "snapshots", "."];
  const sizes = await Promise.all(names.map(sizeOf));
  const [stateMiB = 0, logMiB = 0, blobsMiB = 0, snapshotsMiB = 0, allMiB = 0] = sizes;
  return {
    heights,
    privateMiB: usageOf(pid).anonymousBytes / MiB,
    blobs: blobs - removed,
    stateMiB,
    logMiB,
    blobsMiB,
    snapshotsMiB,
    otherMiB: allMiB - stateMiB - logMiB - blobsMiB - snapshotsMiB,
    stateBytesPerHeight: "",
  };
}

async function stateByKeySpace({ host }: HostProcess, heights: number): Promise<string> {
  const state = await openStateStore(join(host.home, "data", "state"));
  const names = new Map<string, string>(Object.entries(keySpaces).map(([name, s]) => [s, name]));
  const bytes = new Map<string, number>();
  for (const [key, value] of state.range({ start: "0", end: "~" })) {
    const [space = ""] = key.split("/");
    const name = names.get(space) ?? space;
    bytes.set(name, (bytes.get(name) ?? 0) + key.length + value.length);
  }
  await state.close();
  const large = [...bytes].filter(([, sum]) => sum >= heights);
  return large.map(([name, sum]) => `${name} ${Math.round(sum / heights)}`).join(", ");
}
