// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { type ClientRequest, get } from "node:http";
import { createServer } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { appendMessages } from "../../../src/app/client/broadcast/index.ts";
import { homeOf } from "../../../src/app/host/config/index.ts";
import { defaultPorts, type HostPorts } from "../../../src/app/host/node/host-ports.ts";
import { startNodeWithPorts } from "../../../src/app/host/node/index.ts";
import { call, exchangeEndpoint, opinionsEndpoint } from "../../../src/app/shared/api/index.ts";
import { codeOf, defined } from "../../../src/core/base/index.ts";
import { encodeExchange } from "../../../src/core/broadcast/exchange.ts";
import { noProgress } from "../../../src/core/broadcast/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import { endChild, endsWithUs } from "../../support/children.ts";
import { main } from "../../support/cli.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { appendVia } from "../../support/hosts/load.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

function untilNoTimer(): Promise<void> {
  const isIdle = (): boolean => !process.getActiveResourcesInfo().includes("Timeout");
  return until(isIdle, 30_000, "no timer keeps the process alive");
}

/** Starts a writer and a reader, and ends one of them, so that it can run in this process. */
async function netWithout(name: string, t: TestContext): Promise<Net> {
  const net = await startNet({ writers: 1, readers: 1, logLevel: "error" });
  t.after(() => net.stop());
  await net.host(name).end();
  return net;
}

/**
 * Returns ports whose gateway gets requests just before it closes: gossip for a reader, and a query for a writer. They
 * reach an epoch that is open, even if its services have never started.
 */
async function withLateRequests(net: Net): Promise<HostPorts> {
  const { keysDirectory } = homeOf(net.host("w0").host.home);
  const { publicKey } = await loadKeyFile(join(keysDirectory, "node.json"));
  const body = encodeExchange({ progress: noProgress, from: publicKey, records: null });
  const openGateway: HostPorts["openGateway"] = async (...args) => {
    const { server, port } = await defaultPorts.openGateway(...args);
    const closeAtOnce = server.close.bind(server);
    const close = async (): Promise<void> => {
      await call(`http://127.0.0.1:${port}`, exchangeEndpoint, {}, { body });
      await call(`http://127.0.0.1:${port}`, opinionsEndpoint, {});
      await closeAtOnce();
    };
    return { server: Object.assign(server, { close }), port };
  };
  return { ...defaultPorts, openGateway };
}

/** Returns ports that call `onChange` in the middle of an epoch change, and in a reader's start. */
function watching(ports: HostPorts, onChange: () => void): HostPorts {
  return {
    ...ports,
    broadcast: (options) => {
      onChange();
      return ports.broadcast(options);
    },
    openLinks: async (options) => {
      const links = await ports.openLinks(options);
      const close = links.close.bind(links);
      return Object.assign(links, { close: () => close().then(onChange) });
    },
  };
}

for (const name of ["r0", "w0"])
  test(`${name} leaves no timer if it is stopped during an epoch change, and continues after a restart`, async (t) => {
    const net = await netWithout(name, t);
    const host = net.host(name);
    let onChange = (): void => undefined;
    const ports = watching(await withLateRequests(net), () => onChange());
    const node = await startNodeWithPorts(host.host.home, ports);
    const stopped = new Promise<void>((resolve) => {
      onChange = () => resolve(node.stop());
    });
    // The command fails if the only writer stops before it responds.
    await Promise.all([net.run("epoch", "end"), stopped]);
    await untilNoTimer();
    // Any request could have made the writer sign in the new epoch, so the marker must exist.
    const keys = await readdir(homeOf(host.host.home).keysDirectory);
    assert.equal(keys.filter((file) => file.endsWith("entered")).length, name === "w0" ? 1 : 0);
    await host.start();
    await publishText(net, { tree: "t", name: "a", text: "a" });
    for (const { epoch } of await net.agree(1)) assert.equal(epoch, 1);
  });

test("a reader leaves no timer if its admin port is taken", async (t) => {
  const net = await netWithout("r0", t);
  const { home, admin } = net.host("r0").host;
  const taken = createServer().listen(Number(new URL(admin).port), "127.0.0.1");
  t.after(() => taken.close());
  await once(taken, "listening");
  await assert.rejects(startNodeWithPorts(home, await withLateRequests(net)), {
    code: "LISTEN_FAILED",
  });
  await untilNoTimer();
});

test("SIGTERM ends a reader although requests wait for a writer that is down", async (t) => {
  const net = await netWithout("w0", t);
  const reader = net.host("r0");
  const request = (path: string): ClientRequest =>
    get(`${reader.http}/.smalti/${path}`, { agent: false }).on("error", () => undefined);
  // The reader tries each of these for ten seconds, one after the other.
  for (let i = 0; i < 20; i++) await once(request("registers.json"), "finish");
  // Connections are accepted in order, so the others have arrived before this one.
  await once(request("status.json"), "response");
  assert.equal(await reader.end(), 0);
});

/** Only large writes use this method. It sends SIGTERM to its own process, and fails once the stop has begun. */
const failingWrite = `
  import { open } from "node:fs/promises";
  const file = await open(process.execPath);
  await file.close();
  Object.getPrototypeOf(file).writev = () =>
    new Promise((_, reject) => {
      process.on("SIGTERM", () => setImmediate(reject, new Error("injected EIO")));
      process.kill(process.pid, "SIGTERM");
    });`;

test("a write that fails during the stop gives exit code 8", async (t) => {
  const net = await netWithout("w0", t);
  const writer = net.host("w0");
  const preload = `data:text/javascript,${encodeURIComponent(failingWrite)}`;
  await writer.start(["env", `NODE_OPTIONS=--import=${preload}`]);
  await appendVia(writer, "it signs");
  await assert.rejects(appendMessages(writer.http, [Buffer.alloc(60_000), Buffer.alloc(60_000)]));
  await until(() => !writer.isRunning, 60_000, "the writer ends");
  assert.equal(await writer.exited(), 8, writer.log);
  const report = /smalti: cannot write .*injected EIO \[STORAGE_/;
  await until(() => report.test(writer.log), 10_000, "the writer has named the cause");
});

test("a host keeps serving after the reader of its access log has gone", async (t) => {
  const net = await netWithout("w0", t);
  const writer = net.host("w0");
  await editConfig(writer.host.home, { http: { access_log: "-" } });
  await writer.start(["bash", "-c", 'exec "$@" > >(exit)', "bash"]);
  const isNoticed = async (): Promise<boolean> => {
    await writer.status();
    return (await writer.metric("smalti_access_log_dropped_total")) > 0;
  };
  await until(isNoticed, 30_000, "the host counts the lost lines");
  assert.equal(await writer.end(), 0);
});

test("light keeps serving after the reader of its access log has gone", async (t) => {
  const net = await netWithout("r0", t);
  await publishText(net, { tree: "t", name: "a", text: "a" });
  const flags = ["--home", net.directory, "--state", join(net.directory, "light")];
  const args = [main, "light", ...flags, "--listen", "127.0.0.1:0", "--access-log", "-"];
  const light = endsWithUs(spawn(process.execPath, args));
  t.after(() => endChild(light, "SIGTERM"));
  let output = "";
  for (const stream of [light.stdout, light.stderr])
    stream.on("data", (piece) => {
      output += piece;
    });
  const address = (): string | undefined => /ready.*?(http:\S+:\d+)/.exec(output)?.[1];
  await until(() => address() !== undefined, 60_000, "light listens");
  const read = async (): Promise<string> => (await fetch(`${address()}/t/a`)).text();
  light.stdout.destroy();
  await read();
  await until(() => output.includes("loses lines"), 30_000, "light warns");
  assert.equal(await read(), "a");
});

/** Lets a commit fail, and ignores the error. The store refuses keys of more than about 2 kB. */
async function failCommit(store: StateStore): Promise<void> {
  store.write([["d/".padEnd(9000, "x"), new Uint8Array(1)]]);
  await store.flushed().catch(() => undefined);
}

for (const when of ["runs", "closes its store"])
  test(`a commit of the state that fails while the host ${when} is reported`, async (t) => {
    const net = await netWithout("r0", t);
    const stores: StateStore[] = [];
    const openState: HostPorts["openState"] = async (directory, options) => {
      const store = await defaultPorts.openState(directory, options);
      stores.push(store);
      return store;
    };
    const node = await startNodeWithPorts(net.host("r0").host.home, { ...defaultPorts, openState });
    const store = defined(stores.at(-1), "the host has a store");
    const close = store.close.bind(store);
    if (when === "runs") await failCommit(store);
    else store.close = () => failCommit(store).then(close);
    await node.stop();
    assert.equal(codeOf(await Promise.race([node.failed, undefined])), "STORAGE_WRITE_FAILED");
  });

test("a stop that rejects still releases the ports and the lock", async (t) => {
  const net = await netWithout("r0", t);
  const { home } = net.host("r0").host;
  const failure = new Error("injected");
  const openState: HostPorts["openState"] = async (directory, options) => {
    const store = await defaultPorts.openState(directory, options);
    const close = store.close.bind(store);
    return Object.assign(store, { close: () => close().then(() => Promise.reject(failure)) });
  };
  const first = await startNodeWithPorts(home, { ...defaultPorts, openState });
  await assert.rejects(first.stop(), /injected/);
  const second = await startNodeWithPorts(home, defaultPorts);
  await second.stop();
  assert.equal(second.http, first.http);
});
