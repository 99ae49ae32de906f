// Builds and runs the container image with buildah, which needs no daemon. `deb.test.ts` has the package and the base.

import assert from "node:assert/strict";
import { chownSync, cpSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import { createCertificate, startCaddyProxy } from "../support/http/proxies.ts";
import { needTools, runTool } from "../support/tools.ts";

const source = fileURLToPath(new URL("../../../packaging/container", import.meta.url));

interface Inputs {
  readonly work: string;
  /** A minimal Debian. */
  readonly root: string;
  readonly deb: string;
}

interface ImageConfig {
  readonly Entrypoint: string[];
  readonly Cmd: string[];
  readonly Volumes: object;
  readonly Healthcheck: { readonly Test: string[] };
}

function buildah(work: string, ...args: readonly string[]): ReturnType<typeof runTool> {
  const storage = [
    "--root",
    join(work, "images"),
    "--runroot",
    join(work, "run"),
    "--storage-driver=vfs",
  ];
  const env = { ...process.env, BUILDAH_ISOLATION: "chroot", BUILDAH_FORMAT: "docker" };
  return runTool("buildah", [...storage, ...args], { env, timeoutMs: 480_000 });
}

async function succeeds(ran: ReturnType<typeof runTool>): Promise<string> {
  const { code, stdout, stderr } = await ran;
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

/** Builds the image, and creates the container `reader` from it. */
export async function buildImage({ work, root, deb }: Inputs): Promise<void> {
  needTools("buildah");
  const must = (...args: string[]): Promise<string> => succeeds(buildah(work, ...args));
  const context = join(work, "context");
  cpSync(source, context, { recursive: true, filter: (path) => !path.endsWith(".deb") });
  cpSync(deb, join(context, basename(deb)));
  // Each step copies the whole image, so the base has only programs, libraries and settings.
  const unused = [
    "dev",
    "root",
    "usr/share/doc",
    "usr/share/locale",
    "usr/share/man",
    "usr/share/zoneinfo",
    "var/cache/apt/archives",
    "var/lib/apt/lists",
    "usr/lib/*/gconv",
    "usr/lib/*/perl-base",
  ];
  const archive = join(work, "base.tar");
  await succeeds(
    runTool("tar", [
      "-cf",
      archive,
      "-C",
      root,
      ...unused.map((path) => `--exclude=./${path}/*`),
      ".",
    ]),
  );
  await must("from", "--name=base", "scratch");
  await must("add", "base", archive, "/");
  await must("commit", "--rm", "base", "base");
  await must("build", "--pull-never", "--build-arg=BASE=localhost/base", "--tag=smalti", context);
  await must("from", "--pull-never", "--name=reader", "localhost/smalti");
  // buildah would mount the image's own volume and that of the test in a random order.
  await must("config", "--volume=/var/lib/smalti-", "reader");
}

/** Returns smalti's variables as Compose reads them from the file, which it validates. */
async function composeEnvironment(): Promise<readonly string[]> {
  const env = { ...process.env, MIRROR_NAME: "mirror.example" };
  const text = await succeeds(
    runTool("docker-compose", ["-f", join(source, "compose.yaml"), "config"], { env }),
  );
  return [...text.matchAll(/^ +(SMALTI_\w+): '?(.*?)'?$/gm)].map(
    ([, name, value]) => `${name}=${value}`,
  );
}

/** Runs the container as the Compose file does, but on loopback ports of this machine. */
export async function checkContainer(work: string): Promise<void> {
  needTools("docker-compose", "caddy", "openssl", "curl");
  const net = await startNet({ writers: 1, readers: 1 });
  try {
    // The container takes this reader's ports.
    await net.host("r0").end();
    mkdirSync(join(net.directory, "files"));
    writeFileSync(join(net.directory, "files/hello"), "from the container");
    await net.must("publish", join(net.directory, "files"), "files");
    const container = await containerFor(net, work);
    const refused = await container.start("SMALTI_GENESIS=");
    assert.deepEqual(
      [refused.code, /SMALTI_GENESIS/.test(refused.stderr)],
      [2, true],
      refused.stderr,
    );
    assert.equal((await container.health()).code, 1);
    await serveOnce(net, container, []);
    const keyFile = join(container.volume, "host/config/keys/node.json");
    const key = readFileSync(keyFile, "utf8");
    assert.equal(statSync(keyFile).uid, 10_001);
    // The volume alone has the identity and the files.
    await net.host("w0").end();
    await serveOnce(net, container, ["SMALTI_GENESIS="]);
    assert.equal(readFileSync(keyFile, "utf8"), key);
  } finally {
    await net.stop();
  }
}

async function containerFor(net: Net, work: string) {
  const inspected = await succeeds(buildah(work, "inspect", "--type=image", "localhost/smalti"));
  const { Entrypoint, Cmd, Volumes, Healthcheck }: ImageConfig =
    JSON.parse(inspected).Docker.config;
  assert.deepEqual(Object.keys(Volumes), ["/var/lib/smalti"]);
  // An engine gives a new volume the owner of the image's directory.
  const { uid, gid } = statSync(
    join((await succeeds(buildah(work, "mount", "reader"))).trim(), "var/lib/smalti"),
  );
  const [volume, genesis] = [
    join(net.directory, "volume"),
    join(net.directory, "public-genesis.json"),
  ];
  mkdirSync(volume);
  chownSync(volume, uid, gid);
  const { http, admin, home } = net.host("r0").host;
  writeFileSync(genesis, readFileSync(join(home, "config/genesis.json")));
  const variables = [
    ...(await composeEnvironment()).filter((text) => !text.startsWith("SMALTI_HTTP_EXTERNAL=")),
    `SMALTI_HTTP_LISTEN=${new URL(http).host}`,
    `SMALTI_ADMIN_LISTEN=${new URL(admin).host}`,
    "SMALTI_HTTP_ACCESS_LOG=-",
  ];
  const mounts = [`--volume=${volume}:/var/lib/smalti`, `--volume=${genesis}:/etc/genesis.json:ro`];
  const run = (...command: string[]) =>
    buildah(work, "run", ...mounts, "reader", "--", "env", ...variables, ...command);
  // On a busy machine, buildah can lose the output of a program that ends at once.
  const script = 'echo $$ >/var/lib/smalti/pid; exec "$@" 2>/var/lib/smalti/stderr';
  return {
    volume,
    start: async (...more: string[]) => {
      const ran = await run(...more, "sh", "-c", script, "sh", ...Entrypoint, ...Cmd);
      return { ...ran, stderr: readFileSync(join(volume, "stderr"), "utf8") + ran.stderr };
    },
    health: () => run(...Healthcheck.Test.slice(1)),
  };
}

/** Starts the container, downloads a file through Caddy, and stops it as an engine does. */
async function serveOnce(
  net: Net,
  container: Awaited<ReturnType<typeof containerFor>>,
  variables: readonly string[],
): Promise<void> {
  const reader = net.host("r0");
  const certificate = await createCertificate(net.directory);
  const caddy = await startCaddyProxy({ work: net.directory, upstream: reader.http });
  let ended: string | undefined;
  const running = container.start(...variables);
  void running.then(({ stderr }) => {
    ended = stderr;
  });
  try {
    await until(
      async () => ended !== undefined || (await reader.tryStatus())?.height === 1,
      60_000,
      "the reader has the tree",
    );
    assert.equal(ended, undefined);
    assert.equal((await reader.status()).moniker, "mirror.example");
    await succeeds(container.health());
    assert.equal(
      await succeeds(runTool("curl", ["-s", "--cacert", certificate, `${caddy.url}/files/hello`])),
      "from the container",
    );
  } finally {
    if (ended === undefined)
      process.kill(
        Number.parseInt(readFileSync(join(container.volume, "pid"), "utf8"), 10),
        "SIGTERM",
      );
    await caddy.stop();
  }
  assert.match(await succeeds(running), /"GET \/files\/hello HTTP\/1\.1" 200 18 /);
}
