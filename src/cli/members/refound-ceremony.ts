import type { ProvenBase } from "../../app/client/trees/index.ts";
import { runCeremony } from "../../app/host/setup/index.ts";
import { algorithms } from "../../app/shared/genesis/index.ts";
import { valueBytesMax } from "../../core/agreement/index.ts";
import { CodedError, compareText, type PublicKey, toHex } from "../../core/base/index.ts";
import { bytes, encode, fields, list, read, type Shape } from "../../core/codec/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import {
  encodeBase,
  isLastCommit,
  newestBases,
  type Refounding,
  refoundingSignature,
  signRefounding,
  type Trust,
  type VerifiedBase,
  withRefoundingSignatures,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { type CeremonyFlags, ceremonySettings } from "../hosts/ceremony-flags.ts";
import { printStderr } from "../lib/output.ts";

/** What a participant presents: a base, and the leaves after its commit, which the others' servers may lack. */
const reportShape: Shape<Pick<ProvenBase, "laterLeaves"> & { readonly wire: Uint8Array }> = (
  value,
  what,
) => {
  const [wire, laterLeaves] = fields(2)(value, what);
  return {
    wire: bytes(valueBytesMax)(wire, `${what}.base`),
    laterLeaves: list(bytes(valueBytesMax), valueBytesMax)(laterLeaves, `${what}.leaves`),
  };
};

/**
 * The refounding ceremony: the administrators agree on the newest state that any of them can prove, and each signs the
 * same document. Returns it with all signatures. Throws NO_AGREEMENT, and the errors of a ceremony.
 */
export async function refoundInCeremony(
  { trust, key, flags }: { readonly trust: Trust; readonly key: LoadedKey; flags: CeremonyFlags },
  own: ProvenBase,
  draft: {
    /** The parameters that all participants must have in common. */
    readonly plan: Readonly<Record<string, unknown>>;
    readonly make: (base: VerifiedBase, timeMs: number) => Refounding;
  },
): Promise<Uint8Array> {
  const report = encode([encodeBase(trust.network.epoch, own.base), own.laterLeaves]);
  if (report.length > valueBytesMax)
    throw new CodedError(
      "TOO_LONG",
      "the proof of the newest state is too large for the ceremony; omit --with and sign a file in turn",
    );
  const { network, verifier } = trust;
  const settings = { ...ceremonySettings(flags, key.publicKey), signer: key.signer, verifier };
  const { group, epoch } = network;
  const plan = {
    refound: group,
    // Release 0.3.0 reports a base without the leaves after it.
    reportVersion: 2,
    epoch,
    algorithms: algorithms.map(({ name }) => name),
    ...draft.plan,
  };
  const { decisions } = await runCeremony({ ...settings, plan, value: () => report });
  const reports = [...decisions.values()]
    .map(({ value }) => value && read(value, reportShape, "report"))
    .flatMap((one) => (one?.ok === true ? [one.value] : []))
    .sort((a, b) => compareText(toHex(a.wire), toHex(b.wire)));
  const newest = newestBases(trust, reports).find((one) => isLastCommit(one, one.laterLeaves));
  if (newest === undefined)
    throw new CodedError("NO_AGREEMENT", "no administrator presented a certified state");
  const wire = signRefounding(draft.make(newest, settings.startMs), [key.signer]);
  const document = sha256(signRefounding(draft.make(newest, settings.startMs), []));
  printStderr(
    `agreed on the state from which the network continues: leaf ${newest.certified.checkpoint.size}`,
  );
  // Every participant has finished the first phase after this many rounds.
  const rounds = Math.floor((settings.others.length + 1) / 3) + 5;
  const signed = await runCeremony({
    ...settings,
    part: "sign",
    plan: { sign: document },
    startMs: settings.startMs + rounds * settings.roundMs,
    value: () => refoundingSignature(wire, key.signer),
  });
  const signatures = [...signed.decisions].flatMap(([signer, { value }]) =>
    value?.length === 64 ? [[signer as PublicKey, value] as const] : [],
  );
  return withRefoundingSignatures(wire, signatures);
}
