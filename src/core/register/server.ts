import {
  assert,
  type Digest,
  equalBytes,
  fail,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../base/index.ts";
import { encode } from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { isCertified, type RegisterStatement, statementBytes } from "./certificate.ts";
import { encodePage, encodeRegisterState, type Page, type RegisterRequest } from "./messages.ts";
import {
  isLater,
  isSignedFor,
  type Proposal,
  proposalValue,
  type Timestamp,
  zeroTimestamp,
} from "./proposal.ts";
import { isValidRecord, type RegisterRecord, timestampFloor } from "./record.ts";
import {
  nameFromKey,
  RegisterStore,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  type StoredHeader,
} from "./register-store.ts";
import { responseTo, signReplies, type UnsignedReply } from "./response.ts";

/** Outcome of a request. */
export interface HandledRequest {
  /** Must be durable before `reply` is signed. */
  readonly writes: RegisterWrites;
  readonly reply: UnsignedReply;
}

/** Bound: always empty. */
const noWrites: RegisterWrites = new Map();
/**
 * Consecutive timestamps that a client may skip because it signed two values for each. If several processes share one
 * key, one timestamp after another can get stuck.
 */
const skippedMax = 8;
type RequestOfKind<K extends RegisterRequest["kind"]> = Extract<RegisterRequest, { kind: K }>;

/**
 * Serves registers in one epoch (`docs/spec/registers.md`). It runs no consensus, and responds to every request
 * from its own store. It keeps one open proposal per client and name, and never consents to two values for one
 * timestamp.
 */
export class RegisterServer {
  readonly #network: Network;
  readonly #author: number;
  readonly #signer: Signer;
  readonly #verifier: Verifier;
  readonly #view: RegisterView;
  readonly #mayWrite: (client: PublicKey, name: string) => boolean;
  /** Later than every timestamp from before the last refounding. */
  readonly #floor: Timestamp;

  constructor(options: {
    readonly network: Network;
    readonly author: number;
    /** The server's key of this epoch. */
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly view: RegisterView;
    readonly mayWrite: (client: PublicKey, name: string) => boolean;
    /** Default: the newest version. */
    readonly rules?: Pick<RuleContext, "protocol"> | undefined;
  }) {
    const key = options.network.writers[options.author]?.cosignKey;
    assert(key === options.signer.publicKey, "a server signs with its key of this epoch");
    this.#network = options.network;
    this.#author = options.author;
    this.#signer = options.signer;
    this.#verifier = options.verifier;
    this.#view = options.view;
    this.#mayWrite = options.mayWrite;
    const hasFloor = options.rules === undefined || hasRule("registerFloor", options.rules);
    const n = hasFloor ? timestampFloor(options.network) : 0;
    this.#floor = n === 0 ? zeroTimestamp : { n, client: "f".repeat(64) as PublicKey };
  }

  get #trust(): Parameters<typeof isCertified>[1] {
    const own = { author: this.#author, signer: this.#signer };
    return { network: this.#network, verifier: this.#verifier, own };
  }

  /**
   * Handles one request. Error codes: OTHER_EPOCH if the client's epoch is over, BEHIND if this server has not reached it,
   * NOT_PERMITTED, BAD_SIGNATURE, TIMESTAMP_TOO_LOW, OVER_QUOTA, NOT_CERTIFIED, NOT_FOUND for requests of a state transfer.
   */
  handle(request: RegisterRequest): Result<HandledRequest> {
    const { epoch } = this.#network;
    if (request.epoch < epoch) return fail("OTHER_EPOCH", `the network is in epoch ${epoch}`);
    if (request.epoch > epoch) return fail("BEHIND", `this writer is still in epoch ${epoch}`);
    switch (request.kind) {
      case "read":
        return ok(this.#respond(request, this.#encodeState(request.name)));
      case "prepare":
        return this.#prepare(request);
      case "write":
        return this.#write(request);
      case "browse":
        return ok(this.#respond(request, this.#browse(request)));
      case "past":
        return ok(this.#respond(request, this.#past(request.name)));
      default:
        return fail("NOT_FOUND", "only writers of an earlier epoch answer this request");
    }
  }

  /** Signs replies. Everything that they state must be durable by now. */
  sign(replies: readonly UnsignedReply[]): Uint8Array[] {
    return signReplies(replies, { author: this.#author, signer: this.#signer });
  }

  #respond({ epoch, nonce }: RegisterRequest, body: Uint8Array, writes = noWrites): HandledRequest {
    const { group } = this.#network;
    assert(epoch === this.#network.epoch, "a server responds in its own epoch");
    return { writes, reply: responseTo({ group, epoch, nonce }, body) };
  }

  #declare(statement: RegisterStatement, id: Digest, writes: RegisterWrites): HandledRequest {
    const { epoch } = this.#network;
    return {
      writes,
      reply: { message: statementBytes(statement, { epoch, id }), body: undefined },
    };
  }

  #encodeState(name: string): Uint8Array {
    return encodeRegisterState(new RegisterStore(this.#view).newest(name), undefined);
  }

  // ── writing ──

  #prepare(request: RequestOfKind<"prepare">): Result<HandledRequest> {
    const { proposal, base } = request;
    const { name, at } = proposal;
    if (!this.#mayWrite(at.client, name))
      return fail(
        "NOT_PERMITTED",
        `this key may not write ${name}; see: smalti publisher grant --help`,
      );
    if (!isSignedFor(this.#network.group, proposal, this.#verifier))
      return fail("BAD_SIGNATURE", "the proposal is not signed by its client");
    if (!isLater(at, this.#floor))
      return fail(
        "TIMESTAMP_TOO_LOW",
        "this network was refounded, and needs a newer client to write this name",
      );
    const store = new RegisterStore(this.#view);
    const isRemoval = proposal.value === undefined && store.currentHeader(name) !== undefined;
    if (store.bytesOf(at.client) > limits.registerBytesPerClientMax && !isRemoval)
      return fail("OVER_QUOTA", "this key has used up its quota");
    this.#storeIfNewer(store, name, base);
    const current = this.#currentTime(store, name);
    const open = store.proposalHeader(name, at.client);
    if (!this.#mayConsentTo(request, { now: current, open })) {
      const isOpen = open !== undefined && (isLater(open.at, current) || !isLater(at, open.at));
      const blocking = isOpen ? store.proposalOf(name, at.client) : undefined;
      const state = encodeRegisterState(store.newest(name), blocking);
      return ok(this.#respond(request, state, store.writes));
    }
    const isKnown = open?.id === proposal.id;
    assert(at.n <= current.n + 1 + skippedMax, "no client moves the timestamp of a name far ahead");
    if (!isKnown) store.propose(proposal);
    assert(
      store.proposalHeader(name, at.client)?.id === proposal.id,
      "a server remembers its consent",
    );
    return ok(this.#declare("register-consent", proposal.id, store.writes));
  }

  #currentTime(store: RegisterStore, name: string): Timestamp {
    const stored = store.currentHeader(name)?.at ?? zeroTimestamp;
    return isLater(stored, this.#floor) ? stored : this.#floor;
  }

  /** Stores a newer record that the client delivers, if this server missed it. */
  #storeIfNewer(store: RegisterStore, name: string, base: RegisterRecord | undefined): void {
    if (base === undefined || base.name !== name) return;
    if (!isLater(base.at, store.currentHeader(name)?.at ?? zeroTimestamp)) return;
    if (isValidRecord(this.#trust, base)) store.putRecord(base);
  }

  /**
   * An open proposal blocks its client's next one until a record at least as late is written. A client whose grant is
   * revoked can therefore have prepared at most one write. A client that signed two values for one timestamp, from two
   * processes, may skip to the next timestamp by presenting both, up to {@link skippedMax} times.
   */
  #mayConsentTo(
    { proposal, isGuess, rivals }: RequestOfKind<"prepare">,
    { now: current, open }: { readonly now: Timestamp; readonly open: StoredHeader | undefined },
  ): boolean {
    const { at } = proposal;
    if (isGuess && !isLater(at, current)) return false;
    // A Byzantine server of the previous epoch may have transferred a proposal that no honest server consented to.
    if (at.n > current.n + 1 + skippedMax) return false;
    if (open?.id === proposal.id) return true;
    if (open !== undefined && !isLater(at, open.at)) return false;
    const isFree = open === undefined || !isLater(open.at, current);
    if (isFree && at.n <= current.n + 1) return true;
    return this.#equivocatedAt(proposal, rivals) === at.n - 1;
  }

  /** The timestamp for which the client signed two values of this name, if the rival proposals prove that. */
  #equivocatedAt({ name, at }: Proposal, [a, b]: readonly Proposal[]): number | undefined {
    const isEquivocation = a !== undefined && b !== undefined && a.id !== b.id && a.at.n === b.at.n;
    const isOwn = (rival: Proposal): boolean =>
      rival.name === name &&
      rival.at.client === at.client &&
      isSignedFor(this.#network.group, rival, this.#verifier);
    return isEquivocation && isOwn(a) && isOwn(b) ? a.at.n : undefined;
  }

  /** Stores any valid record, from any sender: a reading client completes a write that another client began. */
  #write({ record }: RequestOfKind<"write">): Result<HandledRequest> {
    const { name, at, id } = record;
    const store = new RegisterStore(this.#view);
    if (store.currentHeader(name)?.id === id)
      return ok(this.#declare("register-stored", id, noWrites));
    // The server verified this proposal before its consent. The id does not cover the signature, so compare all bytes.
    const open = store.proposalOf(name, at.client);
    const isKnown =
      open !== undefined &&
      record.consents.epoch === this.#network.epoch &&
      equalBytes(open, encode(proposalValue(record)));
    const isValid = isKnown
      ? isCertified("register-consent", this.#trust, { id, certificate: record.consents })
      : isValidRecord(this.#trust, record);
    if (!isValid) return fail("NOT_CERTIFIED", "no quorum consented to this record");
    store.putRecord(record);
    const storedAt = store.currentHeader(name)?.at ?? zeroTimestamp;
    assert(
      !isLater(at, storedAt),
      "a server holds the record that it acknowledges, or a later one",
    );
    return ok(this.#declare("register-stored", id, store.writes));
  }

  // ── listing ──

  #browse({ prefix, after }: RequestOfKind<"browse">): Uint8Array {
    const start = after < prefix ? registerKeys.from(prefix) : registerKeys.after(after);
    const end = prefix === "" ? registerKeys.end : `${registerKeys.from(prefix)}~`;
    const page = listNames(this.#view.range({ start, end }));
    const store = new RegisterStore(this.#view);
    const records = page.items.flatMap((name) => store.newest(name) ?? []);
    return encodePage({ items: records, until: page.until }, (record) => record);
  }

  #past(name: string): Uint8Array {
    const store = new RegisterStore(this.#view);
    const newest = store.newest(name);
    const items = [...(newest === undefined ? [] : [newest]), ...store.past(name)];
    return encodePage({ items, until: undefined }, (record) => record);
  }
}

/**
 * The names among store entries, up to the size of one response. The scan stays short: a name has few older records.
 */
function listNames(entries: Iterable<readonly [string, Uint8Array]>): Page<string> {
  const items: string[] = [];
  let bytes = 0;
  for (const [key, value] of entries) {
    const name = nameFromKey(key);
    if (name === undefined) continue;
    assert(name > (items.at(-1) ?? ""), "a page lists names in order");
    items.push(name);
    bytes += value.length;
    if (items.length >= limits.registersListedMax || bytes >= limits.registerPageBytes)
      return { items, until: name };
  }
  return { items, until: undefined };
}
