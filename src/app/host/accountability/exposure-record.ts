import { type Digest, fromHex, limits } from "../../../core/base/index.ts";
import {
  digest,
  encode,
  fields,
  list,
  natural,
  optional,
  read,
  type Shape,
  text,
} from "../../../core/codec/index.ts";

/** What a host has learned about complaints from its batches. All positions are commit indexes. */
export interface ExposureRecord {
  /** The epoch in which the record was last written, and the last batch that was scanned. */
  epoch: number;
  scanned: number;
  /** The first epoch that this host saw at protocol version 2 or later, whose complaints reveal nothing. */
  upgradedEpoch: number | undefined;
  /** The last batch that this host does not have; 0 if it has all. */
  lastMissing: number;
  /** The latest position of a complaint; 0 if there is none. */
  lastComplaint: number;
  /** Ids of the latest complaints, oldest first. */
  readonly complaints: Set<string>;
  /** The earliest position at which the encrypted shares of each existing secret can have been public. */
  readonly secrets: Map<Digest, number>;
}

/** Complaints that are remembered. The repetition of an older one counts as new, which only widens the warning. */
export const complaintsMax = 256;
/** More than the pending updates, embargoes, keys and proposals of any state. */
const secretsMax = 2 * limits.pendingUpdatesMax + 65_536;

export function encodeExposureRecord(record: ExposureRecord): Uint8Array {
  const { epoch, scanned, upgradedEpoch, lastMissing, lastComplaint, complaints, secrets } = record;
  const secretPositions = [...secrets].map(([id, position]) => [fromHex(id), position]);
  const findings = [lastMissing, lastComplaint, [...complaints], secretPositions];
  return encode([epoch, scanned, upgradedEpoch ?? null, ...findings]);
}

const secretShape: Shape<readonly [Digest, number]> = (value, what) => {
  const [id, position] = fields(2)(value, what);
  return [digest(id, `${what}.id`), natural()(position, `${what}.position`)];
};

const recordShape: Shape<ExposureRecord> = (value, what) => {
  const [epoch, scanned, upgradedEpoch, ...findings] = fields(7)(value, what);
  const [lastMissing, lastComplaint, complaints, secrets] = findings;
  return {
    epoch: natural()(epoch, `${what}.epoch`),
    scanned: natural()(scanned, `${what}.scanned`),
    upgradedEpoch: optional(natural())(upgradedEpoch, `${what}.upgradedEpoch`) ?? undefined,
    lastMissing: natural()(lastMissing, `${what}.lastMissing`),
    lastComplaint: natural()(lastComplaint, `${what}.lastComplaint`),
    complaints: new Set(list(text(128), complaintsMax)(complaints, `${what}.complaints`)),
    secrets: new Map(list(secretShape, secretsMax)(secrets, `${what}.secrets`)),
  };
};

/** Reads a stored record. Without a readable one, the scan starts from the beginning. */
export function decodeExposureRecord(stored: Uint8Array | undefined): ExposureRecord {
  const record = stored && read(stored, recordShape, "exposure record", 4 * secretsMax);
  if (record?.ok === true) return record.value;
  return {
    epoch: 0,
    scanned: 0,
    upgradedEpoch: undefined,
    lastMissing: 0,
    lastComplaint: 0,
    complaints: new Set(),
    secrets: new Map(),
  };
}
