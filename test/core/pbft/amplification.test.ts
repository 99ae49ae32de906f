// Tier: ci
// What honest writers send to each other must follow the heights and the time, never the number of a peer's messages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Digest, limits, Prng } from "../../../src/core/base/index.ts";
import { encodeRelayMessage } from "../../../src/core/broadcast/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256, sha256Text } from "../../../src/core/crypto/index.ts";
import {
  configOf,
  encodeMessage,
  genesisHeader,
  nextHeader,
  type PbftMessage,
  pbft,
  type SignContext,
  type Status,
  signRequest,
  signVote,
} from "../../../src/core/pbft/index.ts";
import { votingConfigOf } from "../../../src/core/pipelined-pbft/index.ts";
import { encodeHostMessage } from "../../../src/core/replica/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";

const faults = { n: 7, f: 2, c: 0, k: 0 };
const floodMs = 2000;
const strikes = 600;
/** What one honest writer may send to another, for each height and each second. Relays have four spare ones. */
const allowance = { frames: 50, bytes: limits.payloadBytesMax * 1.1, spare: 5 };

/** The values of one message. A seed draws for each whether it stays, alternates, grows or is far ahead. */
interface Strike {
  readonly signer: SignContext;
  readonly number: number;
  readonly height: number;
  readonly round: number;
  readonly digest: Digest;
  readonly bytes: number;
}

const patterns: readonly ((step: number) => number)[] = [
  () => 0,
  (step) => step % 5,
  (step) => step,
  (step) => 100_000 + step,
  (step) => strikes - step,
];

function status({ signer: { config } }: Pick<Strike, "signer">, fields: Partial<Status>): Status {
  const idle = {
    decided: 0,
    isRecovering: false,
    isWaiting: false,
    clockMs: 0,
    served: 0,
    received: 0,
  };
  const none = { stored: [], fetch: null, echo: null, proposed: null };
  return { type: "status", ...config, ...idle, ...none, ...fields };
}

function request({ signer, number, digest, bytes }: Strike): PbftMessage {
  const segments = [segmentOf(0, Array(bytes / 20_000).fill(Buffer.alloc(20_000, digest)))];
  const { wire } = signRequest({ number, nonce: new Uint8Array(16), segments }, signer);
  return { type: "request", wire };
}

const ballot = <Phase extends "prepare" | "commit">(phase: Phase, strike: Strike) =>
  signVote({ ...strike, phase }, strike.signer);

const nameOf = (strike: Strike) => ({ ...strike, author: strike.signer.self });

function proposal(strike: Strike): PbftMessage {
  const { config } = strike.signer;
  const content = { round: 0, tsMs: strike.number, parts: [nameOf(strike)] };
  const header = nextHeader(genesisHeader(config), content, config);
  const vote = ballot("prepare", { ...strike, height: 1, digest: header.digest });
  return { type: "proposal", vote, header, roundChanges: [], certificate: null };
}

const messages: Record<string, (strike: Strike) => PbftMessage> = {
  request,
  proposal,
  stored: (strike) => ({ type: "stored", ...nameOf(strike) }),
  prepare: (strike) => ({ type: "prepare", vote: ballot("prepare", strike) }),
  commit: (strike) => ({ type: "commit", vote: ballot("commit", strike) }),
  "round-change": (strike) => ({
    type: "round-change",
    vote: signVote({ ...strike, phase: "round-change", prepared: null } as const, strike.signer),
    prepared: null,
  }),
  status: (strike) =>
    status(strike, {
      decided: strike.height - 1,
      isRecovering: strike.round % 2 === 1,
      stored: [nameOf(strike)],
      fetch: { id: strike.number, digests: [strike.digest] },
    }),
};

const frames: Record<string, (strike: Strike) => Uint8Array> = {
  ...Object.fromEntries(
    Object.entries(messages).map(([type, make]) => [
      type,
      (strike: Strike) => encodeMessage(make(strike)),
    ]),
  ),
  relayed: (strike) =>
    encodeRelayMessage({
      type: "relayed",
      from: strike.signer.self,
      frame: encodeMessage(request(strike)),
      to: [3, 4, 5, 6].map(Author),
    }),
  notice: ({ digest }) => encodeRelayMessage({ type: "notice", digest }),
  wanted: (strike) =>
    encodeRelayMessage({ type: "wanted", digest: sha256(encodeMessage(request(strike))) }),
  cosignature: ({ number, digest }) =>
    encodeHostMessage({
      type: "cosignature",
      size: number,
      root: Buffer.from(digest, "hex"),
      timeS: number,
      signature: new Uint8Array(64),
    }),
  probe: () => encodeHostMessage({ type: "probe" }),
};

/** Floods the honest writers with one type of frame. Returns the largest share of its allowance that a link has used. */
async function flood(type: string, seed: number): Promise<number> {
  const random = new Prng(seed);
  const net = new ConformanceNet({ algorithm: pbft, parameters: {}, faults, protocol: 6 }, seed);
  net.relayMode = "epidemic";
  const config = configOf(votingConfigOf(net.network));
  const signer = { config, self: Author(0), sign: net.signatures.signer("w0 block").sign };
  const honest = net.writers.slice(faults.f);
  const peer = signer.self;
  for (const writer of honest) void writer.boot();
  await net.run(500);
  for (const writer of honest) {
    writer.push({ type: "peer-up", peer, session: 1000 });
    writer.push({ type: "message", peer, frame: encodeMessage(status({ signer }, {})) });
  }
  await net.run(50);
  assert.ok(honest.every(({ host }) => host?.vitals.peers.length === honest.length));
  const links = new Map<string, { frames: number; bytes: number }>();
  net.isLost = (from, to, { length }) => {
    const { frames = 0, bytes = 0 } = links.get(`${from} ${to}`) ?? {};
    if (to !== peer) links.set(`${from} ${to}`, { frames: frames + 1, bytes: bytes + length });
    return to === peer;
  };
  const pattern = (i: number) => patterns[i % patterns.length] ?? assert.fail();
  const [number, height, round] = [pattern(seed), pattern(seed + 1), pattern(random.below(5))];
  const victims = seed % 2 === 0 ? honest : honest.slice(0, 1);
  const bytes = type === "relayed" && seed % 2 === 1 ? 200_000 : 20_000;
  for (let step = 0; step < strikes; step++) {
    const position = { number: 1 + number(step), height: 1 + height(step), round: round(step) };
    const digest = Digest(sha256Text(`${step}`));
    const frame = frames[type]?.({ signer, digest, bytes, ...position }) ?? assert.fail();
    for (const writer of victims) writer.push({ type: "message", peer, frame });
    await net.run(floodMs / strikes);
  }
  await net.run(1000);
  assert.deepEqual(net.failed, []);
  const heights = Math.max(...honest.map(({ accepted }) => accepted.length));
  const units = heights + floodMs / 1000 + allowance.spare;
  return Math.max(
    ...[...links.values()].flatMap((used) => [
      used.frames / (units * allowance.frames),
      used.bytes / (units * allowance.bytes),
    ]),
  );
}

for (const type of Object.keys(frames))
  test(`a flood of ${type} frames does not multiply the traffic between honest writers`, async () => {
    for (let seed = 0; seed < patterns.length; seed++) {
      const share = await flood(type, seed);
      assert.ok(share <= 1, `seed ${seed}: a link carries ${share.toFixed(1)} times its allowance`);
    }
  });
