// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import type { ConsensusInput, ConsensusStep } from "../../../src/core/consensus/index.ts";
import { encodePayload, segmentOf } from "../../../src/core/consensus/index.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  genesisBatch,
  genesisTip,
  nextBatch,
  type PbftMessage,
  requestSigner,
  voteBytes,
  votingConfigOf,
} from "../../../src/core/pipelined-pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";
import { pipelinedPbft as pbft } from "../../support/consensus/pipelined.ts";

const faults = { n: 4, f: 1, c: 0, k: 0 };
const { network, signatures } = new ConformanceNet({ algorithm: pbft, parameters: {}, faults }, 1);
const config = votingConfigOf(network);
const signOf = (name: string) => (bytes: Uint8Array) =>
  signatures.signer(`${name} block`).sign(bytes);
const aside = { accepted: 0, clockMs: config.startMs };

const helloWith = (accepted: number): PbftMessage => ({
  type: "hello",
  group: config.group,
  epoch: 0,
  view: 0,
  tip: genesisTip(config),
  certificate: undefined,
  recipientNewest: undefined,
  ...aside,
  accepted,
});

/** The primary's proposal of a request that it has not sent. */
function proposal(): PbftMessage {
  const payload = encodePayload([segmentOf(0, [Buffer.from("x")])]);
  const request = requestSigner(config, Author(0), signOf("w0"))(1, payload);
  const { index, digest, wire } = nextBatch(genesisBatch(config), [request], config.startMs);
  const point = { phase: "prepare", view: 0, index, digest } as const;
  const vote = { ...point, author: Author(0), signature: signOf("w0")(voteBytes(config, point)) };
  return { type: "propose", batch: wire, vote, ...aside };
}

/** Sends writer 1 a message of writer 0. Returns the times in milliseconds of its requests or reports of a lag, over ten seconds. */
function askedMs(
  type: "fetch" | "lag",
  said: readonly PbftMessage[],
  { onItsWayMs = 0, responds = true } = {},
): number[] {
  const writer = network.consensus.participant({
    author: Author(1),
    sign: signOf("w1"),
    verifier: signatures.verifier,
    seed: 1,
    records: [],
    guard: 0,
    maySign: true,
    hasLeft: false,
    onItsWayMs: () => onItsWayMs,
    pacing: { leaderTimeoutMs: 60_000, minRoundMs: 0 },
  });
  const peer = Author(0);
  const inputs: ConsensusInput[] = [{ type: "start" }, { type: "peer-up", peer }];
  for (const one of said) inputs.push({ type: "message", peer, frame: encodePbftMessage(one) });
  for (const input of inputs) writer.step(input, config.startMs);
  const asks = ({ effects }: ConsensusStep): boolean =>
    effects.some((one) => {
      const message = one.type === "send" ? decodePbftMessage(one.frame) : undefined;
      return (message?.ok === true ? message.value.type : one.type) === type;
    });
  const times = Array.from({ length: 1000 }, (_, i) => 10 * i);
  return times.filter((ms) => {
    const hasAsked = asks(writer.look(config.startMs + ms));
    const frame = encodePbftMessage({ type: "records", wires: [] });
    if (hasAsked && responds) writer.step({ type: "message", peer, frame }, config.startMs + ms);
    return hasAsked;
  });
}

test("a missing record is requested once it cannot be on its way, and then with a backoff", () => {
  assert.deepEqual(askedMs("fetch", [helloWith(0), proposal()]), [50, 300, 800, 1800, 3800, 7800]);
  assert.equal(askedMs("fetch", [helloWith(0), proposal()], { onItsWayMs: 400 })[0], 400);
});

test("a peer whose response may still be on a slow line is asked again only after a timeout", () => {
  assert.deepEqual(
    askedMs("fetch", [helloWith(0), proposal()], { responds: false }),
    [50, 2050, 6050],
  );
});

test("a writer reports a lag behind one peer, which may be honest, but ever more rarely", () => {
  assert.deepEqual(askedMs("lag", [helloWith(1)]), [50, 100, 200, 400, 800, 1600, 3200, 6400]);
  assert.deepEqual(askedMs("lag", [helloWith(0)]), []);
});
