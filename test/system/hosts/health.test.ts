// Tier: long

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { statusPageRoute } from "../../../src/app/shared/api/index.ts";
import { protocolVersions } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { hintsIn } from "../../support/hints.ts";
import { FaultyNet } from "../../support/hosts/faulty-net.ts";
import { smalti } from "../../support/hosts/net.ts";
import { passOn } from "../../support/http/local-server.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { until } from "../../support/until.ts";

let net: FaultyNet;

/** Carries out the printed cure. */
type Cure = (next: string) => unknown;
/** What happens, the code that names it, what the finding says, whether `check` fails, and how it is caused. */
type Row = readonly [
  fault: string,
  code: string,
  says: RegExp,
  fails: boolean,
  cause: () => Cure | Promise<Cure>,
];

/** Runs the command of a cure that begins with these words. */
async function runPrinted(
  next: string,
  start: string,
  values: Record<string, string> = {},
): Promise<void> {
  const hint =
    hintsIn(next).find(({ words }) => words.join(" ").startsWith(start)) ?? assert.fail(next);
  await net.must(...hint.words.map((word) => values[word] ?? word));
}

const stop =
  (...names: string[]) =>
  async (): Promise<Cure> => {
    for (const name of names) await net.host(name).end("SIGKILL");
    return () => Promise.all(names.map((name) => net.host(name).start()));
  };
const fill =
  (...names: string[]) =>
  (): Cure => {
    const cures = names.map((name) => net.fill(name, 8_000_000));
    return () => cures.map((cure) => cure());
  };
const block =
  (...pairs: string[]) =>
  (): Cure => {
    for (const [from, to] of pairs) net.links?.hold(`w${from}`, `w${to}`);
    return () => pairs.map(([from, to]) => net.links?.release(`w${from}`, `w${to}`));
  };
const shiftClock = (name: string, hours: number) => async (): Promise<Cure> => {
  await net.restart(name, {}, hours * 3_600_000);
  return () => net.restart(name);
};
const set =
  (name: string, settings: () => Promise<Record<string, object>>) => async (): Promise<Cure> => {
    const undo = await net.misconfigure(name, "config.toml", (text) => text);
    await net.restart(name, await settings());
    return undo;
  };
/** Puts a proxy in front of w3, which fails for some paths. */
const refuse =
  (paths: RegExp, status = 502) =>
  async (): Promise<Cure> => {
    const listen = await unused();
    const { http } = net.host("w3");
    await net.host("w3").end();
    const proxy = await serveAt(http, `http://${listen}`, paths, status);
    const undo = await net.misconfigure("w3", "config.toml", (text) =>
      text.replace(new URL(http).host, listen),
    );
    return () => proxy.close().then(undo);
  };
function makeReadOnly(name: string): () => void {
  execFileSync("mount", ["--bind", "-o", "ro", net.at(name), net.at(name)]);
  return () => execFileSync("umount", ["-l", net.at(name)]);
}
const unused = async (): Promise<string> => `127.0.0.1:${(await freePorts(1))[0]}`;
const fetchText = async (url: string): Promise<string> => (await fetch(url)).text();

async function publish(tree: string, bytes: number, ...flags: string[]): Promise<Buffer> {
  const content = randomBytes(bytes);
  mkdirSync(net.at(tree), { recursive: true });
  writeFileSync(net.at(tree, "file"), content);
  await net.must("publish", net.at(tree), tree, ...flags);
  return content;
}

/** Every other view shows what `check` has found in a network without links. */
async function assertAllViewsHalted(): Promise<void> {
  const { http, host } = net.host("w0");
  await until(
    async () => (await fetch(`${host.admin}/readyz`)).status === 503,
    60_000,
    "/readyz fails",
  );
  const metric = 'smalti_finding{code="publishing-halted",severity="problem"}';
  await until(
    async () => (await net.host("w0").metric(metric)) === 1,
    60_000,
    "the metrics show it",
  );
  writeFileSync(net.at("first", "waits"), "");
  const [status, why, publishing] = await Promise.all([
    net.run("status"),
    net.run("why", "first"),
    smalti(["publish", net.at("first"), "first"], { home: net.directory, killAfterMs: 30_000 }),
  ]);
  for (const text of [
    status.stderr,
    why.stdout,
    publishing.stderr,
    await fetchText(`${http}${statusPageRoute.route}`),
  ])
    assert.match(text, /nothing new can be published.*no link from w0 to w1/s);
}

const faults: readonly Row[] = [
  [
    "the protocol was never upgraded",
    "protocol-old",
    /newer protocol/,
    false,
    () => async (next) => {
      await runPrinted(next, "epoch upgrade");
      await runPrinted(next, "epoch end");
    },
  ],
  ["a writer has crashed", "host-unreachable", /^w3 .*smalti start/, false, stop("w3")],
  ["two writers have crashed", "publishing-halted", /of 4 writers/, true, stop("w2", "w3")],
  ["a reader has crashed", "host-unreachable", /^http.*smalti start/, false, stop("r0")],
  [
    "a writer hangs",
    "no-spare-writer",
    /3 of 4/,
    false,
    () => {
      process.kill(net.host("w2").pid, "SIGSTOP");
      return () => process.kill(net.host("w2").pid, "SIGCONT");
    },
  ],
  [
    "a writer listens on the wrong link port",
    "link-down",
    /w0, w1, w2 to w3.*\[net\] listen/,
    false,
    set("w3", async () => ({ net: { listen: await unused() } })),
  ],
  [
    "another host has a writer's HTTP port",
    "host-mismatch",
    /not w3.*smalti start/,
    false,
    async () => {
      const start = await stop("w3")();
      const server = await serveAt(net.host("w3").http, net.host("r0").http);
      return (next) => server.close().then(() => start(next));
    },
  ],
  ["a proxy fails for content", "not-probed", /^w3 did not serve.*proxy/, false, refuse(/^\/@/)],
  [
    "a proxy alters content",
    "response-invalid",
    /^w3 served wrong bytes.*proxy/,
    false,
    refuse(/^\/@/, 200),
  ],
  ["a proxy fails for a report", "not-probed", /^w3 did not report/, false, refuse(/\/waiting/)],
  [
    "a writer keeps an upload to itself",
    "update-slow",
    /these have: w3;/,
    false,
    async () => {
      const cure = await refuse(/\/v1\/blobs?\b/)();
      // The cure restarts w3, which may end this run.
      const first = Promise.allSettled([publish("kept", 400_000, "--from", net.host("w3").http)]);
      return async (next) => {
        await cure(next);
        await first;
        await net.must("publish", net.at("kept"), "kept");
      };
    },
  ],
  ["a writer's disk is full", "disk-full", /^w3: .*add space/, false, fill("w3")],
  ["the disks of two writers are full", "disk-full", /^w2: .*add space/, true, fill("w2", "w3")],
  ["a reader's disk is full", "disk-full", /^r0 .*add space/, false, fill("r0")],
  [
    "a volume is gone",
    "volume-gone",
    /^w1: .*mount/,
    false,
    () => {
      const large = net.at("w1/data/blobs/large");
      renameSync(large, `${large}.away`);
      return () => renameSync(`${large}.away`, large);
    },
  ],
  [
    "a clean-up has removed a directory",
    "store-incomplete",
    /^w1: .*partial.*restart/,
    false,
    () => {
      rmSync(net.at("w1/data/blobs/partial"), { recursive: true });
      return () => net.restart("w1");
    },
  ],
  [
    "a writer's keys were moved away",
    "store-incomplete",
    /^w1: .*signing keys.*restore/,
    false,
    () => {
      const keys = net.at("w1/config/keys");
      const names = readdirSync(keys).filter((name) => name.endsWith("cosign.json"));
      for (const name of names) renameSync(`${keys}/${name}`, net.at(name));
      return () => names.map((name) => renameSync(net.at(name), `${keys}/${name}`));
    },
  ],
  [
    "a volume is read-only",
    "store-unwritable",
    /^w1: .*EROFS.*remount/,
    false,
    () => makeReadOnly("w1/data/blobs/large"),
  ],
  [
    "the keys are read-only",
    "keys-unwritable",
    /^w1: .*EROFS.*remount/,
    false,
    () => makeReadOnly("w1/config/keys"),
  ],
  [
    "a snapshot could not be written",
    "snapshot-missing",
    /^w1: /,
    false,
    async () => {
      const remount = makeReadOnly("w1/data/snapshots");
      await net.must("epoch", "end");
      return (next) => {
        remount();
        return runPrinted(next, "epoch end");
      };
    },
  ],
  [
    "a writer's clock is wrong",
    "clock-wrong",
    /w1 is 10\d+ s behind.*synchronise/,
    false,
    shiftClock("w1", -3),
  ],
  [
    "a reader's clock is wrong",
    "clock-wrong",
    /r0 .* ahead.*synchronise/,
    false,
    shiftClock("r0", 3),
  ],
  [
    "a reader cannot reach its source",
    "no-source",
    /^r0 .*\[sync\] from/,
    false,
    set("r0", async () => ({ sync: { from: [`http://${await unused()}`] } })),
  ],
  [
    "a reader is too slow",
    "host-behind",
    /^r0 .*bwlimit_in/,
    false,
    async () => {
      const undo = await set("r0", async () => ({ replication: { bwlimit_in: "20K" } }))();
      await publish("slow", 6_000_000);
      const { stdout } = await net.run(
        "check",
        "--from",
        net.host("r0").http,
        "--state",
        net.at("new-state"),
      );
      assert.match(stdout, /host-behind/, "it is not compared with itself");
      return undo;
    },
  ],
  [
    "a writer has lost its data while another is down",
    "not-signing",
    /^w3: .*start the other writers/,
    true,
    async () => {
      await stop("w2", "w3")();
      for (const name of readdirSync(net.at("w3/data")))
        rmSync(net.at("w3/data", name), { recursive: true });
      await net.host("w3").start();
      return () => net.host("w2").start();
    },
  ],
  [
    "all hosts have lost a file",
    "content-damaged",
    /files: 1/,
    true,
    async () => {
      const digest = sha256(await publish("lost", 400_000));
      await net.untilHealthy();
      for (const name of net.hosts.keys()) rmSync(largePath(net.at(name, "data"), digest));
      return async (next) => {
        assert.match(next, /smalti fsck --repair.*smalti blobs seed DIR/);
        for (const name of net.hosts.keys())
          for (const command of [
            ["blobs", "seed", net.at("lost")],
            ["fsck", "--repair"],
          ])
            await smalti(command, { home: net.at(name) });
      };
    },
  ],
  [
    "the backup is older than the keys",
    "backup-outdated",
    /touch config\/backed-up/,
    false,
    () => {
      const stamp = net.at("w0/config/backed-up");
      writeFileSync(stamp, "");
      utimesSync(stamp, 1, 1);
      return async () => {
        assert.doesNotMatch(
          await fetchText(`${net.host("w0").http}/.smalti/status.json?health=known`),
          /backup/,
        );
        utimesSync(stamp, new Date(), new Date());
      };
    },
  ],
  [
    "the writers cannot sign an update",
    "update-stuck",
    /cannot sign/,
    true,
    async () => {
      await net.must("key", "create", "k");
      await net.must("key", "sign", "k", "signed/*", "--as", "signify");
      const published = publish("signed", 2_000_000);
      return (next) =>
        runPrinted(next, "key unsign", {
          NAME: "k",
          PATTERN: "signed/*",
          FILE: net.testnet.administratorKey,
        }).then(() => published);
    },
  ],
  [
    "a log witness does not cosign",
    "witness-failing",
    /^w1: .*\[log_witnesses\] policy/,
    false,
    set("w1", async () => {
      writeFileSync(
        net.at("w1/policy"),
        `witness a ${(await net.host("r0").status()).nodeKey} http://${await unused()}\nquorum a\n`,
      );
      return { log_witnesses: { policy: "policy" } };
    }),
  ],
];

/** The proxies and addresses of these apply only in the first epoch. */
const firewalls: readonly Row[] = [
  [
    "all links are blocked",
    "publishing-halted",
    /4 of 4 writers run, and 0 can order/,
    true,
    () => {
      const cure = block("01", "02", "03", "12", "13", "23", "10", "20", "30", "21", "31", "32")();
      return (next) => assertAllViewsHalted().finally(() => cure(next));
    },
  ],
  ["a link works one way", "link-down", /from w1 to w2.*both directions/, false, block("21")],
  [
    "a writer cannot reach another's HTTP port",
    "http-blocked",
    /^w1 cannot fetch content from w2/,
    false,
    async () => {
      const blocked = `http://${await unused()}`;
      return net.misconfigure("w1", "genesis.json", (text) =>
        text.replace(net.host("w2").http, blocked),
      );
    },
  ],
];

const soleWriter: readonly Row[] = [
  [
    "its data was restored from a backup",
    "heights-lost",
    /at height 1, but height 2 .*restore/,
    true,
    async () => {
      const [data, old, newest] = [net.at("w0/data"), net.at("old"), net.at("newest")];
      const copy = (from: string, to: string) =>
        execFileSync("rsync", ["-aHI", "--delete", `${from}/`, to]);
      const whileStopped = async (change: () => unknown): Promise<void> => {
        await net.host("w0").end();
        change();
        await net.host("w0").start();
      };
      await whileStopped(() => copy(data, old));
      await publish("second", 100);
      await net.agree(2);
      await whileStopped(() => [copy(data, newest), copy(old, data)]);
      return () => whileStopped(() => copy(newest, data));
    },
  ],
  [
    "its settings were broken after its start",
    "not-probed",
    /config\.toml/,
    false,
    () => {
      const file = net.at("w0/config/config.toml");
      const before = readFileSync(file);
      writeFileSync(file, "[");
      return () => writeFileSync(file, before);
    },
  ],
  [
    "its clock was ahead",
    "time-ahead",
    /s ahead of its clock.*reset-time/,
    true,
    async () => {
      await net.restart("w0", {}, 330_000);
      await publish("third", 100);
      await net.restart("w0");
      return () => void net.must("epoch", "reset-time", new Date().toISOString());
    },
  ],
];

async function serveAt(
  url: string,
  upstream: string,
  refused?: RegExp,
  status = 502,
): Promise<{ close(): Promise<unknown> }> {
  const server = createServer((request, response) =>
    !refused?.test(request.url ?? "")
      ? passOn(request, response, upstream)
      : response.writeHead(status).end("x"),
  );
  await once(server.listen(Number(new URL(url).port), "127.0.0.1"), "listening");
  return { close: () => new Promise((done) => server.close(done).closeAllConnections()) };
}

for (const [title, rows, protocol, writers] of [
  ["firewalls", firewalls, protocolVersions.newest, 4],
  ["hosts", faults, 4, 4],
  ["a sole writer", soleWriter, protocolVersions.newest, 1],
] as const)
  describe(`check names the cause and its cure: ${title}`, () => {
    before(async () => {
      net = await FaultyNet.start(protocol, rows === firewalls, writers);
      await publish("first", 400_000);
    });
    after(() => net.stop());

    for (const [fault, code, says, fails, cause] of rows)
      test(fault, async () => {
        const cure = await cause();
        let last: Awaited<ReturnType<FaultyNet["check"]>> | undefined;
        const named = () =>
          last?.findings.find((one) => one.code === code && says.test(`${one.why}; ${one.next}`));
        const isNamed = async (): Promise<boolean> => {
          last = await net.check();
          return named() !== undefined && (last.code !== 0) === fails;
        };
        try {
          await until(isNamed, 60_000, () => `check names ${code}: ${JSON.stringify(last)}`);
        } finally {
          await cure(named()?.next ?? JSON.stringify(last));
        }
        await net.untilHealthy();
      });
  });
