import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { Height } from "../../../src/core/base/index.ts";
import { inclusionProof } from "../../../src/core/crypto/index.ts";
import { encodeLeaf, encodeStateBody, stateDigest } from "../../../src/core/mirror/index.ts";
import { type Cast, digestOf } from "../mirror/evidence-cast.ts";
import { Log } from "../mirror/made-log.ts";

/** Answers one request. */
export type Answering = (request: IncomingMessage, response: ServerResponse) => unknown;

/** HTTP servers on free ports. */
export class Servers {
  readonly #open: Server[] = [];

  async open(answer: Answering): Promise<string> {
    const server = createServer((request, response) => void answer(request, response));
    this.#open.push(server);
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  close(): void {
    for (const server of this.#open.splice(0)) {
      server.closeAllConnections();
      server.close();
    }
  }
}

/** Time of the state at a height, POSIX milliseconds. */
export const timeOf = (height: number): number => 1000 * height;

/**
 * Certified states of a network, one leaf each. The result is the JSON with which a server that knows the heights up to
 * `newest` proves one of them.
 */
export function certifiedHeads(
  { network, signer }: Cast,
  count: number,
): (height: number, newest?: number) => object {
  const log = new Log({ network, cosigner: (writer) => signer(`w${writer} cosign`) });
  const states = Array.from({ length: count }, (_, i) => {
    const height = Height(i + 1);
    const policy = digestOf("policy");
    const body = { height, trees: undefined, policy, configuration: undefined };
    const state = stateDigest(body);
    const leaf = encodeLeaf({ kind: "state", height, state, tsMs: timeOf(height) });
    const leafIndex = log.add(leaf);
    return { leaf, leafIndex, body: encodeStateBody(body), note: log.note() };
  });
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");
  return (height, newest = count) => {
    const [shown, last] = [states[height - 1], states[newest - 1]];
    if (shown === undefined || last === undefined) throw new Error(`there is no height ${height}`);
    const proof = inclusionProof(shown.leafIndex, newest, log.read).map(text);
    const { leafIndex } = shown;
    const [leaf, body] = [text(shown.leaf), text(shown.body)];
    return { height, leafIndex, leaf, body, proof, checkpoint: last.note };
  };
}

/** Answers requests for heads like a server whose newest height is `newest`. `besides` is added to each answer. */
export function answerHeads(
  heads: ReturnType<typeof certifiedHeads>,
  newest: number,
  besides: object = {},
): Answering {
  return (request, response) => {
    const url = new URL(request.url ?? "/", "http://host");
    const say = (json: object): unknown => response.end(JSON.stringify(json));
    if (url.pathname === "/.smalti/v1/height-at")
      return say({
        height: Math.min(newest, Math.floor(Number(url.searchParams.get("ms")) / 1000)),
      });
    if (url.pathname !== "/.smalti/head") return response.writeHead(404).end("{}");
    const height = Number(url.searchParams.get("height") ?? newest);
    if (height > newest) return response.writeHead(404).end("{}");
    return say({ ...heads(height, newest), ...besides });
  };
}
