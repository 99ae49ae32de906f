import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { userInfo } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../children.ts";
import { until } from "../hosts/net.ts";
import { needTools } from "../tools.ts";

/** A real S3 server: OpenStack Swift with `s3api`, one node, and all its files in one directory. */
export interface S3Server {
  readonly endpoint: string;
  readonly accessKey: string;
  readonly secretKey: string;
  /** Kills the process that stores objects. {@link S3Server.revive} restarts it with its files. */
  kill(): Promise<void>;
  revive(): Promise<void>;
  stop(): Promise<void>;
}

const kinds = ["account", "container", "object"] as const;

/** Creates the server's files in `directory`, which must support extended attributes, and starts it. */
export async function startS3(directory: string): Promise<S3Server> {
  needTools("memcached", "swift-ring-builder", "swift-proxy-server");
  needTools("swift-account-server", "swift-container-server", "swift-object-server");
  const [proxy = 0, cache = 0, ...ports] = await freePorts(2 + kinds.length);
  const { username: user } = userInfo();
  const about = (port: number): string =>
    `[DEFAULT]\nbind_ip = 127.0.0.1\nbind_port = ${port}\nworkers = 0\nuser = ${user}\nswift_dir = ${directory}\nlog_level = ERROR\n`;
  await mkdir(join(directory, "node", "d1"), { recursive: true });
  for (const [i, kind] of kinds.entries()) {
    const port = ports[i] ?? 0;
    const ring = (...args: readonly string[]): unknown =>
      execFileSync("swift-ring-builder", [join(directory, `${kind}.builder`), ...args]);
    ring("create", "2", "1", "1");
    ring("add", `r1z1-127.0.0.1:${port}/d1`, "1");
    ring("rebalance");
    await writeFile(
      join(directory, `${kind}.conf`),
      `${about(port)}devices = ${directory}/node\nmount_check = false\nfallocate_reserve = 0\n[pipeline:main]\npipeline = ${kind}-server\n[app:${kind}-server]\nuse = egg:swift#${kind}\n`,
    );
  }
  const filters = Object.entries({
    catch_errors: "",
    cache: `memcache_servers = 127.0.0.1:${cache}`,
    listing_formats: "",
    bulk: "",
    s3api: "s3_acl = false\ncheck_bucket_owner = false\nlocation = us-east-1",
    tempauth: "user_test_tester = testing .admin",
    slo: "",
    dlo: "",
  }).map(
    ([name, settings]) =>
      `[filter:${name}]\nuse = egg:swift#${name === "cache" ? "memcache" : name}\n${settings}\n`,
  );
  await writeFile(
    join(directory, "proxy.conf"),
    `${about(proxy)}[pipeline:main]\npipeline = catch_errors cache listing_formats bulk s3api tempauth slo dlo proxy-server\n[app:proxy-server]\nuse = egg:swift#proxy\naccount_autocreate = true\nerror_suppression_limit = 1000000\nerror_suppression_interval = 1\n${filters.join("")}`,
  );
  const running = new Map<string, ChildProcess>();
  const run = (command: string, ...args: readonly string[]): void => {
    running.set(command, endsWithUs(spawn(command, args, { stdio: "ignore" })));
  };
  const end = async (command: string): Promise<void> => {
    const child = running.get(command);
    if (!running.delete(command) || child === undefined) return;
    await endChild(child, "SIGKILL");
  };
  const areUp = async (): Promise<boolean> => {
    const answers = [proxy, ...ports].map((port) =>
      fetch(`http://127.0.0.1:${port}/healthcheck`).then(
        () => true,
        () => false,
      ),
    );
    return (await Promise.all(answers)).every((isUp) => isUp);
  };
  const runKind = (kind: string): void =>
    run(`swift-${kind}-server`, join(directory, `${kind}.conf`));
  const endpoint = `http://127.0.0.1:${proxy}`;
  run("memcached", "-l", "127.0.0.1", "-p", String(cache), "-u", user);
  for (const kind of kinds) runKind(kind);
  run("swift-proxy-server", join(directory, "proxy.conf"));
  await until(areUp, 60_000, "the S3 server answers");
  return {
    endpoint,
    accessKey: "test:tester",
    secretKey: "testing",
    kill: () => end("swift-object-server"),
    revive: async () => {
      runKind("object");
      await until(areUp, 60_000, "the S3 server answers again");
    },
    stop: async () => {
      await Promise.all([...running.keys()].map(end));
    },
  };
}
