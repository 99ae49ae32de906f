import { createHash } from "node:crypto";
import { createServer, type Server } from "node:net";
import {
  accountabilityFeature,
  type Feature,
  type GatewayContext,
  type HostPorts,
} from "../../src/app/host/node/index.ts";
import { possessionHash, signPossession } from "../../src/core/accountability/index.ts";
import { type Digest, Height, ok, toBase64 } from "../../src/core/base/index.ts";
import { messagesOf, type Segment, segmentOf } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { over } from "./over.ts";

type OpenGateway = HostPorts["openGateway"];
/** Consecutive messages, and the index of the first one. */
interface TailFrame {
  readonly first: number;
  readonly segments: readonly Segment[];
}

/** Flips one bit in the middle of the first piece. */
async function* flipped(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let isFirst = true;
  for await (const piece of pieces) {
    const copy = Buffer.from(piece);
    if (isFirst && copy.length > 0)
      copy.writeUInt8(copy.readUInt8(copy.length >> 1) ^ 1, copy.length >> 1);
    isFirst = false;
    yield copy;
  }
}

/** Changes the first byte of every message. */
async function* forgedMessages(frames: AsyncIterable<TailFrame>): AsyncGenerator<TailFrame> {
  for await (const { first, segments } of frames)
    yield {
      first,
      segments: segments.map((segment) => {
        const messages = [...messagesOf(segment)].map((message) => message.slice());
        for (const message of messages) if (message.length > 0) message[0] = (message[0] ?? 0) ^ 1;
        return segmentOf(segment.kind, messages);
      }),
    };
}

/** Flips one bit of an answer that has batches. */
function flippedBatches(answer: Uint8Array): Uint8Array {
  const copy = answer.slice();
  const middle = copy.length >> 1;
  if (copy.length > shortAnswer) copy[middle] = (copy[middle] ?? 0) ^ 1;
  return copy;
}

/** Longest answer to a follower that has no batch, bytes. */
const shortAnswer = 16;

/**
 * Makes a host flip a bit in all content, batches and messages that it serves, sign receipts for the content, and answer
 * challenges wrongly. It offers all pieces, and misstates where a file has changed.
 */
export function corrupted(host: GatewayContext, signer: Pick<Signer, "sign">): GatewayContext {
  const { blobs, neighbours, network } = offeringAll(host);
  const accountability = host.use(accountabilityFeature);
  const { possession } = accountability;
  const digestOfLie = async (content: Digest): Promise<Digest> => {
    const hash = createHash("sha256");
    for await (const piece of flipped(blobs.stream(content, 0, blobs.size(content) ?? 0)))
      hash.update(piece);
    return hash.digest("hex") as Digest;
  };
  const dishonest = over(accountability, {
    possession: over(possession, {
      receipt: async (claim) => {
        const content = claim.content && (await digestOfLie(claim.content));
        return possession.receipt({ ...claim, content });
      },
      respond: async (content, question) => {
        const { nonce } = question;
        const truth = await possession.respond(content, question);
        if (!truth.ok) return truth;
        const answer = possessionHash(nonce, new Uint8Array(0));
        const { key } = truth.value;
        const claim = { group: network.group, key, content, nonce, answer };
        const { signature } = signPossession(claim, signer as Signer);
        return ok({ key, answer, signature: toBase64(signature) });
      },
    }),
  });
  return over(host, {
    follow: async (...asked) => {
      const answer = await host.follow(...asked);
      return answer.ok ? ok(flippedBatches(answer.value)) : answer;
    },
    tail: async (...asked) => {
      const frames = await host.tail(...asked);
      return frames.ok ? ok(forgedMessages(frames.value)) : frames;
    },
    blobs: over(blobs, {
      stream: (...range) => flipped(blobs.stream(...range)),
      lend: (...range) => flipped(blobs.lend(...range)),
      spliceOf: (digest) => {
        const truth = blobs.spliceOf?.(digest);
        return truth && { ...truth, prefix: truth.suffix, suffix: truth.prefix };
      },
    }),
    neighbours: over(neighbours, {
      part: (...range) => {
        const read = neighbours.part(...range);
        return read && ((room) => flipped(read(room)));
      },
    }),
    use: <T>(feature: Feature<T>) =>
      Object.is(feature, accountabilityFeature) ? (dishonest as T) : host.use(feature),
  });
}

/** Makes a host offer its neighbours every piece of an update that they ask for, whether it has it or not. */
export function offeringAll(host: GatewayContext): GatewayContext {
  const offers: GatewayContext["neighbours"]["offers"] = (_, __, wanted) => Promise.resolve(wanted);
  return over(host, { neighbours: over(host.neighbours, { offers }) });
}

/** Makes a host serve the state before the newest one as the newest. */
export function stale(host: GatewayContext): GatewayContext {
  const { archive } = host;
  const older = (height: number): number => Math.max(Math.min(1, height), height - 1);
  return over(host, {
    archive: over(archive, {
      height: (height) => {
        if (height !== host.servedHeight) return archive.height(height);
        const record = archive.height(older(height));
        return record && { ...record, height: Height(height) };
      },
      newestProof: (head) => archive.proof(older(head.due.height), host.head ?? head),
      newestPathProof: (path, head) => archive.pathProof(older(head.due.height), path, head),
    }),
  });
}

/** Makes a host deny that it has half of all files. */
export function hiding(host: GatewayContext): GatewayContext {
  const { archive } = host;
  const isHidden = (names: readonly string[]): boolean =>
    [...names.join("/")].reduce((sum, c) => sum + c.charCodeAt(0), 0) % 2 === 1;
  return over(host, {
    archive: over(archive, {
      entry: (...at) => (isHidden(at[2]) ? undefined : archive.entry(...at)),
      descend: (record, path) =>
        isHidden(path.slice(1))
          ? { entry: undefined, depth: path.length }
          : archive.descend(record, path),
    }),
  });
}

/** Opens a gateway that lies about the host, in each of its epochs. */
export function lying(
  open: OpenGateway,
  lie: (host: GatewayContext) => GatewayContext,
): OpenGateway {
  return (now, ...at) => open(() => lie(now()), ...at);
}

/** Opens a gateway that lies to clients with odd port numbers, and tells the others the truth. */
export function twoFaced(
  open: OpenGateway,
  lie: (host: GatewayContext) => GatewayContext,
): OpenGateway {
  return async (now, listen, proxies) => {
    const nowhere = { host: "127.0.0.1", port: 0 };
    const honest = await open(now, nowhere, proxies);
    const lies = await lying(open, lie)(now, nowhere, proxies);
    const door = createServer((socket) => {
      const face = (socket.remotePort ?? 0) % 2 === 1 ? lies : honest;
      face.server.server.emit("connection", socket);
    });
    const port = await listening(door, listen);
    return {
      port,
      server: over(honest.server, {
        close: (async () => {
          door.close();
          await Promise.all([honest.server.close(), lies.server.close()]);
        }) as unknown as typeof honest.server.close,
      }),
    };
  };
}

async function listening(
  server: Server,
  listen: { readonly host: string; readonly port: number },
): Promise<number> {
  await new Promise<void>((done, failed) => {
    server.once("error", failed);
    server.listen(listen.port, listen.host, done);
  });
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : listen.port;
}
