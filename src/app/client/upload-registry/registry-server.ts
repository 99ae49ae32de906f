import { timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { CodedError, codeOf, messageOf } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import { respondToNpm } from "./npm-requests.ts";
import { receivePython } from "./python-upload.ts";
import type { Uploads } from "./uploads.ts";

/** A registry that is listening. */
interface Registry {
  readonly url: string;
  /** Whether a request had the token. */
  wasUsed(): boolean;
  close(): Promise<void>;
}

const statusByCode: Readonly<Record<string, number>> = {
  NOT_PERMITTED: 401,
  NOT_FOUND: 404,
  VERSION_EXISTS: 409,
};

function hasToken({ headers: { authorization = "" } }: IncomingMessage, token: string): boolean {
  const [scheme = "", value = ""] = authorization.split(" ");
  const given = /^basic$/i.test(scheme)
    ? Buffer.from(value, "base64")
        .toString()
        .replace(/^[^:]*:/, "")
    : value;
  return timingSafeEqual(Buffer.from(sha256Text(given)), Buffer.from(sha256Text(token)));
}

/** npm shows the field `error`, and twine shows the reason phrase. */
function refuse(response: ServerResponse, error: unknown): void {
  const message = messageOf(error);
  const phrase = message.replace(/[^ -~]/g, "?").slice(0, 500);
  response
    .writeHead(statusByCode[codeOf(error)] ?? 400, phrase, { "content-type": "application/json" })
    .end(JSON.stringify({ error: message }));
}

/** Listens on a free port of loopback. Requests without the token get 401. */
export async function startRegistry(
  uploads: Uploads,
  token: string,
  warn: (message: string) => void,
): Promise<Registry> {
  let wasUsed = false;
  const respond = async (request: IncomingMessage): Promise<object> => {
    if (!hasToken(request, token))
      throw new CodedError("NOT_PERMITTED", "this registry accepts only the token of its run");
    wasUsed = true;
    const isForm = /^multipart\/form-data/i.test(request.headers["content-type"] ?? "");
    return isForm ? receivePython(request, uploads) : respondToNpm(request, uploads);
  };
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    respond(request).then(
      (body) =>
        response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body)),
      (error: unknown) => {
        // Some tools show no reason.
        if (request.method !== "GET" && wasUsed) warn(`refused an upload: ${messageOf(error)}`);
        refuse(response, error);
      },
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
    wasUsed: () => wasUsed,
    close: async () => {
      const closed = once(server.close(), "close");
      server.closeAllConnections();
      await closed;
    },
  };
}
