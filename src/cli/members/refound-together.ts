import { holdCeremony } from "../../app/host/setup/index.ts";
import { algorithms } from "../../app/shared/genesis/index.ts";
import { valueBytesMax } from "../../core/agreement/index.ts";
import { CodedError, compareText, type PublicKey, toHex } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import {
  type Refounding,
  refoundingSignature,
  signRefounding,
  type Trust,
  verifyLastCheckpoint,
  withRefoundingSignatures,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { type CeremonyFlags, ceremonyOf } from "../hosts/ceremony-flags.ts";
import { note } from "../lib/output.ts";

/** What a server shows of the lost committee's last state, as it sent it. */
export interface ShownBase {
  readonly answer: Uint8Array;
  readonly base: Pick<Refounding, "note" | "leafIndex" | "leaf" | "hashes">;
}

/**
 * Administrators refound a network together: they agree on the newest state that any of them can show, and each signs the
 * same document. Returns it with all signatures. Throws NO_AGREEMENT, and the errors of a ceremony.
 */
export async function refoundTogether(
  { trust, key, flags }: { readonly trust: Trust; readonly key: LoadedKey; flags: CeremonyFlags },
  own: ShownBase,
  draft: {
    /** What all must want alike. */
    readonly plan: Readonly<Record<string, unknown>>;
    readonly read: (answer: Uint8Array) => ShownBase["base"] | undefined;
    readonly make: (base: ShownBase["base"], timeMs: number) => Refounding;
  },
): Promise<Uint8Array> {
  if (own.answer.length > valueBytesMax)
    throw new CodedError(
      "TOO_LONG",
      "the newest state that a server shows is too long to pass on; leave that server out of --from, or sign a file one after the other, without --with",
    );
  const { network, verifier } = trust;
  const how = { ...ceremonyOf(flags, key.publicKey), signer: key.signer, verifier };
  const { group, epoch } = network;
  const plan = {
    refound: group,
    epoch,
    algorithms: algorithms.map(({ name }) => name),
    ...draft.plan,
  };
  const { decisions } = await holdCeremony({ ...how, plan, value: () => own.answer });
  const shown = [...decisions.values()].flatMap(({ value }) => {
    const base = value && draft.read(value);
    const certified = base && verifyLastCheckpoint(trust, base.note);
    if (base === undefined || value === undefined || certified?.ok !== true) return [];
    return [{ base, size: certified.value.checkpoint.size, name: toHex(value) }];
  });
  const [newest] = shown.sort((a, b) => b.size - a.size || compareText(a.name, b.name));
  if (newest === undefined) throw new CodedError("NO_AGREEMENT", "nobody showed a certified state");
  const wire = signRefounding(draft.make(newest.base, how.startMs), [key.signer]);
  const document = sha256(signRefounding(draft.make(newest.base, how.startMs), []));
  note(`all know the state from which the network goes on: leaf ${newest.size}`);
  // All end the first part by then, however long it took them.
  const rounds = Math.floor((how.others.length + 1) / 3) + 5;
  const signed = await holdCeremony({
    ...{
      ...how,
      part: "sign",
      plan: { sign: document },
      startMs: how.startMs + rounds * how.roundMs,
    },
    value: () => refoundingSignature(wire, key.signer),
  });
  const signatures = [...signed.decisions].flatMap(([by, { value }]) =>
    value?.length === 64 ? [[by as PublicKey, value] as const] : [],
  );
  return withRefoundingSignatures(wire, signatures);
}
