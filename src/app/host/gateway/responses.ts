import type { FastifyReply, FastifyRequest } from "fastify";
import { CodedError, type Result } from "../../../core/base/index.ts";

/** HTTP status by the code of a fault. Any other fault is a 400. */
const statusByCode: Readonly<Record<string, number>> = {
  NOT_PERMITTED: 403,
  CLIENT_TOO_OLD: 403,
  OVER_QUOTA: 429,
  NOT_FOUND: 404,
  NOT_A_WRITER: 404,
  NOT_OPEN: 404,
  NOT_PROVEN: 422,
  NOTHING_TO_PARDON: 409,
  OTHER_GROUP: 409,
  OTHER_EPOCH: 409,
  OUT_OF_ORDER: 409,
  REFOUNDED_EARLIER: 409,
  TOO_FEW_SIGNATURES: 409,
  HISTORY_GONE: 410,
  BUSY: 503,
  NO_PLACE: 503,
  NOT_SIGNING: 503,
  NOT_READY: 503,
  NO_QUORUM: 503,
  BEHIND: 503,
  STOPPED: 503,
  TOO_LONG: 413,
  INCOMPLETE: 409,
  TOO_LATE: 409,
  TAKEN_DOWN: 451,
  DISK_FULL: 507,
};

/** Sends an error response with a stable code, from which the status follows. */
export function refuseCode(reply: FastifyReply, code: string, message: string): FastifyReply {
  return reply
    .code(statusByCode[code] ?? 400)
    .header("cache-control", "no-store")
    .send({ code, message });
}

/** Responds with the value of a result, or with its fault as an error. */
export function sendResult<T>(reply: FastifyReply, result: Result<T>): FastifyReply {
  if (!result.ok) return refuseCode(reply, result.error.code, result.error.detail);
  return reply.header("cache-control", "no-store").send(result.value);
}

/** Returns a copy of the request's body. Throws UNSUPPORTED_TYPE for any other media type, such as JSON. */
export function bodyOf({ body }: FastifyRequest): Uint8Array {
  if (Buffer.isBuffer(body)) return Uint8Array.from(body);
  const message = "send the bytes as application/octet-stream";
  throw Object.assign(new CodedError("UNSUPPORTED_TYPE", message), { statusCode: 415 });
}

/**
 * Takes the fields of a JSON body; a malformed one has none. They can be thirty times as large as the text, so keep only
 * validated ones across a wait.
 */
export function takeJson(request: FastifyRequest): Readonly<Record<string, unknown>> {
  const { body } = request;
  request.body = undefined;
  try {
    return typeof body === "string" ? Object(JSON.parse(body.trimStart())) : {};
  } catch {
    return {};
  }
}

/** Parses a natural number in a URL. */
export function parseNatural(text: string | undefined): number | undefined {
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** Whether the client is on this machine. Even an unlisted proxy is believed if it says that the client is not. */
export function isLoopback(request: FastifyRequest): boolean {
  const forwarded = request.headers["x-forwarded-for"]?.toString().split(",") ?? [];
  return [request.ip, ...forwarded].every((hop) => /^(127\.|::1$|::ffff:127\.)/.test(hop.trim()));
}

/** Responds with CBOR, without a copy. */
export function sendBytes(reply: FastifyReply, bytes: Result<Uint8Array>): FastifyReply {
  if (!bytes.ok) return sendResult(reply, bytes);
  const { buffer, byteOffset, byteLength } = bytes.value;
  return reply
    .header("cache-control", "no-store")
    .type("application/cbor")
    .send(Buffer.from(buffer, byteOffset, byteLength));
}
