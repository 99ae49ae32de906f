// Tier: ci
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { call, storedContentEndpoint } from "../../../src/app/shared/api/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { endChild, endsWithUs } from "../../support/children.ts";
import { main } from "../../support/cli.ts";
import { type Net, until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";

describe("a publish that takes long", () => {
  let net: Net;
  let directory: string;
  before(async () => {
    net = await startTuned(
      { writers: 4, readers: 0 },
      () => '\n[replication]\nbwlimit_in = "20K"\n',
    );
    await publishFiles(net, "first", { a: "a" });
    directory = join(net.directory, "source");
    await mkdir(directory);
    for (let i = 0; i < 15; i++) await writeFile(join(directory, `${i}`), randomBytes(200_000));
  });
  after(() => net.stop());

  /** Starts the command. Returns a function that returns its standard error so far. */
  function startPublish(t: TestContext, ...flags: string[]): () => string {
    const env = {
      ...process.env,
      SMALTI_HOME: net.directory,
      SMALTI_STATE: join(net.directory, "client"),
    };
    const child = spawn(process.execPath, [main, "publish", directory, "t", ...flags], { env });
    endsWithUs(child);
    t.after(() => endChild(child, "SIGKILL"));
    let stderr = "";
    child.stderr.on("data", (text) => {
      stderr += text;
    });
    return () => stderr;
  }

  test("warns of a key that cannot publish while it still looks for changes", async (t) => {
    const stranger = join(net.directory, "stranger.json");
    await net.must("keys", "gen", "publisher", "--out", stranger);
    // The list never ends.
    const [ungranted, missing] = [stranger, `${stranger}.gone`].map((key) =>
      startPublish(t, "--files-from", "-", "--key", key),
    );
    await until(() => /warning: .*no grant for t/.test(`${ungranted?.()}`), 60_000, "a warning");
    await until(() => /warning: .*json\.gone/.test(`${missing?.()}`), 60_000, "a warning");
  });

  test("sees the progress of a writer that has not stored a file yet", async (t) => {
    startPublish(t, "--from", net.host("w0").http);
    const { http } = net.host("w1");
    const hasProgress = async (): Promise<boolean> => {
      const waiting = await (await fetch(`${http}/.smalti/v1/waiting`)).text();
      const id = /"id":"([0-9a-f]{64})"/.exec(waiting)?.[1] as Digest | undefined;
      const report = id && (await call(http, storedContentEndpoint, { id }));
      return report?.isComplete === false && report.storedBytes % 200_000 > 10_000;
    };
    await until(hasProgress, 60_000, "w1 reports a part of a file");
  });
});
