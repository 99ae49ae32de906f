import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { main } from "../test/support/cli.ts";
import { must, put } from "../test/support/clients/ecosystem.ts";
import { debOf } from "../test/support/clients/package-files.ts";
import { startNet } from "../test/support/hosts/net.ts";
import { needTools } from "../test/support/tools.ts";
import { median } from "./median.ts";

/** One command that changes a signed apt archive. */
export interface PackagesRow {
  readonly task: string;
  readonly medianMs: number;
  /** As a multiple of the first row. */
  readonly ratio: number;
  readonly peakMiB: number;
  readonly workHash: string;
}

const batchSize = 5000;

/** Gives an entry the size of one in Debian's index, packed and unpacked. */
function fieldsOf(i: number): string {
  const noise = createHash("shake256", { outputLength: 120 }).update(`${i}`).digest("hex");
  return `Section: misc\nPriority: optional\nHomepage: https://example.org/${noise}\nDepends: ${"libc6 (>= 2.36), ".repeat(15)}bash\n`;
}

/** Adds single packages to an archive of `count` on a sole writer, in turn with reprepro and with a signed `publish`. */
export async function benchPackages(count: number, times: number): Promise<readonly PackagesRow[]> {
  needTools("reprepro", "gpg", "time");
  const net = await startNet({ writers: 1, readers: 0, logLevel: "silent" });
  const at = (path: string): string => join(net.directory, path);
  const deb = (i: number): Promise<string> =>
    put(at(`in/${i}.deb`), debOf(`p${i}`, "1", { fields: fieldsOf(i) })).then(() =>
      at(`in/${i}.deb`),
    );
  const smalti = [
    "env",
    `SMALTI_HOME=${net.directory}`,
    `SMALTI_STATE=${at("state")}`,
    process.execPath,
    main,
  ];
  const reprepro = [
    "reprepro",
    "-s",
    "-b",
    at("peer"),
    "--gnupghome",
    at("gpg"),
    "includedeb",
    "stable",
  ];
  const run = async (command: readonly string[]): Promise<readonly [number, number]> => {
    const startMs = performance.now();
    await must("time", ["-f", "%M", "-o", at("peak"), ...command]);
    return [performance.now() - startMs, Number(readFileSync(at("peak"), "utf8")) / 1024];
  };
  try {
    await net.must("key", "create", "archive");
    await net.must("key", "sign", "archive", "repo/dists/*/Release", "small/Release");
    await put(at("gpg/gpg.conf"), "batch\n");
    await must("gpg", [
      "--homedir",
      at("gpg"),
      "--passphrase",
      "",
      "--quick-gen-key",
      "bench",
      "ed25519",
    ]);
    await put(
      at("peer/conf/distributions"),
      "Codename: stable\nArchitectures: amd64\nComponents: main\nSignWith: yes\n",
    );
    for (let start = 0; start < count; start += batchSize) {
      const files: string[] = [];
      for (let i = start; i < Math.min(count, start + batchSize); i++) files.push(await deb(i));
      for (const command of [[...smalti, "add", "repo"], reprepro])
        await run([...command, ...files]);
    }
    const tasks = Object.entries({
      "publish one small signed file": [...smalti, "publish", at("Release"), "small"],
      [`add one to ${count}`]: [...smalti, "add", "repo", at("next.deb")],
      "the same with reprepro": [...reprepro, at("next.deb")],
      "promote one to a suite of that size": [
        ...smalti,
        "repo",
        "promote",
        "repo",
        "new",
        "stable",
      ],
    }).map(([task, command]) => ({ task, command, runs: [] as (readonly [number, number])[] }));
    for (let i = count; i < count + times; i++) {
      await put(at("Release"), `Suite: s${i}\n`);
      await put(at("next.deb"), readFileSync(await deb(i)));
      await run([...smalti, "add", "repo", await deb(i + times), "--suite", "new"]);
      for (const { command, runs } of tasks) runs.push(await run(command));
    }
    const workHash =
      /^ (\w{16})/m.exec(await net.must("cat", "repo/dists/stable/Release"))?.[1] ?? "";
    const medians = tasks.map(({ runs }) => median(runs.map(([ms]) => ms)));
    return tasks.map(({ task, runs }, i) => ({
      task,
      medianMs: medians[i] ?? 0,
      ratio: (medians[i] ?? 0) / (medians[0] ?? 1),
      peakMiB: Math.max(...runs.map(([, peak]) => peak)),
      workHash,
    }));
  } finally {
    await must("gpgconf", ["--homedir", at("gpg"), "--kill", "gpg-agent"]).finally(() =>
      net.stop(),
    );
  }
}
