import { assert, type Digest, fromHex, limits, ok, type Result } from "../base/index.ts";
import {
  bytes,
  decode,
  digest,
  encode,
  fields,
  list,
  natural,
  optional,
  read,
  require,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import { signatureBytesMax } from "./batch-signature.ts";
import {
  type Proposal,
  proposalShape,
  proposalValue,
  type Timestamp,
  timestampShape,
} from "./proposal.ts";
import { type RegisterRecord, recordShape, recordValue } from "./record.ts";

assert(
  2 * limits.registerPageBytes <= limits.registerResponseBytesMax,
  "a response fits a full page and the item that filled it",
);

interface RequestHeader {
  /** The epoch that the client believes to be current. */
  readonly epoch: number;
  /** Random. Binds the response to this request, so that it cannot be replayed. */
  readonly nonce: Digest;
}

/** A request to a register server. */
export type RegisterRequest = RequestHeader &
  (
    | { readonly kind: "read"; readonly name: string }
    | {
        readonly kind: "prepare";
        readonly proposal: Proposal;
        /** The client did not read the register first. The server then consents only if all its records are older. */
        readonly isGuess: boolean;
        /** The latest record that the client knows, for servers that missed it. */
        readonly base: RegisterRecord | undefined;
        /** Two values that this client signed for one timestamp. One is open on this server and cannot get a quorum. */
        readonly rivals: readonly Proposal[];
      }
    | { readonly kind: "write"; readonly record: RegisterRecord }
    /** Lists registers whose names begin with `prefix`, from the first name after `after`. */
    | { readonly kind: "browse"; readonly prefix: string; readonly after: string }
    | { readonly kind: "past"; readonly name: string }
    /** Lists what a writer of `sourceEpoch` stores, from the first key after `after`. New writers send this. */
    | { readonly kind: "inventory"; readonly sourceEpoch: number; readonly after: string }
    | { readonly kind: "fetch"; readonly sourceEpoch: number; readonly keys: readonly string[] }
  );

const kinds = ["read", "prepare", "write", "browse", "past", "inventory", "fetch"] as const;

function contentValue(request: RegisterRequest): Value {
  switch (request.kind) {
    case "read":
    case "past":
      return [request.name];
    case "prepare": {
      const { proposal, isGuess, base, rivals } = request;
      const baseValue = base === undefined ? null : recordValue(base);
      return [proposalValue(proposal), isGuess, baseValue, rivals.map(proposalValue)];
    }
    case "write":
      return [recordValue(request.record)];
    case "browse":
      return [request.prefix, request.after];
    case "inventory":
      return [request.sourceEpoch, request.after];
    case "fetch":
      return [request.sourceEpoch, request.keys];
  }
}

/** Encodes a request for the wire. */
export function encodeRequest(request: RegisterRequest): Uint8Array {
  const { kind, epoch, nonce } = request;
  assert(
    request.kind !== "fetch" || request.keys.length <= limits.registersFetchedMax,
    "servers accept a fetch of this many keys",
  );
  return encode([kinds.indexOf(kind), epoch, fromHex(nonce), contentValue(request)]);
}

const nameShape = text(limits.registerNameBytesMax);
/** A store key: a register's name and little more. Every store and language sorts plain ASCII alike. */
const keyShape: Shape<string> = (value, what) => {
  const key = text(2 * limits.registerNameBytesMax)(value, what);
  require(/^[!-~]*$/.test(key), `${what} is a key of a register`);
  return key;
};

type ContentShapes = {
  readonly [K in (typeof kinds)[number]]: Shape<
    Omit<Extract<RegisterRequest, { kind: K }>, "kind" | keyof RequestHeader>
  >;
};

const contentShapes: ContentShapes = {
  read: (content, what) => ({ name: nameShape(fields(1)(content, what)[0], what) }),
  past: (content, what) => ({ name: nameShape(fields(1)(content, what)[0], what) }),
  prepare: (content, what) => {
    const [proposal, isGuess, base, rivals] = fields(4)(content, what);
    return {
      proposal: proposalShape(proposal, what),
      isGuess: isGuess === true,
      base: optional(recordShape)(base, `${what}.base`) ?? undefined,
      rivals: list(proposalShape, 2)(rivals, `${what}.rivals`),
    };
  },
  write: (content, what) => ({ record: recordShape(fields(1)(content, what)[0], what) }),
  browse: (content, what) => {
    const [prefix, after] = fields(2)(content, what);
    return { prefix: nameShape(prefix, what), after: nameShape(after, what) };
  },
  inventory: (content, what) => {
    const [sourceEpoch, after] = fields(2)(content, what);
    return {
      sourceEpoch: natural(limits.epochsMax)(sourceEpoch, `${what}.sourceEpoch`),
      after: keyShape(after, what),
    };
  },
  fetch: (content, what) => {
    const [sourceEpoch, keys] = fields(2)(content, what);
    return {
      sourceEpoch: natural(limits.epochsMax)(sourceEpoch, `${what}.sourceEpoch`),
      keys: list(keyShape, limits.registersFetchedMax)(keys, what),
    };
  },
};

/** Ample for a full list of keys, and for a record that the largest committee has certified. */
const requestItemsMax = 4 * limits.registersFetchedMax;

/** Decodes a request; verifies nothing in it. Error codes: MALFORMED_*. */
export function decodeRequest(wire: Uint8Array): Result<RegisterRequest> {
  return read(
    wire,
    (value, what) => {
      const [kindIndex, epoch, nonce, content] = fields(4)(value, what);
      const kind = kinds[natural(kinds.length - 1)(kindIndex, `${what}.kind`)] ?? "read";
      return {
        kind,
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        nonce: digest(nonce, `${what}.nonce`),
        ...contentShapes[kind](content, what),
      } as RegisterRequest;
    },
    "request",
    requestItemsMax,
  );
}

/** A server's reply: a statement about a proposal, which is only a signature, or a response to one request. */
export interface RegisterReply {
  readonly author: number;
  readonly signature: Uint8Array;
  /** `undefined` for a statement. */
  readonly body: Uint8Array | undefined;
}

export function encodeReply({ author, signature, body }: RegisterReply): Uint8Array {
  assert(signature.length <= signatureBytesMax, "clients accept a signature of this length");
  assert(author < limits.committeeWritersMax, "a server replies as a writer of its committee");
  return encode([author, signature, body ?? null]);
}

const replyShape: Shape<RegisterReply> = (value, what) => {
  const [author, signature, body] = fields(3)(value, what);
  return {
    author: natural(limits.committeeWritersMax)(author, `${what}.author`),
    signature: bytes(signatureBytesMax)(signature, `${what}.signature`),
    body: optional(bytes(limits.registerResponseBytesMax))(body, `${what}.body`) ?? undefined,
  };
};

/** What a server holds of one register. In the response to a refused proposal, it shows what blocks the proposal. */
export interface RegisterState {
  readonly record: RegisterRecord | undefined;
  /** The same client's earlier proposal, not yet written. */
  readonly open: Proposal | undefined;
}

/** Encodes {@link RegisterState}, with record and proposal as they are stored. */
export function encodeRegisterState(
  record: Uint8Array | undefined,
  open: Uint8Array | undefined,
): Uint8Array {
  return encode([record ?? null, open ?? null]);
}

/** Reads a value that a message embeds as canonical bytes. */
function embedded<T>(shape: Shape<T>): Shape<T> {
  return (value, what) => {
    const decoded = decode(bytes(limits.registerResponseBytesMax)(value, what));
    require(decoded.ok, `${what} is canonical`);
    return shape(decoded.value, what);
  };
}

/** Reads a record in its stored form. */
export const storedRecordShape: Shape<RegisterRecord> = embedded(recordShape);

/** Reads {@link RegisterState}; verifies nothing. */
export const registerStateShape: Shape<RegisterState> = (value, what) => {
  const [record, open] = fields(2)(value, what);
  return {
    record: optional(storedRecordShape)(record, `${what}.record`) ?? undefined,
    open: optional(embedded(proposalShape))(open, `${what}.open`) ?? undefined,
  };
};

/** Part of what a server holds, sorted by name or key. */
export interface Page<T> {
  readonly items: readonly T[];
  /** The last name or key that the page covers; `undefined` if it reaches the end. */
  readonly until: string | undefined;
}

/** Encodes a page. */
export function encodePage<T>({ items, until }: Page<T>, write: (item: T) => Value): Uint8Array {
  assert(items.length <= limits.registersListedMax, "clients accept a page of this many items");
  return encode([items.map(write), until ?? null]);
}

/** Reads a page whose items have the given shape. */
export function pageShape<T>(item: Shape<T>): Shape<Page<T>> {
  return (value, what) => {
    const [items, until] = fields(2)(value, what);
    const decoded = list(item, limits.registersListedMax)(items, `${what}.items`);
    return { items: decoded, until: optional(keyShape)(until, `${what}.until`) ?? undefined };
  };
}

/** Entry of an inventory: a store key, the timestamp of its value, and the digest of its bytes. */
export interface InventoryEntry {
  readonly key: string;
  readonly at: Timestamp;
  readonly checksum: Digest;
}

/** The form in which an inventory entry is sent. */
export function inventoryEntryValue({ key, at, checksum }: InventoryEntry): Value {
  return [key, at.n, fromHex(at.client), fromHex(checksum)];
}

/** Reads {@link inventoryEntryValue}. */
export const inventoryEntryShape: Shape<InventoryEntry> = (value, what) => {
  const [key, n, client, sum] = fields(4)(value, what);
  return {
    key: keyShape(key, `${what}.key`),
    at: timestampShape([n ?? null, client ?? null], `${what}.at`),
    checksum: digest(sum, `${what}.checksum`),
  };
};

/** Decodes a reply of any origin. Error codes: MALFORMED_*. */
export function decodeReply(wire: Uint8Array): Result<RegisterReply> {
  const reply = read(wire, replyShape, "reply");
  return reply.ok ? ok(reply.value) : reply;
}
