import type { ProvenBase } from "../../app/client/verify/index.ts";
import { runCeremony } from "../../app/host/setup/index.ts";
import { algorithms } from "../../app/shared/genesis/index.ts";
import type { PublicKey } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import {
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
import { chooseBase, encodeReport } from "./refound-reports.ts";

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
    /** They supply the leaves that do not fit into a report. */
    readonly servers: readonly string[];
    readonly make: (base: VerifiedBase, timeMs: number) => Refounding;
  },
): Promise<Uint8Array> {
  const report = encodeReport(trust, own);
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
  const values = [...decisions.values()].flatMap(({ value }) =>
    value === undefined ? [] : [value],
  );
  const newest = await chooseBase(values, { trust, own, servers: draft.servers });
  const refounding = draft.make(newest, settings.startMs);
  const wire = signRefounding(refounding, [key.signer]);
  const document = sha256(signRefounding(refounding, []));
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
