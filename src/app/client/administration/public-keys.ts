import { setTimeout as sleep } from "node:timers/promises";
import {
  CodedError,
  fromBase64,
  fromHex,
  messageOf,
  type PublicKey,
} from "../../../core/base/index.ts";
import { call, thresholdKeysEndpoint } from "../../shared/api/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import { certificateMessage } from "../../shared/signatures/index.ts";
import { requestAny, requestQuorum } from "../verify/index.ts";
import type { Sources } from "./sources.ts";

/**
 * Fetches the key id by which minisign and signify find an imported key. It has no proof, so `f + 1` servers must agree
 * on it.
 */
export async function fetchKeyId(key: PublicKey, sources: Sources): Promise<string> {
  const responses = await requestQuorum(sources.servers, async (server, signal) => {
    const { keys: rows } = await call(server, thresholdKeysEndpoint, {}, { signal });
    return rows.find((row) => row.publicKey === key)?.number ?? "";
  });
  const enough = Math.min(sources.trust.network.faults.f + 1, responses.length);
  const agreed = responses.find(
    (response) => responses.filter((other) => other === response).length >= enough,
  );
  if (agreed !== undefined) return agreed;
  throw new CodedError(
    "NO_QUORUM",
    "the servers disagree about this key's id; try other servers with --from",
  );
}

/** A new key signs itself within moments. */
const selfSignature = {
  attempts: 100,
  pauseMs: 200,
  missing: "the writers have not created the key's self-signature yet",
};

/** Fetches the key's OpenPGP self-signature, and waits for it if the key is new. */
export async function fetchSelfSignature(
  ...request: Parameters<typeof requestSelfSignature>
): ReturnType<typeof requestSelfSignature> {
  for (let attempt = 1; ; attempt++, await sleep(selfSignature.pauseMs))
    try {
      return await requestSelfSignature(...request);
    } catch (error) {
      if (attempt === selfSignature.attempts || !messageOf(error).includes(selfSignature.missing))
        throw error;
    }
}

/** Requests the key's OpenPGP self-signature. The key itself verifies it, so any server can supply it. */
async function requestSelfSignature(
  key: PublicKey,
  sources: Sources,
): Promise<{ readonly createdS: number; readonly certificate: Uint8Array }> {
  const { response } = await requestAny(sources.servers, async (server, signal) => {
    const { keys: rows } = await call(server, thresholdKeysEndpoint, {}, { signal });
    const {
      name = "",
      createdS = 0,
      certificate = "",
    } = rows.find((row) => row.publicKey === key) ?? {};
    const signature = fromBase64(certificate);
    const message = certificateMessage({ name, publicKey: fromHex(key), createdS });
    if (signature !== undefined && sources.trust.verifier.verify(key, message, signature))
      return { createdS, certificate: signature };
    throw new ServerError(server, 200, "NOT_FOUND", selfSignature.missing);
  });
  return response;
}
