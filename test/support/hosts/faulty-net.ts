import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statfsSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import type { HealthFinding } from "../../../src/app/shared/health/index.ts";
import { editConfig } from "./edit-config.ts";
import { LinkProxies } from "./link-proxies.ts";
import { Net, smalti, until } from "./net.ts";

/** Writers and a reader, each with a small disk and a clock of its own. */
export class FaultyNet extends Net {
  links: LinkProxies | undefined;

  static async start(protocol: number, hasProxies: boolean, writers: number): Promise<FaultyNet> {
    const directory = mkdtempSync(join(tmpdir(), "smalti-health-"));
    const net = new FaultyNet(
      await createTestnet({ writers, readers: 1, protocol, directory }),
      directory,
    );
    if (hasProxies) net.links = await LinkProxies.between(net.testnet);
    for (const name of net.hosts.keys()) {
      const data = net.at(name, "data");
      mkdirSync(data, { recursive: true });
      cpSync(data, `${data}.new`, { recursive: true });
      execFileSync("mount", ["-t", "tmpfs", "-o", "size=128m,mode=700", "none", data]);
      cpSync(`${data}.new`, data, { recursive: true });
    }
    await Promise.all([...net.hosts.values()].map((host) => host.start()));
    return net;
  }

  at(...names: string[]): string {
    return join(this.directory, ...names);
  }

  /** Runs `check` on the machine of w0. */
  async check(...flags: string[]): Promise<{ code: number; findings: HealthFinding[] }> {
    const from = [
      "--from",
      ...[...this.hosts.values()].map(({ http }) => http),
      "--genesis",
      this.testnet.genesisFile,
    ];
    const { code, stdout, stderr } = await smalti(["check", "-o", "json", ...from, ...flags], {
      home: this.at("w0"),
    });
    assert.notEqual(stdout, "", stderr);
    const { problems, notes } = JSON.parse(stdout);
    return { code, findings: [...problems, ...notes] };
  }

  async untilHealthy(): Promise<void> {
    let last = "";
    const passes = async (): Promise<boolean> => {
      const { code, findings } = await this.check("--strict");
      last = JSON.stringify(findings);
      return code === 0;
    };
    await until(passes, 120_000, () => `check passes: ${last}`);
  }

  async restart(
    name: string,
    settings: Record<string, object> = {},
    clockAheadMs = 0,
  ): Promise<void> {
    await this.host(name).end();
    await editConfig(this.at(name), settings);
    const clock = this.at(name, "clock.cjs");
    writeFileSync(clock, `const { now } = Date; Date.now = () => now() + ${clockAheadMs};`);
    await this.host(name).start(["env", `NODE_OPTIONS=--require=${clock}`]);
  }

  /** Changes a file of a host, and restarts it. Returns how to undo that. */
  async misconfigure(
    name: string,
    file: string,
    edit: (text: string) => string,
  ): Promise<() => Promise<void>> {
    const path = this.at(name, "config", file);
    const before = readFileSync(path, "utf8");
    const apply = (text: string): Promise<void> => {
      writeFileSync(path, text);
      return this.restart(name);
    };
    await apply(edit(before));
    return () => apply(before);
  }

  /** Fills a host's disk, except for some bytes. Returns how to free it. */
  fill(name: string, leftBytes: number): () => void {
    const file = this.at(name, "data", "filler");
    const { bavail, bsize } = statfsSync(dirname(file));
    writeFileSync(file, Buffer.alloc(bavail * bsize - leftBytes));
    return () => rmSync(file);
  }

  override async stop(): Promise<void> {
    for (const [name, host] of this.hosts) {
      await host.end("SIGKILL");
      execFileSync("umount", ["-l", this.at(name, "data")]);
    }
    await this.links?.close();
    await super.stop();
  }
}
