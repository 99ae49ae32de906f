import { setTimeout as sleep } from "node:timers/promises";
import { type EpochTrust, requestAny, requestQuorum } from "../../app/client/verify/index.ts";
import { call, thresholdKeysEndpoint } from "../../app/shared/api/index.ts";
import { ServerError } from "../../app/shared/http/index.ts";
import {
  certificateMessage,
  fingerprintOf,
  openpgpKey,
  publicKeyFormatters,
} from "../../app/shared/signatures/index.ts";
import {
  CodedError,
  fromBase64,
  fromHex,
  messageOf,
  type PublicKey,
  toHex,
} from "../../core/base/index.ts";
import { logRule, type SignatureForm } from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import { loadNewestTrust } from "../members/change.ts";
import { fetchKeyByName } from "./threshold-keys.ts";

/** How to install the public key, for each format. */
const installHints: Readonly<Record<SignatureForm | "log", (name: string) => string>> = {
  openpgp: (name) =>
    `save it as /etc/apt/keyrings/${name}.asc, and name that file in the source: Signed-By: /etc/apt/keyrings/${name}.asc`,
  pacman: (name) =>
    `save it as ${name}.asc, and trust it with: pacman-key --add ${name}.asc && pacman-key --lsign-key FINGERPRINT`,
  ssh: (name) =>
    `save it as allowed_signers; check a file with: ssh-keygen -Y verify -f allowed_signers -I ${name} -n file -s FILE.sshsig < FILE`,
  minisign: (name) => `save it as ${name}.pub; check a file with: minisign -Vm FILE -p ${name}.pub`,
  signify: (name) =>
    `save it as ${name}.pub; check a file with: signify -V -p ${name}.pub -x FILE.sig -m FILE`,
  nix: () => "add it to trusted-public-keys in nix.conf",
  note: () => "give it to the program that checks signed notes",
  log: () => "give it to the monitor or witness, with a writer's address and /.smalti/log",
};

/** `smalti key show`: prints a public key in another program's format, and how to install it. */
export async function showKey(
  name: string,
  options: CommonOptions & { readonly as: SignatureForm | "log" },
): Promise<void> {
  const trust = await loadNewestTrust(options);
  const { publicKey: key, patterns } = await fetchKeyByName(name, options, trust);
  if (options.as === "log" && !patterns.includes(logRule))
    throw new CodedError(
      "NOT_FOUND",
      `${name} does not sign the transparency log yet; enable that with: smalti key sign ${name} --log${repeatedFlags(options)}`,
    );
  if (options.as === "note" && name.includes("+"))
    throw new CodedError(
      "USAGE",
      `the key name ${name} contains +, which signed notes do not allow`,
    );
  const publicKey = fromHex(key);
  process.stdout.write(await formatPublicKey({ name, publicKey, key }, options, trust));
  printStderr(installHints[options.as](name));
}

/** Returns a public key in the format of another program. */
export async function formatPublicKey(
  { name, publicKey, key }: { readonly name: string; publicKey: Uint8Array; key: PublicKey },
  options: CommonOptions & { readonly as: SignatureForm | "log" },
  trust: EpochTrust,
): Promise<string> {
  if (options.as === "log")
    return publicKeyFormatters.note({ name: trust.network.origin, publicKey });
  if (options.as === "openpgp" || options.as === "pacman") {
    const { createdS, certificate } = await fetchSelfSignature(key, options, trust);
    const identity = { name, publicKey, createdS };
    printStderr(`fingerprint: ${toHex(fingerprintOf(identity)).toUpperCase()}`);
    return openpgpKey(identity, certificate);
  }
  const keyId = fromBase64(await fetchKeyId(key, options, trust));
  const isKnown = keyId?.length === 8;
  return publicKeyFormatters[options.as]({
    name,
    publicKey,
    ...(isKnown ? { number: keyId } : {}),
  });
}

/**
 * Fetches the key id by which minisign and signify find an imported key. It has no proof, so `f + 1` servers must agree
 * on it.
 */
async function fetchKeyId(
  key: PublicKey,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<string> {
  const responses = await requestQuorum(selectServers(options, trust), async (server, signal) => {
    const { keys: rows } = await call(server, thresholdKeysEndpoint, {}, { signal });
    return rows.find((row) => row.publicKey === key)?.number ?? "";
  });
  const enough = Math.min(trust.network.faults.f + 1, responses.length);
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

async function fetchSelfSignature(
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
  options: CommonOptions,
  trust: EpochTrust,
): Promise<{ readonly createdS: number; readonly certificate: Uint8Array }> {
  const { response } = await requestAny(selectServers(options, trust), async (server, signal) => {
    const { keys: rows } = await call(server, thresholdKeysEndpoint, {}, { signal });
    const {
      name = "",
      createdS = 0,
      certificate = "",
    } = rows.find((row) => row.publicKey === key) ?? {};
    const signature = fromBase64(certificate);
    const message = certificateMessage({ name, publicKey: fromHex(key), createdS });
    if (signature !== undefined && trust.verifier.verify(key, message, signature))
      return { createdS, certificate: signature };
    throw new ServerError(server, 200, "NOT_FOUND", selfSignature.missing);
  });
  return response;
}
