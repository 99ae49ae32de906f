import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { freePorts } from "../../src/app/host/setup/ports.ts";
import { startNginx } from "../../test/support/http/nginx.ts";
import { createCertificate, startNginxProxy } from "../../test/support/http/proxies.ts";
import { needTools, runTool } from "../../test/support/tools.ts";
import { startFloor } from "../archive/cold-files.ts";
import { median } from "../median.ts";
import { ranS } from "../usage.ts";
import { type Rig, tree } from "./rig.ts";

const bareServer = fileURLToPath(new URL("./bare-server.js", import.meta.url));

interface Setup {
  readonly name: string;
  readonly url: string;
  readonly pids: readonly number[];
  readonly baseline?: string;
}

/** The configuration of the manual, without TLS, rate limits and the access log, which the baseline lacks too. */
async function startProxy({ net }: Rig) {
  const { http, host } = net.host("r0");
  const [port] = await freePorts(1);
  await createCertificate(net.directory);
  const edit = (text: string): string =>
    text
      .replace("listen 80;", `listen 127.0.0.1:${port};`)
      .replace("default 1;", "default 0;")
      .replace(/access_log .*/, "access_log off;")
      .replace("/srv/smalti-large", join(host.home, "data/blobs/large"));
  return {
    ...(await startNginxProxy({ work: net.directory, upstream: http, edit })),
    url: `http://127.0.0.1:${port}`,
  };
}

async function load({ url, pids }: Setup, script: string, seconds: number) {
  const before = pids.map(ranS);
  const { stdout } = await runTool("wrk", ["-t1", "-c16", `-d${seconds}s`, "-s", script, url]);
  const gigabytes = Number(/^bytes\s+(\d+)/m.exec(stdout)?.[1]) / 1e9;
  if (!(gigabytes > 0) || /Non-2xx/.test(stdout)) throw new Error(`${url} failed:\n${stdout}`);
  const [own = 0, proxy = 0] = pids.map((pid, i) => (ranS(pid) - (before[i] ?? 0)) / gigabytes);
  return { cpuSPerGB: own + proxy, proxy, gbitS: (8 * gigabytes) / seconds };
}

/** The servers take turns. The first three rounds only warm them up. */
async function compare(rig: Rig, setups: readonly Setup[]): Promise<void> {
  const [rounds, wallS] = rig.isSmall ? [1, 1] : [6, 4];
  const script = join(rig.net.directory, "paths.lua");
  const cached = rig.packages.filter(({ size }) => size < 100e6).slice(0, 1500);
  await writeFile(
    script,
    `local paths = {${cached.map(({ path }) => `"/${tree}/${path}"`)}}
wrk.headers["User-Agent"] = "Debian APT-HTTP/1.3"
function request() return wrk.format(nil, paths[math.random(#paths)]) end
function done(summary) print("bytes", summary.bytes) end\n`,
  );
  const runs: (Awaited<ReturnType<typeof load>> & Setup)[] = [];
  for (let round = 0; round < rounds; round++)
    for (const setup of setups) runs.push({ ...setup, ...(await load(setup, script, wallS)) });
  const figure = (name: string, column: "cpuSPerGB" | "proxy" | "gbitS" = "cpuSPerGB"): number =>
    median(runs.flatMap((run) => (run.name === name ? run[column] : [])).slice(-3));
  for (const { name, baseline } of setups)
    rig.report({
      task: `serve, ${name}`,
      wallS,
      cpuSPerGB: figure(name),
      ratio: baseline === undefined ? undefined : figure(name) / figure(baseline),
      peakMiB: undefined,
      slowestMs: undefined,
      note: `${figure(name, "gbitS").toFixed(1)} Gbit/s; in a proxy ${figure(name, "proxy").toFixed(2)} CPU s per GB`,
    });
}

/** Serves random packages from the page cache. */
export async function measureServing(rig: Rig): Promise<void> {
  needTools("nginx", "wrk", "openssl");
  const { http, pid } = rig.net.host("r0");
  const nginx = await startNginx(rig.root, rig.net.directory);
  const bare = await startFloor("bare Node", bareServer, rig.root);
  const proxy = await startProxy(rig);
  try {
    await compare(rig, [
      { name: "nginx", url: nginx.url, pids: [nginx.pid] },
      { name: "smalti behind nginx", url: proxy.url, pids: [pid, proxy.pid], baseline: "nginx" },
      { name: bare.name, url: bare.url, pids: [bare.pid] },
      { name: "smalti", url: http, pids: [pid], baseline: bare.name },
    ]);
  } finally {
    for (const server of [nginx, bare, proxy]) await server.stop?.();
  }
}
