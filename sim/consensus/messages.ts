import { createHash } from "node:crypto";
import type { Result } from "../../src/core/base/index.ts";
import {
  decodeRelayMessage,
  encodeRelayMessage,
  isRelayMessage,
  type RelayMessage,
} from "../../src/core/broadcast/index.ts";
import { type AcceptedBatch, messagesOf } from "../../src/core/consensus/index.ts";
import {
  type DagMessage,
  decodeDagMessage,
  encodeDagMessage,
  isDagMessage,
} from "../../src/core/dag/index.ts";
import {
  decodeHostMessage,
  encodeHostMessage,
  type HostMessage,
} from "../../src/core/replica/index.ts";

/** Every message that a link carries. Adversaries and checks decode them. */
export type PeerMessage = DagMessage | HostMessage | RelayMessage;

const hostTypes: ReadonlySet<string> = new Set<HostMessage["type"]>([
  "cosignature",
  "probe",
  "probed",
  "opinion",
  "evidence",
  "split",
]);

const relayTypes: ReadonlySet<string> = new Set<RelayMessage["type"]>([
  "relays",
  "notice",
  "relayed",
  "wanted",
]);

function isHostMessage(message: PeerMessage): message is HostMessage {
  return hostTypes.has(message.type);
}

function isRelayType(message: PeerMessage): message is RelayMessage {
  return relayTypes.has(message.type);
}

export function encodeMessage(message: PeerMessage): Uint8Array {
  if (isRelayType(message)) return encodeRelayMessage(message);
  return isHostMessage(message) ? encodeHostMessage(message) : encodeDagMessage(message);
}

/** Returns the original broadcast frame if `frame` relays one, and otherwise `frame` itself. */
export function unwrapRelayed(frame: Uint8Array): Uint8Array {
  const message = isRelayMessage(frame) ? decodeRelayMessage(frame) : undefined;
  return message?.ok && message.value.type === "relayed" ? message.value.frame : frame;
}

/** Decodes one frame from a peer. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeMessage(frame: Uint8Array): Result<PeerMessage> {
  if (isRelayMessage(frame)) return decodeRelayMessage(frame);
  return isDagMessage(frame) ? decodeDagMessage(frame) : decodeHostMessage(frame);
}

/** Returns a digest of all that execution reads of a batch. */
export function contentDigest({ tsMs, payloads }: AcceptedBatch): string {
  const hash = createHash("sha256").update(`${tsMs}`);
  for (const { author, segments } of payloads)
    for (const segment of segments)
      for (const bytes of messagesOf(segment))
        hash.update(`;${author} ${segment.kind} ${bytes.length} `).update(bytes);
  return hash.digest("hex");
}
