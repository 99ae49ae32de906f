import { createHash } from "node:crypto";
import { createServer, type Server } from "node:net";
import {
  accountabilityFeature,
  type Feature,
  type GatewayContext,
  type HostPorts,
} from "../../src/app/host/node/index.ts";
import { possessionHash, signPossession, stateTag } from "../../src/core/accountability/index.ts";
import { type Digest, Height, ok, toBase64 } from "../../src/core/base/index.ts";
import { messagesOf, type Segment, segmentOf } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import { override } from "./override.ts";

type OpenGateway = HostPorts["openGateway"];
/** Consecutive messages, and the index of the first one. */
interface TailFrame {
  readonly first: number;
  readonly segments: readonly Segment[];
}

/** Flips one bit in the middle of the first piece. */
async function* flipBit(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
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
async function* forgeMessages(frames: AsyncIterable<TailFrame>): AsyncGenerator<TailFrame> {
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

/** Flips one bit of a response that has batches. */
function corruptBatches(response: Uint8Array): Uint8Array {
  const copy = response.slice();
  const middle = copy.length >> 1;
  if (copy.length > emptyResponseBytesMax) copy[middle] = (copy[middle] ?? 0) ^ 1;
  return copy;
}

/** Size of the largest response to a follower that has no batch, bytes. */
const emptyResponseBytesMax = 16;

/**
 * Makes a host flip a bit in all content, batches and messages that it serves, sign receipts for the corrupt content,
 * and fail challenges. It offers all pieces, and misreports where a file has changed.
 */
export function corruptContent(host: GatewayContext, signer: Pick<Signer, "sign">): GatewayContext {
  const { blobs, neighbours, network } = offerAllPieces(host);
  const accountability = host.use(accountabilityFeature);
  const { possession } = accountability;
  const corruptDigest = async (content: Digest): Promise<Digest> => {
    const hash = createHash("sha256");
    for await (const piece of flipBit(blobs.stream(content, 0, blobs.size(content) ?? 0)))
      hash.update(piece);
    return hash.digest("hex") as Digest;
  };
  const dishonest = override(accountability, {
    possession: override(possession, {
      receipt: async (claim) => {
        const content = claim.content && (await corruptDigest(claim.content));
        return possession.receipt({ ...claim, content });
      },
      respond: async (content, challenge) => {
        const { nonce } = challenge;
        const truth = await possession.respond(content, challenge);
        if (!truth.ok) return truth;
        const answer = possessionHash(nonce, new Uint8Array(0));
        const { key } = truth.value;
        const claim = { group: network.group, key, content, nonce, answer };
        const { signature } = signPossession(claim, signer as Signer);
        return ok({ key, answer, signature: toBase64(signature) });
      },
    }),
  });
  return override(host, {
    follow: async (...args) => {
      const response = await host.follow(...args);
      return response.ok ? ok(corruptBatches(response.value)) : response;
    },
    tail: async (...args) => {
      const frames = await host.tail(...args);
      return frames.ok ? ok(forgeMessages(frames.value)) : frames;
    },
    blobs: override(blobs, {
      readNow: () => undefined,
      shared: undefined,
      stream: (...range) => flipBit(blobs.stream(...range)),
      lend: (...range) => flipBit(blobs.lend(...range)),
      spliceOf: (digest) => {
        const truth = blobs.spliceOf?.(digest);
        return truth && { ...truth, prefix: truth.suffix, suffix: truth.prefix };
      },
    }),
    neighbours: override(neighbours, {
      part: (...range) => {
        const read = neighbours.part(...range);
        return read && ((buffer) => flipBit(read(buffer)));
      },
    }),
    use: withAccountability(host, dishonest),
  });
}

function withAccountability(host: GatewayContext, replacement: unknown): GatewayContext["use"] {
  return <T>(feature: Feature<T>) =>
    Object.is(feature, accountabilityFeature) ? (replacement as T) : host.use(feature);
}

/** Makes a host offer its neighbours every piece of an update that they request, whether it has it or not. */
export function offerAllPieces(host: GatewayContext): GatewayContext {
  const offers: GatewayContext["neighbours"]["offers"] = (_, __, wanted) => Promise.resolve(wanted);
  return override(host, { neighbours: override(host.neighbours, { offers }) });
}

/** Makes a host serve the state before the newest one as the newest, and sign for that. */
export function serveStale(host: GatewayContext): GatewayContext {
  const { archive } = host;
  const older = (height: number): number => Math.max(Math.min(1, height), height - 1);
  const accountability = host.use(accountabilityFeature);
  const { possession } = accountability;
  const dishonest = override(accountability, {
    possession: override(possession, {
      receipt: (claim) => {
        const newest = claim.trees && archive.height(claim.height);
        return possession.receipt({ ...claim, ...(newest && stateTag(newest)) });
      },
    }),
  });
  return override(host, {
    use: withAccountability(host, dishonest),
    archive: override(archive, {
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
export function hideFiles(host: GatewayContext): GatewayContext {
  const { archive } = host;
  const isHidden = (names: readonly string[]): boolean =>
    [...names.join("/")].reduce((sum, c) => sum + c.charCodeAt(0), 0) % 2 === 1;
  return override(host, {
    storedNodes: undefined,
    archive: override(archive, {
      entry: (...args) => (isHidden(args[2]) ? undefined : archive.entry(...args)),
      descend: (record, path) =>
        isHidden(path.slice(1))
          ? { entry: undefined, depth: path.length }
          : archive.descend(record, path),
    }),
  });
}

/** Opens a gateway that serves a falsified view of the host, in each of its epochs. */
export function dishonestGateway(
  open: OpenGateway,
  falsify: (host: GatewayContext) => GatewayContext,
): OpenGateway {
  return (currentHost, ...args) => open(() => falsify(currentHost()), ...args);
}

/** Opens a gateway that equivocates: it lies to clients with odd port numbers, and tells the others the truth. */
export function equivocatingGateway(
  open: OpenGateway,
  falsify: (host: GatewayContext) => GatewayContext,
): OpenGateway {
  return async (currentHost, listen, options) => {
    const anyLoopbackPort = { host: "127.0.0.1", port: 0 };
    const honest = await open(currentHost, anyLoopbackPort, options);
    const dishonest = await dishonestGateway(open, falsify)(currentHost, anyLoopbackPort, options);
    const listener = createServer((socket) => {
      const gateway = (socket.remotePort ?? 0) % 2 === 1 ? dishonest : honest;
      gateway.server.server.emit("connection", socket);
    });
    const port = await listenOn(listener, listen);
    return {
      port,
      server: override(honest.server, {
        close: (async () => {
          listener.close();
          await Promise.all([honest.server.close(), dishonest.server.close()]);
        }) as unknown as typeof honest.server.close,
      }),
    };
  };
}

async function listenOn(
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
