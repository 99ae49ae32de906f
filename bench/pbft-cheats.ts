// How a writer cheats under the default algorithm: it signs and sends other messages than its program wants to.
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { appendMessages } from "../src/app/client/broadcast/index.ts";
import {
  type Author,
  defined,
  type LinkId,
  limits,
  protocolVersions,
  toHex,
} from "../src/core/base/index.ts";
import type { Network } from "../src/core/committee/index.ts";
import { type Segment, segmentOf } from "../src/core/consensus/index.ts";
import { type Signer, sha256 } from "../src/core/crypto/index.ts";
import { messageKinds, signUpdate } from "../src/core/mirror/index.ts";
import {
  configOf,
  decodeMessage,
  encodeMessage,
  headerOf,
  isMessage,
  type PbftMessage,
  readRequest,
  type SignContext,
  segmentsOf,
  signRequest,
  signVote,
} from "../src/core/pbft/index.ts";
import { votingConfigOf } from "../src/core/pipelined-pbft/index.ts";
import { Links } from "../src/io/transport/links.ts";

/** Returns what a peer gets instead of a message. `rank` is 0 for the first peer. */
type Cheat = (message: PbftMessage, rank: number) => PbftMessage | undefined | Promise<PbftMessage>;

interface Cheater extends SignContext {
  readonly network: Network;
  readonly signer: Signer;
}

const { send } = Links.prototype;

/** A round ends after one second, and the votes need some of that time. */
const proposalDelayMs = 700;

/** Returns an own request with other content. */
function forgeRequest(
  wire: Uint8Array,
  content: { readonly nonce: Uint8Array } | { readonly segments: readonly Segment[] },
  cheater: Cheater,
): PbftMessage {
  const genuine = readRequest(wire, cheater.config);
  if (!genuine.ok) throw new Error(genuine.error.detail);
  const forged = { ...genuine.value, segments: segmentsOf(genuine.value), ...content };
  return { type: "request", wire: signRequest(forged, cheater).wire };
}

/** A writer's whole share of a height, filled with updates that only a signature check can refuse. */
function wronglySigned({ network, signer }: Cheater): Segment {
  const changes = { digest: sha256(randomBytes(8)), bytes: 100 };
  const record = { group: network.group, publisher: signer.publicKey, tree: "flood", changes };
  const wrong = { ...signer, sign: () => signer.sign(randomBytes(8)) };
  const next = (): Uint8Array =>
    signUpdate({ ...record, nonce: toHex(randomBytes(16)) }, wrong).wire;
  const count = Math.floor((0.9 * limits.payloadBytesMax) / next().length);
  return segmentOf(messageKinds.update, Array.from({ length: count }, next));
}

/** Gives the cheater's program a reason for a request at every height. */
async function keepSubmitting({ network, self }: Cheater): Promise<never> {
  const { http } = defined(network.writers[self], "the cheater is a writer");
  for (;;) await appendMessages(http, [randomBytes(8)]).catch(() => sleep(200));
}

/** Fills a link with responses that nobody has asked for, each as long as the peer accepts. */
async function keepSending(links: Links, to: LinkId, bytesMax: number): Promise<never> {
  const record = randomBytes(limits.payloadBytesMax);
  const length = Math.min(limits.committeeWritersMax, bytesMax / record.length - 1);
  const frame = encodeMessage({ type: "records", records: Array.from({ length }, () => record) });
  for (;;) {
    send.call(links, to, frame);
    await Promise.all([links.whenSent(to), sleep(1)]);
  }
}

const cheats: Readonly<Record<string, (cheater: Cheater) => Cheat>> = {
  flood(cheater) {
    const segments = [wronglySigned(cheater)];
    void keepSubmitting(cheater);
    return (message) =>
      message.type === "request" ? forgeRequest(message.wire, { segments }, cheater) : message;
  },
  // One peer gets everything. The others get only statuses, so that they take it for present.
  withhold: () => (message, rank) =>
    rank === 0 || message.type === "status" ? message : undefined,
  equivocate: (cheater) => (message, rank) => {
    if (message.type === "request")
      return forgeRequest(message.wire, { nonce: new Uint8Array(16).fill(rank) }, cheater);
    if (message.type !== "proposal") return message;
    const header = headerOf({ ...message.header, tsMs: message.header.tsMs + rank });
    const vote = signVote({ ...message.vote, digest: header.digest }, cheater);
    return { ...message, header, vote };
  },
  // See `keepSending`.
  bloat: () => (message) => message,
  slow: () => (message) =>
    message.type === "proposal" ? sleep(proposalDelayMs, message) : message,
};

/** Makes this process cheat on all its links. `signer` has the writer's block key. */
export function cheatUnderPbft(kind: string, network: Network, signer: Signer): void {
  const config = configOf(votingConfigOf(network));
  const self = config.keys.indexOf(signer.publicKey) as Author;
  const create = cheats[kind];
  if (create === undefined)
    throw new Error(`unknown cheat "${kind}"; use one of: ${Object.keys(cheats).join(", ")}`);
  const cheat = create({ config, self, sign: (bytes) => signer.sign(bytes), network, signer });
  const rules = { protocol: protocolVersions.newest };
  const bytesMax = network.consensus.linkBytesMax?.(rules) ?? limits.frameBytesMax;
  const filled = new Set<number>();
  Links.prototype.send = function (this: Links, to, frame) {
    const message = isMessage(frame) ? decodeMessage(frame) : undefined;
    if (message?.ok !== true) return send.call(this, to, frame);
    if (kind === "bloat" && filled.size < filled.add(to.session).size)
      void keepSending(this, to, bytesMax);
    const deliver = (forged: PbftMessage | undefined): void =>
      forged && send.call(this, to, encodeMessage(forged));
    const forged = cheat(message.value, to.peer < self ? to.peer : to.peer - 1);
    return forged instanceof Promise ? void forged.then(deliver) : deliver(forged);
  };
  Links.prototype.broadcast = function (this: Links, to, frame) {
    for (const link of to) this.send(link, frame);
  };
}
