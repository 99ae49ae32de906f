// Tier: long
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, readFile, rename, rmdir, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { LightProcess } from "../support/hosts/light.ts";
import { type HostProcess, type Net, startNet, until } from "../support/hosts/net.ts";
import { fetchRaw, talk } from "../support/http/raw-http.ts";
import { needTools, runTool } from "../support/tools.ts";

describe("the access log, and the metrics of requests and imports", () => {
  let net: Net;
  let host: HostProcess;
  let log: string;
  const largeBytes = 24_000_000;
  const at = (...path: string[]): string => join(net.directory, ...path);
  const get = (path: string, agent: string) =>
    fetchRaw(host.http, path, { headers: { "user-agent": agent } });

  /** Waits until the log has `count` lines with this text, and returns all such lines. */
  async function linesWith(text: string, count: number, file = log): Promise<string[]> {
    const read = async () =>
      (await readFile(file, "utf8")).split("\n").filter((line) => line.includes(text));
    await until(async () => (await read()).length >= count, 10_000, `${count} lines have ${text}`);
    return read();
  }

  before(async () => {
    needTools("goaccess", "promtool", "curl");
    process.env["SMALTI_HTTP_ACCESS_LOG"] = "access.log";
    net = await startNet({ writers: 1, readers: 0 });
    host = net.host("w0");
    log = join(host.host.home, "access.log");
    await mkdir(at("files"));
    await writeFile(at("files/small"), "0123456789");
    await writeFile(at("files/large"), randomBytes(largeBytes));
    await net.must("publish", at("files"), "files");
    await net.agree(1);
  });
  after(() => net.stop());

  test("on each path through the server, lines and counters say what curl received", async () => {
    const requests = [
      ...[["/files/small"], ["/files/small"], ["/files/small"]],
      ["/files/small", "-r", "2-4"],
      ["/files/small", "-H", "If-None-Match: *"],
      ["/files/absent", "-I"],
      ["/files/large", "-r", "0-999999"],
      ...[["/files/"], ["/files/absent"], ["/@1/files/small"], ["//%66iles/small"]],
    ];
    const received: string[] = [];
    // The bare socket, Node's server, and the framework.
    for (const field of ["Accept: */*", "Connection: close", "X-Unknown: 1"])
      for (const [path, ...flags] of requests) {
        const fixed = [
          "-s",
          "-A",
          "paths",
          "-H",
          field,
          "-o",
          at("body"),
          "-w",
          "%{http_code} %{size_download}",
        ];
        received.push(
          `${path} HTTP/1.1" ${(await runTool("curl", [...fixed, ...flags, host.http + path])).stdout}`,
        );
      }
    const lines = await linesWith('"paths"', received.length);
    assert.deepEqual(
      lines.map((line) => line.split(" ").slice(6, 10).join(" ")),
      received,
    );
    const bytes = received.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
    assert.equal(await host.metric('smalti_http_response_bytes_total{tree="files"}'), bytes);
    for (const [code, count] of Object.entries({ 200: 18, 206: 6, 304: 3, 404: 6 }))
      assert.equal(
        await host.metric(`smalti_http_requests_total{tree="files",code="${code}"}`),
        count,
      );
  });

  test("an interrupted download counts only what was sent", async () => {
    const socket = connect(Number(new URL(host.http).port), "127.0.0.1");
    socket.write("GET /files/large HTTP/1.1\r\nHost: h\r\nUser-Agent: impatient\r\n\r\n");
    await once(socket, "data");
    socket.destroy();
    const [line = ""] = await linesWith("impatient", 1);
    const bytes = Number(line.split(" ")[9]);
    assert.ok(bytes > 0 && bytes < largeBytes, line);
  });

  test("names that are no tree get no label", async () => {
    await get("/invented/file", "labels");
    await linesWith("labels", 1);
    const input = await (await fetch(`${host.host.admin}/metrics`)).text();
    assert.deepEqual(
      new Set(input.match(/(?<=tree=")[^"]*/g)),
      new Set([".smalti", ".other", "files"]),
    );
    assert.equal(spawnSync("promtool", ["check", "metrics"], { input }).status, 0);
  });

  test("GoAccess reads every line, whatever text clients send", async () => {
    await talk(host.http, "nonsense\r\n\r\n");
    await linesWith('"-" 400', 1);
    const headers = {
      "user-agent": 'odd" 200 1 "\\\t\x9b',
      referer: '"'.repeat(5000),
      "x-forwarded-for": "127.0.0.66",
    };
    await fetchRaw(host.http, `/files/${'"'.repeat(5000)}`, { headers });
    const [line = ""] = await linesWith('"odd', 1);
    assert.ok(line.endsWith(String.raw`"odd\x22 200 1 \x22\x5C\x09\x9B"`), line);
    const text = await readFile(log, "utf8");
    await writeFile(at("copy.log"), text);
    const { stdout, stderr } = await runTool("goaccess", [
      at("copy.log"),
      "--log-format=COMBINED",
      "-o",
      "json",
    ]);
    assert.notEqual(stdout, "", stderr);
    const { general, hosts } = JSON.parse(stdout);
    assert.deepEqual(
      [general.valid_requests, general.failed_requests],
      [text.split("\n").length - 1, 0],
    );
    assert.deepEqual(
      hosts.data.map(({ data }: { data: string }) => data),
      ["127.0.0.1"],
    );
  });

  test("SIGHUP reopens the log; if that fails, the old file stays in use", async () => {
    await rename(log, `${log}.1`);
    await mkdir(log);
    process.kill(host.pid, "SIGHUP");
    await until(() => host.log.includes("cannot reopen"), 10_000, "the host warns");
    await get("/files/small", "before");
    await rmdir(log);
    process.kill(host.pid, "SIGHUP");
    await until(() => existsSync(log), 10_000, "there is a new log");
    await get("/files/small", "after");
    await linesWith('"before"', 1, `${log}.1`);
    await linesWith('"after"', 1);
  });

  test("light logs too, and writes its last lines when it stops", async () => {
    const light = await LightProcess.start(net, [host.http], {
      args: ["--trusted-proxy", "127.0.0.1", "--access-log", at("light.log")],
    });
    await fetchRaw(light.url, "/files/small", { headers: { "x-forwarded-for": "127.0.0.9" } });
    await light.end();
    assert.match(
      await readFile(at("light.log"), "utf8"),
      /^127\.0\.0\.9 - - \[.*\] "GET \/files\/small HTTP\/1\.1" 200 10 "-" "-"\n$/,
    );
  });

  test("imports count their failures across runs, until one succeeds", async () => {
    const file = at("import.prom");
    const run = async (tree = "imported") => {
      const { code } = await net.run("import", "dir", at("source"), tree, "--metrics-file", file);
      return [
        code === 0,
        /failures\{tree="imported"\} (\d+)/.exec(await readFile(file, "utf8"))?.[1],
      ];
    };
    assert.deepEqual(await run(), [false, "1"]);
    // As a killed run leaves the file.
    await writeFile(file, (await readFile(file, "utf8")).replace(/(running\{.*\}) 0/, "$1 1"));
    assert.deepEqual(await run(), [false, "3"]);
    await mkdir(at("source"));
    await writeFile(at("source/file"), "text");
    assert.deepEqual(await run("another"), [false, "3"]);
    assert.deepEqual(await run(), [true, "0"]);
    assert.equal(
      spawnSync("promtool", ["check", "metrics"], { input: await readFile(file) }).status,
      0,
    );
  });

  test("a log that cannot be opened stops the start; a full disk only loses lines", async () => {
    await host.end();
    host.spawn(["env", "SMALTI_HTTP_ACCESS_LOG=absent/access.log"]);
    assert.equal(await host.exited(), 2);
    await host.start(["env", "SMALTI_HTTP_ACCESS_LOG=/dev/full"]);
    await until(
      async () => (await host.metric("smalti_access_log_dropped_total")) > 0,
      10_000,
      "lines are dropped",
    );
    assert.equal((await get("/files/small", "full")).status, 200);
  });
});
