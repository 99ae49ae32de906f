import type { FastifyReply, FastifyRequest } from "fastify";
import { type InnerList, type Item, parseDictionary } from "structured-headers";
import {
  filePathOf,
  isNonce,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
} from "../../../../core/accountability/index.ts";
import { type Digest, toBase64 } from "../../../../core/base/index.ts";

interface Asked {
  readonly label: string;
  readonly nonce: string;
}

/**
 * Returns the label and the nonce of the signature that the client asks for (RFC 9421 §5.1). It gets a receipt,
 * whatever else it would accept.
 */
function askedOf(request: FastifyRequest): Asked | undefined {
  const header = request.headers["accept-signature"];
  if (typeof header !== "string") return undefined;
  let wanted: Map<string, Item | InnerList>;
  try {
    wanted = parseDictionary(header);
  } catch {
    return undefined;
  }
  for (const [label, [, parameters]] of wanted) {
    const nonce = parameters.get("nonce") ?? "";
    return typeof nonce === "string" && isNonce(nonce) ? { label, nonce } : undefined;
  }
  return undefined;
}

/**
 * Signs the answer to a request for a file, if the client asked for that: method, path, status, digest of the whole
 * file, height and network (RFC 9421, RFC 9530). Callers sign only for files at the requested path itself, at the
 * newest height.
 */
export async function signAnswer(
  exchange: {
    readonly by: {
      receipt(claim: Omit<ServedClaim, "group" | "key">): ServedReceipt | Promise<ServedReceipt>;
    };
    readonly request: FastifyRequest;
    readonly reply: FastifyReply;
  },
  answer: {
    readonly status: number;
    readonly height: number;
    readonly content: Digest | undefined;
  },
): Promise<void> {
  const { by, request, reply } = exchange;
  const asked = askedOf(request);
  const [path = ""] = (request.raw.url ?? "").split("?");
  if (asked === undefined || filePathOf(path) === undefined) return;
  const { content, status, height } = answer;
  const { claim, signature } = await by.receipt({
    method: request.method === "HEAD" ? "HEAD" : "GET",
    path,
    status,
    height,
    content,
    createdS: Math.floor(Date.now() / 1000),
    nonce: asked.nonce,
  });
  if (claim.content !== undefined)
    reply.header(
      "repr-digest",
      `sha-256=:${Buffer.from(claim.content, "hex").toString("base64")}:`,
    );
  reply
    .header("smalti-network", claim.group)
    .header("smalti-height", String(height))
    .header("signature-input", `${asked.label}=${signatureParams(claim)}`)
    .header("signature", `${asked.label}=:${toBase64(signature)}:`);
}
