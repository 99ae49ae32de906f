import {
  fetchKeyByName,
  fetchKeyId,
  fetchSelfSignature,
} from "../../app/client/administration/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import {
  fingerprintOf,
  openpgpKey,
  publicKeyFormatters,
} from "../../app/shared/signatures/index.ts";
import { CodedError, fromBase64, fromHex, type PublicKey, toHex } from "../../core/base/index.ts";
import { logRule, type SignatureForm } from "../../core/mirror/index.ts";
import type { CommonOptions } from "../lib/context.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printStderr } from "../lib/output.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";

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
  const { publicKey: key, patterns } = await fetchKeyByName(
    name,
    sourcesOf(options, trust),
    repeatedFlags(options, "signWith"),
  );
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
    const { createdS, certificate } = await fetchSelfSignature(key, sourcesOf(options, trust));
    const identity = { name, publicKey, createdS };
    printStderr(`fingerprint: ${toHex(fingerprintOf(identity)).toUpperCase()}`);
    return openpgpKey(identity, certificate);
  }
  const keyId = fromBase64(await fetchKeyId(key, sourcesOf(options, trust)));
  const isKnown = keyId?.length === 8;
  return publicKeyFormatters[options.as]({
    name,
    publicKey,
    ...(isKnown ? { number: keyId } : {}),
  });
}
