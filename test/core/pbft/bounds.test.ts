// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { createSignatures, nonceOf } from "../../../sim/index.ts";
import { Author, Digest, limits } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import {
  configOf,
  encodeMessage,
  genesisHeader,
  type Header,
  headerOf,
  type PbftMessage,
  pbft,
  type SignContext,
  signRequest,
  signVote,
} from "../../../src/core/pbft/index.ts";
import { acceptedBatch } from "../../../src/core/pbft/request.ts";
import { votingConfigOf } from "../../../src/core/pipelined-pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";

/** What `docs/spec/pbft.md` allows for one writer: votes and its own requests. */
const bytesPerWriter = 16 * 16 * 1024 + 1.5 * 2 ** 20;
/** What the engine may allocate besides, such as compiled code. */
const noiseBytes = 2 ** 20;

function liveBytes(): number {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  for (let i = 0; i < 3; i++) collect();
  const { used_heap_size, external_memory } = getHeapStatistics();
  return used_heap_size + external_memory;
}

const digestOf = (text: string): Digest => Digest(sha256Text(text));

/** The largest message of each type, all different for each `step`. */
function* messagesOf(step: number, signer: SignContext): Generator<PbftMessage> {
  const { config, self } = signer;
  const authors = Array.from({ length: limits.committeeWritersMax }, (_, i) => Author(i));
  const position = { height: 1 + (step % 7), round: 1 + step };
  const names = authors.map((author) => ({
    author,
    number: 1 + step,
    digest: digestOf(`${step} ${author}`),
  }));
  const header = headerOf({
    ...genesisHeader(config),
    index: position.height,
    parts: names,
    demoted: authors,
  });
  const ballot = { ...position, digest: header.digest };
  const vote = signVote({ ...ballot, phase: "prepare" } as const, signer);
  const change = signVote({ ...position, phase: "round-change", prepared: null } as const, signer);
  const certificate = { ...vote, signatures: authors.map((author) => ({ ...vote, author })) };
  // Many segments take the most memory when they are decoded.
  const segments = Array(limits.segmentsMax).fill(segmentOf(0, [Buffer.alloc(105, step)]));
  yield {
    type: "status",
    ...config,
    decided: 0,
    isRecovering: false,
    isWaiting: true,
    clockMs: 0,
    stored: names,
    fetch: { id: 1 + step, digests: names.map(({ digest }) => digest) },
    served: step,
    received: 0,
    echo: null,
    proposed: null,
  };
  yield { type: "stored", author: self, number: 1 + step, digest: header.digest };
  yield {
    type: "request",
    wire: signRequest({ number: 1 + step, nonce: nonceOf(""), segments }, signer).wire,
  };
  yield { type: "proposal", vote, header, roundChanges: authors.map(() => change), certificate };
  yield { type: "commit", vote: signVote({ ...ballot, phase: "commit" } as const, signer) };
  yield { type: "round-change", vote: change, prepared: { header, certificate } };
  yield { type: "decision", header, certificate: { ...certificate, phase: "commit" } };
}

test("two writers of seven send 100 MiB of every message, and a writer keeps only its table", () => {
  const faults = { n: 7, f: 2, c: 0, k: 0 };
  const { network } = new ConformanceNet({ algorithm: pbft, parameters: {}, faults }, 1);
  const signatures = createSignatures(false);
  const config = configOf(votingConfigOf(network));
  const signerOf = (self: Author): SignContext => ({
    config,
    self,
    sign: signatures.signer(`w${self} block`).sign,
  });
  const writer = network.consensus.participant({
    ...signerOf(Author(0)),
    author: Author(0),
    verifier: signatures.verifier,
    pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
    records: [],
    guard: 0,
    maySign: true,
    hasLeft: false,
    seed: 0,
    nonce: nonceOf("w0"),
  });
  const byzantine = [Author(1), Author(2)];
  writer.step({ type: "start" }, 0);
  for (const peer of byzantine) writer.step({ type: "peer-up", peer }, 0);
  const before = liveBytes();
  for (let step = 0; step < 120; step++)
    for (const peer of byzantine)
      for (const message of messagesOf(step, signerOf(peer))) {
        writer.step({ type: "message", peer, frame: encodeMessage(message) }, step);
        writer.look(step);
      }
  const keptBytes = liveBytes() - before;
  const { votes, requests } = writer.vitals.bounds;
  assert.equal(votes?.size, 2 * 16, "the flood has filled the rows of both");
  assert.ok(
    (requests?.size ?? 0) > 2 * 2 * limits.payloadBytesMax,
    "and their places for requests",
  );
  assert.ok(keptBytes < 2 * bytesPerWriter + noiseBytes, `it keeps ${keptBytes} bytes`);
});

test("a batch that waits for execution takes little more memory than its bytes", () => {
  const config = { domain: new Uint8Array(32) } as SignContext["config"];
  const sign = () => new Uint8Array(64);
  const segments = Array(limits.segmentsMax).fill(segmentOf(0, [Buffer.alloc(0)]));
  const content = { number: 1, nonce: nonceOf(""), segments };
  const request = signRequest(content, { config, sign, self: Author(0) });
  const before = liveBytes();
  const batches = Array.from({ length: 100 }, () => acceptedBatch({} as Header, [request]));
  assert.ok(batches.every(({ payloads }) => payloads[0]?.segments.length === segments.length));
  assert.ok(liveBytes() - before < noiseBytes);
  assert.equal(batches.length, 100);
});
