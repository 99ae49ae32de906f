import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, statSync } from "node:fs";
import { Agent } from "node:http";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { endChild, endsWithUs } from "../../test/support/children.ts";
import { startNginx } from "../../test/support/http/nginx.ts";
import { has } from "../rsync.ts";
import { ranS } from "../usage.ts";
import { statusOf } from "./meter.ts";
import { type Site, tree } from "./site.ts";

const floorServer = fileURLToPath(new URL("./floor-server.js", import.meta.url));
const requestsMax = 5000;
/** The servers take turns after this many requests, so that a change in the machine's speed affects all. */
const turnRequests = 500;
/** A prime. Steps of this size visit every file once, each in another directory than the last. */
const stride = 1_000_003;

interface Server {
  readonly name: string;
  readonly url: string;
  readonly pid: number;
  /** Added to each request. */
  readonly fields?: Readonly<Record<string, string>>;
  /** Whether it ignores the request. */
  readonly isFloor?: boolean;
  readonly stop?: () => Promise<void>;
}

interface Kind {
  /** Without a task, the requests only warm up the servers. */
  readonly task?: string;
  readonly status: number;
  readonly fields: (server: Server, file: string) => Readonly<Record<string, string>>;
}

const whole: Kind = { status: 200, fields: () => ({}) };
const kinds: readonly Kind[] = [
  whole,
  whole,
  { ...whole, task: "cold files" },
  { task: "cold files, Range", status: 206, fields: () => ({ Range: "bytes=50-" }) },
  {
    task: "cold files, If-Modified-Since",
    status: 304,
    // nginx requires the exact time of the file. A host dates a file by its publication.
    fields: ({ name }, file) => ({
      "If-Modified-Since": (name === "nginx" ? statSync(file).mtime : new Date()).toUTCString(),
    }),
  },
  whole,
  { ...whole, task: "cold files, warmed up" },
];

/** Starts a program that prints its port. */
export async function startFloor(name: string, ...args: readonly string[]): Promise<Server> {
  const child = spawn(process.execPath, args, {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [port] = await once(child.stdout, "data");
  endsWithUs(child);
  const url = `http://127.0.0.1:${Number(String(port))}`;
  return { name, url, pid: child.pid ?? 0, isFloor: true, stop: () => endChild(child, "SIGTERM") };
}

/** Requests files once each, as apt does, from both hosts, from nginx, and from Node servers that do nothing else. */
export async function measureColdFiles(site: Site): Promise<void> {
  const { pool, directory } = site.run;
  const [reader, writer] = [site.net.host("r0"), site.net.host("w0")];
  // An unknown header keeps a request off the fast path.
  const unknown = { "X-Unknown": "1" };
  const servers: Server[] = [
    { name: "r0", url: `${reader.http}/${tree}`, pid: reader.pid },
    {
      name: "w0, in the framework",
      url: `${writer.http}/${tree}`,
      pid: writer.pid,
      fields: unknown,
    },
  ];
  const agent = new Agent({ keepAlive: true });
  try {
    if (await has("nginx", "-v"))
      servers.push({ name: "nginx", ...(await startNginx(pool.root, directory)) });
    servers.push(await startFloor("Node, fixed bytes", floorServer));
    servers.push(await startFloor("Node, one read", floorServer, join(pool.root, pool.pathOf(0))));
    await site.idle();
    const length = Math.min(requestsMax, Math.floor(pool.files / kinds.length));
    for (const [i, kind] of kinds.entries()) {
      const indexes = Array.from({ length }, (_, n) => ((i * length + n) * stride) % pool.files);
      const paths = indexes.map((index) => pool.pathOf(index));
      // nginx must find the files in the kernel's cache.
      for (const path of paths) readFileSync(join(pool.root, path));
      await measureKind(site, { servers, agent, kind, paths });
    }
  } finally {
    agent.destroy();
    for (const { stop } of servers) await stop?.();
  }
}

interface Load {
  readonly servers: readonly Server[];
  readonly agent: Agent;
  readonly kind: Kind;
  readonly paths: readonly string[];
}

async function measureKind(site: Site, load: Load): Promise<void> {
  const { servers, kind, paths } = load;
  const usedS = new Map<string, number>();
  for (let first = 0; first < paths.length; first += turnRequests)
    for (const server of servers) {
      const startS = ranS(server.pid);
      await request(site, server, { ...load, paths: paths.slice(first, first + turnRequests) });
      usedS.set(server.name, (usedS.get(server.name) ?? 0) + ranS(server.pid) - startS);
    }
  if (kind.task === undefined) return;
  const nginxS = usedS.get("nginx");
  for (const [name, cpuS] of usedS) {
    const note = `${((1e6 * cpuS) / paths.length).toFixed(0)} µs for each of ${paths.length}`;
    site.run.report({ task: kind.task, process: name, cpuS, ratio: nginxS && cpuS / nginxS, note });
  }
}

async function request({ run }: Site, server: Server, { agent, kind, paths }: Load): Promise<void> {
  for (const path of paths) {
    const fields = kind.fields(server, join(run.pool.root, path));
    const headers = {
      "User-Agent": "Debian APT-HTTP/1.3",
      "Cache-Control": "max-age=0",
      ...server.fields,
      ...fields,
    };
    const status = await statusOf(`${server.url}/${path}`, { agent, headers });
    if (status !== kind.status && server.isFloor !== true)
      throw new Error(`${server.name} responds to ${path} with ${status}`);
  }
}
