// Tier: quick
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import {
  type Attempt,
  failOver,
  ServerError,
  TrialSchedule,
} from "../../../src/app/shared/http/index.ts";

/** The rate of the receiver's link, bytes per millisecond. All transfers share it. */
const link = 1000;
const stepMs = 100;

/** A party's rate at a time, bytes per millisecond. */
type Rate = (nowMs: number) => number;
const honest: Rate = () => link;

interface Flow extends Attempt {
  readonly party: string;
  readonly onBytes: (bytes: number) => void;
}

/** Transfers `files` of `bytes` each in simulated time. With `probes`, one attempt runs at a time, and the next resumes it. */
async function transfer(
  t: TestContext,
  rates: Readonly<Record<string, Rate>>,
  {
    bytes,
    files = 1,
    probes = false,
    reserves = [] as string[],
  }: { bytes: number; files?: number; probes?: boolean; reserves?: string[] },
) {
  t.mock.timers.enable({ apis: ["setInterval"] });
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const flows = new Set<Flow>();
  const seen = { started: [] as string[], slow: [] as string[], atOnce: 0 };
  const flow = (party: string, attempt: Attempt, isDone: (bytes: number) => boolean) =>
    new Promise<void>((resolve, reject) => {
      const end = (settle: () => void) => void (flows.delete(own) && settle());
      const own = {
        ...attempt,
        party,
        onBytes: (more: number) => void (isDone(more) && end(resolve)),
      };
      flows.add(own);
      seen.started.push(party);
      attempt.signal.addEventListener("abort", () => end(() => reject(new Error("aborted"))));
    });
  const trials = new TrialSchedule();
  const one = () => {
    const received = new Map<string, number>();
    let running = 0;
    const parties = Object.keys(rates).filter((party) => !reserves.includes(party));
    return failOver(
      parties.toSorted((a, b) => Number(seen.slow.includes(a)) - Number(seen.slow.includes(b))),
      {
        request: (party, attempt) => {
          const owner = probes ? "" : party;
          if (!probes) attempt.progress.expect(bytes - (received.get(owner) ?? 0));
          seen.atOnce = Math.max(seen.atOnce, ++running);
          const isDone = (more: number) =>
            (received.set(owner, (received.get(owner) ?? 0) + more).get(owner) ?? 0) >= bytes;
          return flow(party, attempt, isDone).finally(() => running--);
        },
        ...(probes && {
          probe: (party, attempt) => flow(party, attempt, () => attempt.progress.bytes >= bytes),
        }),
        reserves,
        stallMs: 2000,
        trials,
        isSlow: (party) => party === "suspect",
        onSlow: (party) => seen.slow.push(party),
      },
    );
  };
  let isOver = false;
  void (async () => {
    for (let i = 0; i < files; i++) await one();
    isOver = true;
  })();
  while (!isOver) {
    assert.ok(nowMs < 3_000_000, "the transfer ends");
    nowMs += stepMs;
    const wanted = [...flows].map((own) => [own, rates[own.party]?.(nowMs) ?? 0] as const);
    let [free, left] = [link, wanted.length];
    for (const [own, rate] of wanted.toSorted(([, a], [, b]) => a - b)) {
      const share = Math.min(rate, free / left--);
      free -= share;
      own.progress.add(share * stepMs);
      own.onBytes(share * stepMs);
    }
    await turn();
    t.mock.timers.tick(stepMs);
    await turn();
  }
  return { ...seen, ms: nowMs };
}

const faulty: Readonly<Record<string, Rate>> = {
  "is silent": () => 0,
  trickles: () => 0.01,
  "keeps a tenth of the link": () => link / 10,
  "keeps a third of the link": () => link / 3,
  "falls silent after 20 s": (ms) => (ms < 20_000 ? link : 0),
  "slows down after its first trial": (ms) => (ms < 12_000 ? link : link / 10),
  "is fast for a moment in each 2 s": (ms) => (ms % 2000 === 0 ? link : 0),
};

for (const probes of [false, true]) {
  const how = probes ? "with probes" : "side by side";
  for (const [name, rate] of Object.entries(faulty))
    test(`${how}, a party that ${name} at most doubles the time, plus 15 s`, async (t) => {
      const { ms, atOnce } = await transfer(
        t,
        { a: rate, b: honest },
        { bytes: 40_000 * link, probes },
      );
      assert.ok(ms <= 2 * 40_000 + 15_000, `${ms} ms`);
      assert.equal(atOnce, probes ? 1 : 2);
    });

  test(`${how}, a party that fills the link is kept, and trials cost less than a tenth`, async (t) => {
    const { ms, slow, started } = await transfer(
      t,
      { a: honest, b: honest, c: honest },
      { bytes: 120_000 * link, probes },
    );
    assert.deepEqual([slow, started.join("")], [[], "abcbc"]);
    assert.ok(ms < 132_000, `${ms} ms`);
  });

  test(`${how}, a party gains nothing by delaying each of many requests a little`, async (t) => {
    const { ms, slow } = await transfer(
      t,
      { a: () => link / 10, b: honest },
      { bytes: 150 * link, files: 100, probes },
    );
    assert.deepEqual(slow, ["a"]);
    assert.ok(ms < 2 * 20_000 + 15_000, `${ms} ms`);
  });
}

test("a reserve replaces only a party that is much slower", async (t) => {
  const { started } = await transfer(
    t,
    { a: () => 200, b: () => 300 },
    { bytes: 3_000_000, probes: true, reserves: ["b"] },
  );
  assert.equal(started.join(""), "ab");
});

test("a party that is late with its first byte gets ever more time, whatever a faulty one does", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  let [nowMs, winner] = [0, ""];
  t.mock.method(performance, "now", () => nowMs);
  void failOver(["late", "faulty"], {
    request: (party, { signal }) =>
      new Promise<void>((resolve, reject) => {
        if (party === "late") setTimeout(resolve, 5000);
        signal.addEventListener("abort", reject);
      }),
    probe: async (_, { progress }) => progress.add(1),
    stallMs: 700,
  }).then((result) => (winner = result.winner?.party ?? "nobody"));
  for (; winner === "" && nowMs < 25_000; await turn()) {
    nowMs += stepMs;
    t.mock.timers.tick(stepMs);
  }
  assert.equal(winner, "late");
});

test("a trial ends in time although a local limit holds both parties back", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const attempts = new Map<string, Attempt>();
  const hold = (party: string, attempt: Attempt) => void attempts.set(party, attempt);
  const never = new Promise<void>(() => undefined);
  void failOver(["a", "b"], {
    request: (party, attempt) => hold(party, attempt) ?? never,
    probe: (party, attempt) => hold(party, attempt) ?? attempt.progress.locally(() => never),
    stallMs: 700,
  });
  for (; nowMs < 5000; t.mock.timers.tick(stepMs)) {
    nowMs += stepMs;
    if (nowMs === 1000) void attempts.get("a")?.progress.locally(() => never);
    if (nowMs >= 1000) for (const { progress } of attempts.values()) progress.add(10_000);
  }
  assert.deepEqual(
    [...attempts.values()].map(({ signal }) => signal.aborted),
    [false, true],
  );
});

test("a party that is busy is not asked again if there are reserves", async () => {
  let requests = 0;
  const request = () => Promise.reject(new ServerError("a", 503, "BUSY", String(++requests)));
  await failOver(["a"], { request, reserves: ["b"], stallMs: 700 });
  assert.equal(requests, 1);
});

test("a party that was slow before is compared at once, but not all the time", async (t) => {
  const { started } = await transfer(
    t,
    { suspect: honest, b: honest },
    { bytes: 9000 * link, probes: true },
  );
  assert.deepEqual(started, ["suspect", "b"]);
});
