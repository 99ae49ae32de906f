// A sole writer with a signed repository and plain files, behind a proxy that a test can make misbehave.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import type { HealthFinding } from "../../../src/app/shared/health/index.ts";
import { put } from "../clients/ecosystem.ts";
import { debOf, npmOf, wheelOf } from "../clients/package-files.ts";
import { HostileServer } from "../http/hostile-server.ts";
import { passOn } from "../http/local-server.ts";
import { editConfig } from "./edit-config.ts";
import { Net, smalti, until } from "./net.ts";

/** Responds with a status, and no body. */
export const status = (code: number) => (_: IncomingMessage, response: ServerResponse) =>
  void response.writeHead(code).end();

export class ProxiedWriter {
  /** The writer w0 listens on the port of r0, which is never started. */
  readonly net: Net;
  /** It is at the writer's public URL. */
  readonly proxy: HostileServer;
  trick: HostileServer["trick"] | undefined;

  private constructor(net: Net, proxy: HostileServer) {
    [this.net, this.proxy] = [net, proxy];
    proxy.trick = async (request, response) => {
      if (!(await this.trick?.(request, response))) passOn(request, response, net.host("r0").http);
      return true;
    };
  }

  /** Resolves when `check --strict` passes. */
  static async start(): Promise<ProxiedWriter> {
    const directory = await mkdtemp(join(tmpdir(), "smalti-paths-"));
    const testnet = await createTestnet({ directory, writers: 1, readers: 1, logLevel: "info" });
    const net = new Net(testnet, directory);
    const port = Number(new URL(net.host("w0").http).port);
    const writer = new ProxiedWriter(net, await HostileServer.open(net.host("r0").http, port));
    await writer.#fill().catch(async (error: unknown) => {
      await writer.stop();
      throw error;
    });
    return writer;
  }

  async #fill(): Promise<void> {
    const { net } = this;
    const [writer, spare] = [net.host("w0"), net.host("r0")];
    await editConfig(this.#at("w0"), {
      http: { listen: new URL(spare.http).host, external: writer.http, sendfile: true },
    });
    await rm(this.#at("r0"), { recursive: true });
    await writer.start();
    await net.must("key", "create", "archive");
    await net.must("key", "sign", "archive", "repo/dists/*/Release");
    const packages = {
      "in/1.deb": debOf("demo", "1"),
      "in/1.tgz": npmOf("@demo/thing", "1.0.0"),
      "in/demo-2.0+cpu-py3-none-any.whl": wheelOf("demo", "2.0+cpu"),
    };
    for (const [name, bytes] of Object.entries(packages)) await put(this.#at(name), bytes);
    await net.must("add", "repo", ...Object.keys(packages).map((name) => this.#at(name)));
    await put(this.#at("files/large"), randomBytes(400_000));
    await this.publish("first");
    await this.untilHealthy();
  }

  #at(name: string): string {
    return join(this.net.directory, name);
  }

  async stop(): Promise<void> {
    await this.net.stop();
    await this.proxy.close();
  }

  /** Makes the proxy misbehave during a test. */
  play(t: TestContext, fault: HostileServer["trick"]): void {
    this.trick = fault;
    t.after(() => {
      this.trick = undefined;
    });
  }

  /** Changes two files of the tree `files`. */
  async publish(text: string): Promise<void> {
    await put(this.#at("files/news"), text);
    // The only name of its kind is in every sample.
    await put(this.#at("files/a b+c"), text);
    await this.net.must("publish", this.#at("files"), "files", "--checksum");
  }

  /** Runs `check` in the writer's home. The text has one line for each finding that is more than a note. */
  async check(...args: string[]) {
    const { code, stdout, stderr } = await smalti(["check", "-o", "json", ...args], {
      home: this.#at("w0"),
    });
    assert.notEqual(stdout, "", stderr);
    const { problems, notes, mirrors } = JSON.parse(stdout);
    const findings: HealthFinding[] = [...problems, ...notes].filter(
      ({ severity }) => severity !== "note",
    );
    const text = findings
      .map(({ code: name, why, next }) => `${name}: ${why} → ${next}`)
      .join("\n");
    return { code, text, mirrors };
  }

  untilHealthy(): Promise<void> {
    return until(async () => (await this.check("--strict")).code === 0, 60_000, "check passes");
  }
}
