import { type ProvenBase, proveBase } from "../../app/client/verify/index.ts";
import { valueBytesMax } from "../../core/agreement/index.ts";
import { CodedError, compareText, toHex } from "../../core/base/index.ts";
import { bytes, encode, fields, list, read, type Shape } from "../../core/codec/index.ts";
import {
  encodeBase,
  isLastCommit,
  newestBases,
  type Trust,
  type VerifiedBase,
} from "../../core/proof/index.ts";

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

/** Encodes a participant's newest state for the ceremony, with the later leaves if they fit. Throws TOO_LONG. */
export function encodeReport({ network }: Trust, own: ProvenBase): Uint8Array {
  const base = encodeBase(network.epoch, own.base);
  const report = [own.laterLeaves, []]
    .map((leaves) => encode([base, leaves]))
    .find(({ length }) => length <= valueBytesMax);
  if (report !== undefined) return report;
  throw new CodedError(
    "TOO_LONG",
    "the proof of the newest state is too large for the ceremony; omit --with and sign a file in turn",
  );
}

/**
 * Returns the newest proven state among the agreed reports. Throws NO_AGREEMENT if it is older than this participant's
 * own: fewer than four participants tolerate no fault, so one of them can suppress the others' reports.
 */
export async function chooseBase(
  values: readonly Uint8Array[],
  {
    trust,
    own,
    servers,
  }: { readonly trust: Trust; readonly own: VerifiedBase; readonly servers: readonly string[] },
): Promise<VerifiedBase> {
  const reports = values
    .map((value) => read(value, reportShape, "report"))
    .flatMap((report) => (report.ok ? [report.value] : []))
    .sort((a, b) => compareText(toHex(a.wire), toHex(b.wire)));
  for (const report of newestBases(trust, reports)) {
    if (report.certified.checkpoint.size < own.certified.checkpoint.size) break;
    if (isLastCommit(report, report.laterLeaves) || (await proveBase(report, servers)))
      return report;
  }
  throw new CodedError(
    "NO_AGREEMENT",
    "the administrators did not agree on the newest state that your servers prove; let all list the same servers, and try again",
  );
}
