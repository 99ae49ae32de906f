import {
  assert,
  compareText,
  type Digest,
  defined,
  limits,
  type PublicKey,
} from "../base/index.ts";
import { bytes as bytesShape, encode, fields, list, read, type Shape } from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import { type Signer, sha256, type Verifier } from "../crypto/index.ts";
import {
  encodePage,
  type InventoryEntry,
  inventoryEntryValue,
  type Page,
  type RegisterRequest,
} from "./messages.ts";
import { isLater, isSignedFor, proposalShape, type Timestamp, zeroTimestamp } from "./proposal.ts";
import { decodeRecord, isValidRecord } from "./record.ts";
import {
  nameFromKey,
  RegisterStore,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  storedHeader,
  storedWire,
} from "./register-store.ts";
import { responseTo, signReplies } from "./response.ts";

/**
 * State transfer of registers to the next committee. A new writer fetches from a quorum of the old committee, once
 * these members acknowledge nothing more in their epoch. Every acknowledged write is known to an honest one among them
 * (`docs/spec/registers.md`).
 */

/**
 * Responds to a writer of a later epoch with an inventory of the stored keys, or with the values under some of them.
 */
export function respondToTransfer(
  view: RegisterView,
  request: Extract<RegisterRequest, { kind: "inventory" | "fetch" }>,
  server: { readonly group: Digest; readonly author: number; readonly signer: Signer },
): Uint8Array {
  const { epoch, nonce } = request;
  assert(request.sourceEpoch <= epoch, "registers move to later epochs");
  const body =
    request.kind === "inventory"
      ? encodeInventory(view, request.after)
      : encodeValues(view, request.keys);
  const [reply] = signReplies([responseTo({ group: server.group, epoch, nonce }, body)], server);
  return defined(reply, "one reply");
}

function encodeInventory(view: RegisterView, after: string): Uint8Array {
  const items: InventoryEntry[] = [];
  let until: string | undefined;
  // Accounts and other entries come before the registers, and clients choose `after`.
  const start = after < registerKeys.start ? registerKeys.start : after;
  for (const [key, stored] of view.range({ start, end: registerKeys.end })) {
    if (key === after) continue;
    assert(key > (items.at(-1)?.key ?? after), "an inventory lists keys in order");
    items.push({ key, at: storedHeader(stored).at, checksum: storedChecksum(stored) });
    if (items.length < limits.registersListedMax) continue;
    until = key;
    break;
  }
  return encodePage({ items, until }, inventoryEntryValue);
}

/** Digest of a stored value, certificates included, by which hosts compare copies. */
export function storedChecksum(stored: Uint8Array): Digest {
  return sha256(stored);
}

/** The values under some keys, up to the size of one response. The client requests the others again. */
function encodeValues(view: RegisterView, keys: readonly string[]): Uint8Array {
  assert(keys.length <= limits.registersFetchedMax, "a decoded request names few enough keys");
  const entries: (readonly [string, Uint8Array])[] = [];
  let bytes = 0;
  for (const key of keys) {
    const stored = view.get(key);
    if (stored === undefined) continue;
    entries.push([key, stored]);
    bytes += stored.length;
    if (bytes >= limits.registerPageBytes) break;
  }
  return encode(entries.map((entry) => [...entry]));
}

const storedShape: Shape<readonly [string, Uint8Array]> = (value, what) => {
  const [key, stored] = fields(2)(value, what);
  if (typeof key !== "string") return ["", new Uint8Array(0)];
  return [key, bytesShape(limits.registerResponseBytesMax)(stored, what)];
};

/** Reads the values under some keys. */
export const fetchedShape: Shape<readonly (readonly [string, Uint8Array])[]> = list(
  storedShape,
  limits.registersFetchedMax,
);

/** The last key that every page covers; `undefined` if all of them reach the end. */
export function commonEnd(pages: Iterable<Page<unknown>>): string | undefined {
  const [lowest] = [...pages].flatMap(({ until }) => until ?? []).sort(compareText);
  return lowest;
}

/** Whether a value with the timestamp `at` is as new as a listed one. Current records with one timestamp may differ. */
export function coversEntry(entry: InventoryEntry, stored: Uint8Array, at: Timestamp): boolean {
  if (isLater(entry.at, at)) return false;
  const mayBeRival = !isLater(at, entry.at) && nameFromKey(entry.key) !== undefined;
  return !mayBeRival || storedChecksum(stored) === entry.checksum;
}

/** Whether the store holds a listed value, or a later one, under its key. */
export function hasSameOrLater(view: RegisterView, entry: InventoryEntry): boolean {
  const { key } = entry;
  // Members may name any key, including that of an account, which has no timestamp.
  const isRegister = key >= registerKeys.start && key < registerKeys.end;
  const stored = isRegister ? view.get(key) : undefined;
  return stored !== undefined && coversEntry(entry, stored, storedHeader(stored).at);
}

/** A value that a member of the old committee delivered. */
export interface TransferredValue {
  readonly key: string;
  readonly stored: Uint8Array;
  /** More than f members have exactly these bytes, so an honest one has consented to a proposal. */
  readonly isVouched: boolean;
}

/** What a new writer needs to verify delivered values. */
export interface TransferTrust {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly mayWrite: (client: PublicKey, name: string) => boolean;
}

/**
 * Verifies a delivered value. Returns its timestamp, whether it is its register's latest record, and the writes
 * that store it; `undefined` if it is not valid under its key.
 */
export function admitTransferred(
  view: RegisterView,
  value: TransferredValue,
  trust: TransferTrust,
):
  | { readonly at: Timestamp; readonly isNew: boolean; readonly writes: RegisterWrites }
  | undefined {
  if (value.key.startsWith(registerKeys.from(""))) return admitRecord(view, value, trust);
  return admitProposal(view, value, trust);
}

function admitRecord(
  view: RegisterView,
  { key, stored }: TransferredValue,
  { network, verifier }: TransferTrust,
): ReturnType<typeof admitTransferred> {
  const decoded = decodeRecord(storedWire(stored));
  if (!decoded.ok || decoded.value.group !== network.group) return undefined;
  const record = decoded.value;
  const { name, at } = record;
  const isUnderOwnKey = key === registerKeys.newest(name) || key === registerKeys.old(name, at);
  if (!isUnderOwnKey || !isValidRecord({ network, verifier }, record)) return undefined;
  const store = new RegisterStore(view);
  const isNew = isLater(at, store.currentHeader(name)?.at ?? zeroTimestamp);
  store.putRecord(record);
  const storedAt = store.currentHeader(name)?.at ?? zeroTimestamp;
  assert(!isLater(at, storedAt), "the register holds the admitted record or a later one");
  return { at, isNew, writes: store.writes };
}

/**
 * Unless f+1 members vouch for it, a proposal is dropped if its client may no longer write the name or is over its
 * quota.
 */
function admitProposal(
  view: RegisterView,
  { key, stored, isVouched }: TransferredValue,
  { network, verifier, mayWrite }: TransferTrust,
): ReturnType<typeof admitTransferred> {
  const decoded = read(storedWire(stored), proposalShape, "proposal");
  if (!decoded.ok || !isSignedFor(network.group, decoded.value, verifier)) return undefined;
  const proposal = decoded.value;
  const { name, at, id } = proposal;
  const { client } = at;
  if (key !== registerKeys.open(name, client)) return undefined;
  const store = new RegisterStore(view);
  const isPermitted =
    isVouched ||
    (mayWrite(client, name) && store.bytesOf(client) <= limits.registerBytesPerClientMax);
  const previous = store.proposalHeader(name, client);
  const isNewer =
    previous === undefined || isLater(at, previous.at) || (isVouched && previous.id === id);
  if (isPermitted && isNewer) {
    store.propose(proposal);
    assert(
      store.proposalHeader(name, client)?.id === id,
      "the admitted proposal is the client's last one",
    );
  }
  return { at, isNew: false, writes: store.writes };
}
