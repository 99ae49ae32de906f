import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../test/support/children.ts";
import { until } from "../test/support/hosts/net.ts";

/** Three nodes of etcd, read linearizably, for comparison: a store that tolerates crashes but no liars. */
export interface Etcd {
  put(key: string, value: string): Promise<void>;
  get(key: string): Promise<void>;
  stop(): Promise<void>;
}

/** Whether etcd is installed (Debian: `apt-get install etcd-server`). */
export function hasEtcd(): boolean {
  return spawnSync("etcd", ["--version"]).status === 0;
}

/** Starts three nodes on loopback, with their disks in one directory. */
export async function startEtcd(): Promise<Etcd> {
  const directory = mkdtempSync(join(tmpdir(), "smalti-etcd-"));
  const ports = await freePorts(6);
  const url = (i: number): string => `http://127.0.0.1:${ports[i]}`;
  const cluster = [0, 1, 2].map((i) => `n${i}=${url(i)}`).join();
  const nodes = [0, 1, 2].map((i) =>
    endsWithUs(
      spawn(
        "etcd",
        [
          ...["--name", `n${i}`, "--data-dir", join(directory, `n${i}`), "--log-level", "error"],
          ...["--initial-advertise-peer-urls", url(i), "--listen-peer-urls", url(i)],
          ...["--advertise-client-urls", url(i + 3), "--listen-client-urls", url(i + 3)],
          ...["--initial-cluster", cluster, "--initial-cluster-state", "new"],
        ],
        { stdio: "ignore" },
      ),
    ),
  );
  const agent = new Agent({ keepAlive: true });
  let turn = 0;
  const post = (path: string, body: object): Promise<void> =>
    new Promise((resolve, reject) => {
      const asked = request(
        `${url(3 + (turn++ % 3))}${path}`,
        { method: "POST", agent },
        (answer) => {
          answer.resume();
          answer.once("end", () =>
            answer.statusCode === 200 ? resolve() : reject(new Error(`etcd: ${answer.statusCode}`)),
          );
        },
      );
      asked.once("error", reject);
      asked.end(JSON.stringify(body));
    });
  const base64 = (text: string): string => Buffer.from(text).toString("base64");
  const put = (key: string, value: string): Promise<void> =>
    post("/v3/kv/put", { key: base64(key), value: base64(value) });
  await until(
    () =>
      put("ready", "yes").then(
        () => true,
        () => false,
      ),
    30_000,
    "etcd is ready",
  );
  return {
    put,
    get: (key) => post("/v3/kv/range", { key: base64(key) }),
    stop: async () => {
      agent.destroy();
      await Promise.all(nodes.map((node) => endChild(node, "SIGKILL")));
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
