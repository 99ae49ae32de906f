import { limits, type Result, readBigEndian } from "../base/index.ts";
import { decodeClientNumbers } from "./append.ts";
import { decodeSeal } from "./embargo/embargo-state.ts";
import { keySpaces, stateKeys } from "./keys.ts";
import { decodeLeaf } from "./leaves.ts";
import {
  decodeConviction,
  decodeDue,
  decodeHeightRecord,
  decodeOutcome,
  decodeReaderProof,
} from "./records.ts";
import { decodeSnapshotRecord } from "./state-snapshot.ts";
import {
  decodeSession,
  decodeSharing,
  decodeSignedCheckpoint,
  decodeSigning,
} from "./threshold/key-state.ts";
import { readNode } from "./tree/directory-node.ts";

/** Returns why a value cannot be read; `undefined` if it can. It may also throw. */
type ValueCheck = (value: Uint8Array, key: string) => string | undefined;

/** The longest key that the snapshot decoder accepts. */
const keyLengthMax = 1024;
/**
 * The longest value that fits into a snapshot piece as its last entry, allowing for the framing of the other entries.
 */
const valueBytesMax = 2 * limits.evidenceBytesMax;

const decodedBy =
  (decode: (value: Uint8Array) => Result<unknown>): ValueCheck =>
  (value) => {
    const decoded = decode(value);
    return decoded.ok ? undefined : decoded.error.detail;
  };
const ofLength =
  (length: number): ValueCheck =>
  (value) =>
    value.length === length ? undefined : `it has ${value.length} bytes instead of ${length}`;
const opaque: ValueCheck = () => undefined;
const notReplicated: ValueCheck = () => "execution does not write entries of this kind";

/** Decoders for the entries about threshold keys, by the second part of their keys. They throw. */
const thresholdKeyDecoders: Readonly<Record<string, (value: Uint8Array) => unknown>> = {
  now: decodeSharing,
  before: decodeSharing,
  next: decodeSession,
  repair: decodeSession,
  signing: decodeSigning,
  checkpoint: decodeSignedCheckpoint,
  changed: readBigEndian,
};

const checkThresholdKey: ValueCheck = (value, key) => {
  const decode = thresholdKeyDecoders[key.split("/")[1] ?? ""];
  return decode === undefined ? notReplicated(value, key) : void decode(value);
};

/** A new key space needs a row here. */
const checks: Readonly<Record<keyof typeof keySpaces, ValueCheck>> = {
  node: decodedBy(readNode),
  height: decodedBy(decodeHeightRecord),
  update: decodedBy(decodeOutcome),
  leaf: decodedBy(decodeLeaf),
  hash: ofLength(32),
  history: (value, key) => ofLength(value.length === 7 ? 7 : 6)(value, key),
  lastChange: ofLength(6),
  due: decodedBy(decodeDue),
  checkpoint: notReplicated,
  evidence: opaque,
  offence: ofLength(0),
  conviction: decodedBy(decodeConviction),
  readerProof: decodedBy(decodeReaderProof),
  appender: (value) =>
    decodeClientNumbers(value) === undefined ? "it is not a client record" : undefined,
  appenderSlot: ofLength(32),
  appended: opaque,
  messages: ofLength(6),
  hop: notReplicated,
  snapshot: decodedBy(decodeSnapshotRecord),
  file: notReplicated,
  seal: (value, key) =>
    key.startsWith(stateKeys.lastEmbargo("")) ? ofLength(6)(value, key) : void decodeSeal(value),
  thresholdKey: checkThresholdKey,
  skip: decodedBy(decodeLeaf),
  timeReset: ofLength(12),
};

/** Bound: a constant. */
const checksByLetter: ReadonlyMap<string, ValueCheck> = new Map(
  Object.entries(keySpaces).map(([name, letter]) => [letter, checks[name as keyof typeof checks]]),
);
const policyPrefix = stateKeys.latestPolicy(0).replace(/0+$/, "");

/** Returns why an entry that execution wrote could not be read from the store or a snapshot. May also throw. */
export function storedValueFault(key: string, value: Uint8Array): string | undefined {
  if (key.length > keyLengthMax || value.length > valueBytesMax)
    return "it is too long for a snapshot";
  if (key.charAt(1) === "/")
    return (checksByLetter.get(key.charAt(0)) ?? notReplicated)(value, key);
  return (key.startsWith(policyPrefix) ? ofLength(32) : notReplicated)(value, key);
}
