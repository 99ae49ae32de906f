import { timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { CodedError, codeOf, messageOf } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import { respondToNpm } from "./npm-requests.ts";
import { emptyIndex, receivePython } from "./python-upload.ts";
import type { Uploads } from "./uploads.ts";

/** A registry that is listening. */
interface Registry {
  readonly url: string;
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

/** npm posts its audits, which change nothing. */
const isWrite = ({ method, url = "" }: IncomingMessage): boolean =>
  method !== "GET" && method !== "HEAD" && !url.includes("/-/npm/v1/security/");

/** npm shows the field `error`, and twine shows the reason phrase. */
function refuse(response: ServerResponse, error: unknown): void {
  const message = messageOf(error);
  const phrase = message.replace(/[^ -~]/g, "?").slice(0, 500);
  response
    .writeHead(statusByCode[codeOf(error)] ?? 400, phrase, { "content-type": "application/json" })
    .end(JSON.stringify({ error: message }));
}

function dispatch(
  request: IncomingMessage,
  { pathname, isTrusted }: { readonly pathname: string; readonly isTrusted: boolean },
  uploads: Uploads,
): Promise<object> {
  if (pathname.startsWith(emptyIndex)) throw new CodedError("NOT_FOUND", "no such project");
  if (!isTrusted)
    throw new CodedError(
      "NOT_PERMITTED",
      "this registry accepts only the token of its run; remove other tokens and passwords from the tool's options and settings",
    );
  const isForm = /^multipart\/form-data/i.test(request.headers["content-type"] ?? "");
  return isForm ? receivePython(request, uploads) : respondToNpm(request, pathname, uploads);
}

/** Listens on a free port of loopback. Requests without the token get 401. `onRefusal` learns of every refused change. */
export async function startRegistry(
  uploads: Uploads,
  { token, onRefusal }: { readonly token: string; readonly onRefusal: (error: unknown) => void },
): Promise<Registry> {
  const server = createServer({ requestTimeout: 0 });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  let writes = 0;
  const respond = async (request: IncomingMessage): Promise<object> => {
    const weight = Number(isWrite(request));
    writes += weight;
    try {
      const { pathname } = new URL((request.url ?? "").replace(/^\/+/, "/"), url);
      return await dispatch(request, { pathname, isTrusted: hasToken(request, token) }, uploads);
    } catch (error) {
      if (isWrite(request)) onRefusal(error);
      throw error;
    } finally {
      writes -= weight;
    }
  };
  server.on("request", (request, response) => {
    respond(request).then(
      (body) =>
        response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body)),
      (error: unknown) => refuse(response, error),
    );
  });
  return {
    url,
    close: async () => {
      if (writes > 0)
        onRefusal(
          new CodedError(
            "COMMAND_FAILED",
            "the command ended during an upload; make it wait for its uploads. Nothing was added",
          ),
        );
      const closed = once(server.close(), "close");
      server.closeAllConnections();
      await closed;
    },
  };
}
