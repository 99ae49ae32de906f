import type { FastifyReply, FastifyRequest } from "fastify";
import { type InnerList, type Item, parseDictionary } from "structured-headers";
import {
  isNonce,
  receiptFilePath,
  receiptTagV2,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
  stateTag,
} from "../../../../core/accountability/index.ts";
import { type Digest, toBase64 } from "../../../../core/base/index.ts";
import type { TreeHost } from "./tree-host.ts";

interface SignatureRequest {
  readonly isV2: boolean;
  readonly label: string;
  readonly nonce: string;
}

/**
 * Returns the label, nonce and version of the signature that the client requests (RFC 9421 §5.1). The client always gets a
 * receipt, whichever components it listed.
 */
function parseAcceptSignature(request: FastifyRequest): SignatureRequest | undefined {
  const header = request.headers["accept-signature"];
  if (typeof header !== "string") return undefined;
  let dictionary: Map<string, Item | InnerList>;
  try {
    dictionary = parseDictionary(header);
  } catch {
    return undefined;
  }
  for (const [label, [, parameters]] of dictionary) {
    const nonce = parameters.get("nonce") ?? "";
    if (typeof nonce !== "string" || !isNonce(nonce)) return undefined;
    return { label, nonce, isV2: parameters.get("tag") === receiptTagV2 };
  }
  return undefined;
}

/**
 * The tag of the state from which a response follows; `undefined` if it does not. Looks the path up as the judge of
 * evidence would, so that no fault in routing or caching can convict this host.
 */
function provingState(
  { archive }: Pick<TreeHost, "archive">,
  { path, height, content }: Pick<ServedClaim, "path" | "height" | "content">,
): Pick<ServedClaim, "trees"> | undefined {
  const [tree, ...names] = receiptFilePath(path) ?? [];
  const record = archive.height(height);
  if (tree === undefined || record === undefined) return undefined;
  const entry = archive.entry(record, tree, names);
  const isProven =
    entry === undefined ? content === undefined : entry.kind === "file" && entry.digest === content;
  return isProven ? stateTag(record) : undefined;
}

/**
 * Signs the response to a request for a file, if the client requested a signature: method, path, status, digest of the
 * whole file, height and network (RFC 9421, RFC 9530). Callers sign only for files at the requested path itself, at the
 * newest height.
 */
export async function signResponse(
  exchange: {
    readonly signer: {
      receipt(claim: Omit<ServedClaim, "group" | "key">): ServedReceipt | Promise<ServedReceipt>;
    };
    readonly host: Pick<TreeHost, "archive">;
    readonly request: FastifyRequest;
    readonly reply: FastifyReply;
  },
  response: {
    readonly status: number;
    readonly height: number;
    readonly content: Digest | undefined;
  },
): Promise<void> {
  const { signer, host, request, reply } = exchange;
  const requested = parseAcceptSignature(request);
  const [path = ""] = (request.raw.url ?? "").split("?");
  const { content, status, height } = response;
  const state = requested && provingState(host, { path, height, content });
  if (requested === undefined || state === undefined) return;
  const { claim, signature } = await signer.receipt({
    method: request.method === "HEAD" ? "HEAD" : "GET",
    path,
    status,
    height,
    content,
    createdS: Math.floor(Date.now() / 1000),
    nonce: requested.nonce,
    ...(requested.isV2 && state),
  });
  if (claim.content !== undefined)
    reply.header(
      "repr-digest",
      `sha-256=:${Buffer.from(claim.content, "hex").toString("base64")}:`,
    );
  // The signature is for this request alone, even if the file never changes.
  reply
    .header("cache-control", "no-store")
    .header("smalti-network", claim.group)
    .header("smalti-height", String(height))
    .header("signature-input", `${requested.label}=${signatureParams(claim)}`)
    .header("signature", `${requested.label}=:${toBase64(signature)}:`);
}
