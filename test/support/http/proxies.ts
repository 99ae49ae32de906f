// Runs the proxy configurations of the manual, with ports, files and a certificate of the test.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtemp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../children.ts";
import { runTool } from "../tools.ts";
import { until } from "../until.ts";

export interface ReverseProxy {
  readonly url: string;
  readonly pid: number;
  stop(): Promise<void>;
}

interface ProxyOptions {
  /** A directory with the files of {@link createCertificate}. */
  readonly work: string;
  readonly upstream: string;
  /** An operator's changes to the configuration. */
  readonly edit?: (text: string) => string;
}

export const operatingFile = (name: string): Promise<string> =>
  readFile(new URL(`../../../../docs/operating/${name}`, import.meta.url), "utf8");

/** Creates a self-signed certificate for 127.0.0.1, and returns its path. */
export async function createCertificate(work: string): Promise<string> {
  const args =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout privkey.pem -out fullchain.pem";
  const { code, stderr } = await runTool("openssl", args.split(" "), { cwd: work });
  assert.equal(code, 0, stderr);
  return join(work, "fullchain.pem");
}

export async function startNginxProxy({
  work,
  upstream,
  edit = String,
}: ProxyOptions): Promise<ReverseProxy> {
  const [port = 0] = await freePorts(1);
  const own = await mkdtemp(join(work, "nginx-"));
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${own}/${name};`,
  );
  const text = edit(await operatingFile("nginx.conf"))
    .replaceAll(/listen (80|\[::\].*);/g, "")
    .replace("listen 443", `listen 127.0.0.1:${port}`)
    .replaceAll("127.0.0.1:8080", new URL(upstream).host)
    .replaceAll(/ \/(run|var\/(log|cache)\/nginx)\//g, ` ${own}/`)
    .replaceAll("/etc/letsencrypt/live/mirror.example", work)
    .replace("\nhttp {", `\nhttp { ${temporary.join(" ")}`);
  await writeFile(join(own, "nginx.conf"), text);
  const flags = [
    "-e",
    "stderr",
    "-c",
    join(own, "nginx.conf"),
    "-g",
    "daemon off; master_process off;",
  ];
  return launch(["nginx", ...flags], port, {});
}

export async function startCaddyProxy({
  work,
  upstream,
  edit = String,
}: ProxyOptions): Promise<ReverseProxy> {
  const [port = 0] = await freePorts(1);
  const own = await mkdtemp(join(work, "caddy-"));
  const site = edit(await operatingFile("Caddyfile")).replace(
    /\}\n$/,
    `bind 127.0.0.1\ntls ${work}/fullchain.pem ${work}/privkey.pem\n}\n`,
  );
  // Caddy must open no other port, and contact no certificate authority.
  await writeFile(join(own, "Caddyfile"), `{\nadmin off\nauto_https off\n}\n${site}`);
  return launch(
    ["caddy", "run", "--adapter", "caddyfile", "--config", join(own, "Caddyfile")],
    port,
    {
      MIRROR_NAME: `https://127.0.0.1:${port}`,
      MIRROR_UPSTREAM: new URL(upstream).host,
      XDG_DATA_HOME: own,
      XDG_CONFIG_HOME: own,
    },
  );
}

async function launch(
  [tool = "", ...args]: readonly string[],
  port: number,
  env: NodeJS.ProcessEnv,
): Promise<ReverseProxy> {
  const child = endsWithUs(
    spawn(tool, args, { env: { ...process.env, ...env }, stdio: ["ignore", "ignore", "pipe"] }),
  );
  let log = "";
  child.stderr.on("data", (text: Buffer) => {
    log += text;
  });
  const url = `https://127.0.0.1:${port}`;
  const responds = async (): Promise<boolean> => {
    assert.equal(child.exitCode, null, log);
    return (await runTool("curl", ["-sk", `${url}/.smalti/status.json`])).code === 0;
  };
  await until(responds, 20_000, () => `${tool} responds: ${log}`);
  return { url, pid: child.pid ?? 0, stop: () => endChild(child, "SIGKILL") };
}
