import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { AwsClient } from "aws4fetch";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../children.ts";
import { needCondaTool } from "../tools.ts";
import { until } from "../until.ts";

/** A real S3 server: SeaweedFS, with all its files in one directory. Anybody may read the bucket `public`. */
export interface S3Server {
  readonly endpoint: string;
  readonly accessKey: string;
  readonly secretKey: string;
  /** Sends a signed request. `path` begins with the bucket. */
  request(path: string, init?: RequestInit): Promise<Response>;
  createBucket(name: string, options?: { readonly isVersioned: boolean }): Promise<void>;
  /** Kills the server. {@link S3Server.revive} restarts it with its files. */
  kill(): Promise<void>;
  revive(): Promise<void>;
}

const keys = { accessKey: "tester", secretKey: "testing" };
const listeners = ["s3", "master", "volume", "filer"].flatMap((name) => [
  `-${name}.port`,
  `-${name}.port.grpc`,
]);

export async function startS3(directory: string): Promise<S3Server> {
  const weed = needCondaTool("weed");
  const ports = await freePorts(listeners.length);
  const config = join(directory, "s3.json");
  await mkdir(directory, { recursive: true });
  const actions = ["Admin", "Read", "Write", "List"];
  const identities = [
    { name: "t", credentials: [keys], actions },
    { name: "anonymous", actions: ["Read:public"] },
  ];
  await writeFile(config, JSON.stringify({ identities }));
  const args = [
    ...["server", `-dir=${directory}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3"],
    ...[`-s3.config=${config}`, "-s3.port.iceberg=0", "-master.telemetry=false"],
    ...["-master.volumeSizeLimitMB=1024", "-volume.max=60", "-volume.minFreeSpace=0"],
    ...listeners.map((flag, i) => `${flag}=${ports[i]}`),
  ];
  const endpoint = `http://127.0.0.1:${ports[0]}`;
  const client = new AwsClient({
    accessKeyId: keys.accessKey,
    secretAccessKey: keys.secretKey,
    service: "s3",
    region: "us-east-1",
    retries: 0,
  });
  const request: S3Server["request"] = (path, init) => client.fetch(`${endpoint}/${path}`, init);
  const put = async (path: string, body = ""): Promise<boolean> => {
    const signal = AbortSignal.timeout(5000);
    const response = await request(path, { method: "PUT", body, signal }).catch(() => undefined);
    await response?.text();
    return response?.ok === true;
  };
  let child: ChildProcess | undefined;
  const revive = async (): Promise<void> => {
    // By default, each bucket begins with seven volumes, which takes long.
    const env = { ...process.env, WEED_MASTER_VOLUME_GROWTH_COPY_1: "1" };
    child = endsWithUs(spawn(weed, args, { stdio: "ignore", cwd: directory, env }));
    const isUp = async (): Promise<boolean> => {
      await put("probe");
      return put("probe/object", "x".repeat(10_000));
    };
    await until(isUp, 120_000, "the S3 server stores objects");
  };
  await revive();
  return {
    endpoint,
    ...keys,
    request,
    revive,
    kill: async () => child && endChild(child, "SIGKILL"),
    createBucket: async (name, options) => {
      assert.ok(await put(name));
      const enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
      if (options?.isVersioned) assert.ok(await put(`${name}?versioning=`, enabled));
    },
  };
}
