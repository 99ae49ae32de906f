// Tier: quick
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import {
  ClockFile,
  MirrorClient,
  readClocks,
  WritersClock,
} from "../../../src/app/client/verify/index.ts";
import { readAgreedOffset } from "../../../src/app/client/verify/trust/clock-reading.ts";
import {
  ClockWatch,
  RoughtimeService,
  RoughtimeUdpServer,
  SteadyClock,
} from "../../../src/app/host/committee/index.ts";
import { deviationsOf } from "../../../src/app/host/committee/time/clock-watch.ts";
import { HeadCache } from "../../../src/app/host/light/head-cache.ts";
import { createMetrics, type Log } from "../../../src/app/host/telemetry/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import type { Trust } from "../../../src/core/proof/index.ts";
import { readTime, requestTime } from "../../../src/core/time/index.ts";
import type { LoadedKey } from "../../../src/io/files/index.ts";
import { createBodyServer } from "../../support/http/body-server.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const cast = castOf(4, { isReal: true });
const yearMs = 365 * 86_400_000;
/** The clock of a writer that never responds. Requests to it are not counted. */
const hangs = -1;

describe("the clocks of four writers", () => {
  const servers: Server[] = [];
  /** How far each writer's clock is ahead; `undefined`: it gives no answer. */
  let ahead: (number | undefined)[] = [];
  let asked = 0;
  /** A writer answers only when this resolves. */
  let onQuestion = async (): Promise<void> => undefined;
  let trust: Trust;

  before(async () => {
    const writers = await Promise.all(
      cast.network.writers.map(async (writer, i) => {
        const nodeKey = { signer: cast.signer(`w${i} node`) } as LoadedKey;
        const service = new RoughtimeService({ nodeKey });
        const server = createBodyServer(async (_, response, body) => {
          const by = ahead[i];
          await onQuestion();
          if (by === hangs) return;
          asked++;
          const said = service.respond(body, Date.now() + (by ?? 0));
          if (by === undefined || !said.ok) response.writeHead(503).end();
          else response.end(said.value);
        });
        servers.push(server);
        await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
        return { ...writer, http: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
      }),
    );
    trust = { network: { ...cast.network, writers }, verifier: new Ed25519Verifier() };
  });
  after(() => {
    for (const server of servers) server.close();
  });
  beforeEach(() => {
    ahead = [0, 0, 0, 0];
    asked = 0;
    onQuestion = async () => undefined;
  });

  test("a client asks all of them at once", async () => {
    const waiting: (() => void)[] = [];
    onQuestion = () =>
      new Promise((answer) => {
        if (waiting.push(answer) === 4) for (const one of waiting) one();
      });
    assert.ok((await readAgreedOffset(trust)) !== undefined);
  });

  test("one that lies, or is silent, changes nothing", async () => {
    for (const one of [yearMs, -yearMs, undefined]) {
      ahead = [0, one, 0, 0];
      const { agreed, clocks } = await readClocks(trust);
      assert.ok(agreed !== undefined && agreed.fromMs <= 0 && agreed.toMs >= 0);
      const wrong = clocks.filter(
        ({ offset }) => offset === undefined || Math.abs(offset.fromMs) > 1e6,
      );
      assert.deepEqual(
        wrong.map(({ name }) => name),
        ["w1"],
      );
    }
  });

  test("a client gets the time although one hangs or lies", async () => {
    for (const one of [hangs, yearMs, -yearMs]) {
      ahead = [0, one, 0, 0];
      const agreed = await readAgreedOffset(trust);
      assert.ok(agreed !== undefined && agreed.fromMs <= 0 && agreed.toMs >= 0);
      assert.ok(agreed.toMs - agreed.fromMs < 60_000);
    }
  });

  test("if two lie, nobody can say what time it is", async () => {
    ahead = [0, yearMs, yearMs, 0];
    assert.equal((await readClocks(trust)).agreed, undefined);
    ahead = [0, undefined, undefined, 0];
    assert.equal(await readAgreedOffset(trust), undefined);
  });

  test("a machine in 1970 gets the right time, and is told", async (t) => {
    const real = Date.now.bind(Date);
    // The writers run on this machine too, so their clocks are set right again.
    const wrongMs = real() - 1000;
    t.mock.method(Date, "now", () => real() - wrongMs);
    ahead = [wrongMs, wrongMs, wrongMs, 0];
    const told: number[] = [];
    const clock = new WritersClock(trust, { onWrong: (ms) => told.push(ms) });
    const nowMs = await clock.nowMs();
    assert.ok(Math.abs(nowMs - real()) < 5000, `${nowMs}`);
    assert.ok(Math.abs((told[0] ?? 0) - wrongMs) < 5000);
  });

  test("after an operator corrects a wrong clock, it is compared again", async (t) => {
    const real = Date.now.bind(Date);
    let wrongMs = 600_000;
    t.mock.method(Date, "now", () => real() + wrongMs);
    ahead = [-wrongMs, -wrongMs, -wrongMs, hangs];
    const clock = new WritersClock(trust, {});
    assert.ok(Math.abs((await clock.nowMs()) - real()) < 5000);
    [wrongMs, ahead, asked] = [0, [0, 0, 0, hangs], 0];
    const all = await Promise.all([clock.nowMs(), clock.nowMs(), clock.nowMs()]);
    assert.ok(all.every((nowMs) => Math.abs(nowMs - real()) < 5000));
    assert.equal(asked, 3, "whoever asks at the same time shares the answers");
  });

  test("a right clock is compared once an hour, and again if it was set back", async (t) => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-clock-"));
    const real = Date.now.bind(Date);
    let laterMs = 0;
    t.mock.method(Date, "now", () => real() + laterMs);
    ahead = [0, 0, 0, hangs];
    const look = async (): Promise<number> => {
      asked = 0;
      const file = new ClockFile(directory, trust.network.group);
      await new WritersClock(trust, { file }).nowMs();
      return asked;
    };
    try {
      assert.equal(await look(), 3);
      assert.equal(await look(), 0);
      laterMs = 3_700_000;
      assert.equal(await look(), 3);
      laterMs = 0;
      assert.equal(await look(), 3);
      ahead = [undefined, undefined, undefined, undefined];
      laterMs = 3_700_000;
      assert.equal(await look(), 4);
      assert.equal(await look(), 0, "and nobody is asked again at once");
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  });

  test("a wrong clock is named in the status and the metrics of the others", async () => {
    ahead = [0, 2500, 0, 0];
    const metrics = createMetrics();
    const told: string[] = [];
    const log = { warn: (_: object, text: string) => told.push(text) } as unknown as Log;
    const watch = new ClockWatch({ ...trust, log, metrics, clock: new SteadyClock() });
    await watch.compare();
    assert.equal(watch.note, "the clock of w1 is 2.5 s ahead of the others");
    assert.deepEqual(told, [watch.note]);
    const shown = await metrics.registry.getSingleMetricAsString("smalti_clock_ahead_seconds");
    assert.match(shown, /writer="w1"\} 2\.[45]/);
    ahead = [0, 0, 0, 0];
    await watch.compare();
    assert.equal(watch.note, undefined);
  });

  test("a proxy on a machine with a slow clock refuses an old state", async (t) => {
    const real = Date.now.bind(Date);
    t.mock.method(Date, "now", () => real() - yearMs);
    ahead = [yearMs, yearMs, yearMs, yearMs];
    const head = {
      height: 1,
      note: "",
      logSize: 5,
      logRoot: new Uint8Array(32),
      leaseS: Math.floor(real() / 1000) - 100,
    };
    const client = new MirrorClient({ trust, servers: [], marks: "none" });
    t.mock.method(client, "newestHead", async () => head);
    const keeper = (maxAgeS: number) =>
      new HeadCache(client, {
        trust,
        maxAgeS,
        clock: new WritersClock(trust, {}),
        saved: { advance: () => undefined } as never,
      });
    assert.equal((await keeper(200).newest()).height, 1);
    await assert.rejects(keeper(60).newest(), { code: "STALE" });
  });

  test("a clock that is far from the middle one is named", async () => {
    ahead = [0, 2500, 0, 0];
    const all = deviationsOf((await readClocks(trust)).clocks);
    const far = all.filter(({ aheadMs }) => Math.abs(aheadMs) > 1000);
    assert.deepEqual(
      far.map(({ name }) => name),
      ["w1"],
    );
  });
});

test("the time is told over UDP too, and no answer is longer than its request", async () => {
  const nodeKey = { signer: cast.signer("w0 node") } as LoadedKey;
  const port = new RoughtimeUdpServer({ nodeKey, listen: { host: "127.0.0.1", port: 0 } });
  await port.start();
  const client = createSocket("udp4");
  try {
    const { publicKey: key } = nodeKey.signer;
    const request = requestTime(key, new Uint8Array(32));
    // Too short to be answered.
    client.send(request.subarray(0, 100), port.port, "127.0.0.1");
    client.send(request, port.port, "127.0.0.1");
    const [answer] = await once(client, "message");
    const said = readTime(answer, { request, key, verifier: new Ed25519Verifier() });
    assert.ok(said.ok && Math.abs(said.value.atMs - Date.now()) < 10_000);
  } finally {
    client.close();
    await port.stop();
  }
});
