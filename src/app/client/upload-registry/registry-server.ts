import { timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { CodedError, codeOf, messageOf, shellQuote } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  type Destination,
  forwardRequest,
  forwardTunnel,
  parseDestination,
} from "./allowed-hosts.ts";
import { respondToNpm } from "./npm-requests.ts";
import { emptyIndex, receivePython } from "./python-upload.ts";
import type { Uploads } from "./uploads.ts";

/** A registry that is listening. */
interface Registry {
  readonly url: string;
  /** Why it first refused a change, or a request to another registry. */
  readonly refusal: () => unknown;
  close(): Promise<void>;
}

const statusByCode: Readonly<Record<string, number>> = {
  NOT_PERMITTED: 401,
  BLOCKED: 403,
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

/** Other programs on this machine must not make a run fail. Yarn calls itself `got`. */
const isFromTool = ({ headers }: IncomingMessage): boolean =>
  /^(p?npm|yarn|got|twine|uv)\b/i.test(headers["user-agent"] ?? "");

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

/** Who may use a registry, and where it leads as a proxy. */
interface Access {
  readonly token: string;
  readonly isAllowed: (destination: Destination) => boolean;
  readonly warn: (message: string) => void;
}

/** Listens on a free port of loopback. Requests without the token get 401. */
export async function startRegistry(
  uploads: Uploads,
  { token, isAllowed, warn }: Access,
): Promise<Registry> {
  const server = createServer({ requestTimeout: 0 });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const own = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  let refusal: unknown;
  let writes = 0;
  const blocked = (host: string): CodedError => {
    const message = `blocked a request to ${JSON.stringify(host)}; if an option or a file of the project names it as the registry, remove that setting. If another step needs it, such as a build, add --allow-host ${shellQuote(host.replace(/:(80|443)$/, ""))}`;
    warn(message);
    refusal ??= new CodedError("COMMAND_FAILED", `${message}; nothing was added`);
    return new CodedError("BLOCKED", message);
  };
  const respond = async (request: IncomingMessage, { host, pathname }: URL): Promise<object> => {
    if (host !== own) throw blocked(host);
    const isTrusted = hasToken(request, token);
    const weight = Number(isTrusted && isWrite(request));
    writes += weight;
    try {
      return await dispatch(request, { pathname, isTrusted }, uploads);
    } catch (error) {
      if (isWrite(request) && (isTrusted || isFromTool(request))) {
        // Some tools show no reason.
        warn(`refused an upload: ${messageOf(error)}`);
        refusal ??= error;
      }
      throw error;
    } finally {
      writes -= weight;
    }
  };
  server.on("request", (request, response) => {
    const url = URL.parse((request.url ?? "").replace(/^\/+/, "/"), `http://${own}`);
    if (url?.protocol !== "http:") return refuse(response, blocked(url?.host ?? ""));
    if (url.host !== own && isAllowed({ hostname: url.hostname, port: url.port || "80" }))
      return forwardRequest(url, request, response);
    respond(request, url).then(
      (body) =>
        response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body)),
      (error: unknown) => refuse(response, error),
    );
  });
  // Bound: the connections of one command. The server no longer knows them.
  const tunnels = new Set<Duplex>();
  server.on("connect", ({ url: host = "" }, socket, head) => {
    socket.on("error", () => undefined).on("close", () => tunnels.delete(socket));
    tunnels.add(socket);
    const destination = parseDestination(host);
    if (host === own) {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      server.emit("connection", socket);
    } else if (destination?.port && isAllowed(destination))
      forwardTunnel(destination, socket, head);
    else socket.end(`HTTP/1.1 403 ${codeOf(blocked(host))}\r\n\r\n`, () => socket.destroy());
  });
  return {
    url: `http://${own}/`,
    refusal: () => refusal,
    close: async () => {
      if (writes > 0)
        refusal ??= new CodedError(
          "COMMAND_FAILED",
          "the command ended during an upload; make it wait for its uploads. Nothing was added",
        );
      const closed = once(server.close(), "close");
      server.closeAllConnections();
      for (const socket of tunnels) socket.destroy();
      await closed;
    },
  };
}
