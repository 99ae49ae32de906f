import {
  assert,
  type Digest,
  equalBytes,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import { encode } from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { answerTo, signReplies, type Unsigned } from "./answer.ts";
import { isCertified, type Statement, statementBytes } from "./certificate.ts";
import { encodeHeldRegister, encodePage, type Page, type RegisterRequest } from "./messages.ts";
import {
  beginning,
  isLater,
  isSignedFor,
  type Proposal,
  proposalValue,
  type Timestamp,
} from "./proposal.ts";
import { isValidRecord, type RegisterRecord } from "./record.ts";
import {
  type Head,
  nameIn,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  Shelf,
} from "./shelf.ts";

/** Outcome of a request. */
export interface Handled {
  /** Must be durable before `said` is signed. */
  readonly writes: RegisterWrites;
  readonly said: Unsigned;
}

/** Bound: constant: empty. */
const nothing: RegisterWrites = new Map();
/**
 * Times in a row that a client may pass over, because it signed two values for each. One place after another can get
 * stuck if several use one key.
 */
const passedMax = 8;
type Of<K extends RegisterRequest["kind"]> = Extract<RegisterRequest, { kind: K }>;

/**
 * Serves registers in one epoch (`docs/protocol/registers.md`). It runs no agreement but answers every request from its
 * own store. It keeps one open proposal per client and name, and never consents to two values for one time.
 */
export class RegisterServer {
  readonly #network: Network;
  readonly #author: number;
  readonly #signer: Signer;
  readonly #verifier: Verifier;
  readonly #view: RegisterView;
  readonly #mayWrite: (client: PublicKey, name: string) => boolean;

  constructor(options: {
    readonly network: Network;
    readonly author: number;
    /** The server's key of this epoch. */
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly view: RegisterView;
    readonly mayWrite: (client: PublicKey, name: string) => boolean;
  }) {
    const key = options.network.writers[options.author]?.cosignKey;
    assert(key === options.signer.publicKey, "a server signs with its key of this epoch");
    this.#network = options.network;
    this.#author = options.author;
    this.#signer = options.signer;
    this.#verifier = options.verifier;
    this.#view = options.view;
    this.#mayWrite = options.mayWrite;
  }

  get #trust(): Parameters<typeof isCertified>[1] {
    const own = { author: this.#author, signer: this.#signer };
    return { network: this.#network, verifier: this.#verifier, own };
  }

  /**
   * Answers one request. Faults: OTHER_EPOCH if the client's epoch is over, BEHIND if this server has not reached it,
   * NOT_PERMITTED, BAD_SIGNATURE, OVER_QUOTA, NOT_CERTIFIED, NOT_FOUND for requests of a state transfer.
   */
  handle(request: RegisterRequest): Result<Handled> {
    const { epoch } = this.#network;
    if (request.epoch < epoch) return fail("OTHER_EPOCH", `the network is in epoch ${epoch}`);
    if (request.epoch > epoch) return fail("BEHIND", `this writer is still in epoch ${epoch}`);
    switch (request.kind) {
      case "read":
        return ok(this.#answer(request, this.#held(request.name)));
      case "prepare":
        return this.#prepare(request);
      case "write":
        return this.#write(request);
      case "browse":
        return ok(this.#answer(request, this.#browse(request)));
      case "past":
        return ok(this.#answer(request, this.#past(request.name)));
      default:
        return fail("NOT_FOUND", "only writers of an earlier epoch answer this request");
    }
  }

  /** Signs replies. Everything that they state must be durable by now. */
  sign(said: readonly Unsigned[]): Uint8Array[] {
    return signReplies(said, { author: this.#author, signer: this.#signer });
  }

  #answer({ epoch, nonce }: RegisterRequest, body: Uint8Array, writes = nothing): Handled {
    const { group } = this.#network;
    assert(epoch === this.#network.epoch, "a server answers in its own epoch");
    return { writes, said: answerTo({ group, epoch, nonce }, body) };
  }

  #declare(statement: Statement, id: Digest, writes: RegisterWrites): Handled {
    const { epoch } = this.#network;
    return { writes, said: { message: statementBytes(statement, { epoch, id }), body: undefined } };
  }

  #held(name: string): Uint8Array {
    return encodeHeldRegister(new Shelf(this.#view).newest(name), undefined);
  }

  // ── writing ──

  #prepare(request: Of<"prepare">): Result<Handled> {
    const { proposal, base } = request;
    const { name, at } = proposal;
    if (!this.#mayWrite(at.client, name))
      return fail("NOT_PERMITTED", `this key may not write ${name}; see: smalti publisher grant`);
    if (!isSignedFor(this.#network.group, proposal, this.#verifier))
      return fail("BAD_SIGNATURE", "the proposal is not signed by its client");
    const shelf = new Shelf(this.#view);
    const isRemoval = proposal.value === undefined && shelf.headOf(name) !== undefined;
    if (shelf.bytesOf(at.client) > limits.registerBytesPerClientMax && !isRemoval)
      return fail("OVER_QUOTA", "this key has used up its quota");
    this.#learn(shelf, name, base);
    const now = shelf.headOf(name)?.at ?? beginning;
    const open = shelf.openOf(name, at.client);
    if (!this.#mayConsentTo(request, { now, open })) {
      const isOpen = open !== undefined && isLater(open.at, now);
      const inTheWay = isOpen ? shelf.proposalOf(name, at.client) : undefined;
      const held = encodeHeldRegister(shelf.newest(name), inTheWay);
      return ok(this.#answer(request, held, shelf.writes));
    }
    const isKnown = open?.id === proposal.id;
    assert(at.n <= now.n + 1 + passedMax, "no client moves the time of a name far ahead");
    if (!isKnown) shelf.propose(proposal);
    assert(shelf.openOf(name, at.client)?.id === proposal.id, "a server remembers its consent");
    return ok(this.#declare("register-consent", proposal.id, shelf.writes));
  }

  /** Stores a newer record that the client delivers, if this server missed it. */
  #learn(shelf: Shelf, name: string, base: RegisterRecord | undefined): void {
    if (base === undefined || base.name !== name) return;
    if (!isLater(base.at, shelf.headOf(name)?.at ?? beginning)) return;
    if (isValidRecord(this.#trust, base)) shelf.keep(base);
  }

  /**
   * An open proposal blocks its client's next one until something as late is written. A client that loses its right can
   * therefore have prepared one write, and no more. A client that signed two values for one time, from two places, may
   * continue at the next time by showing both, up to {@link passedMax} times.
   */
  #mayConsentTo(
    { proposal, isGuess, rivals }: Of<"prepare">,
    { now, open }: { readonly now: Timestamp; readonly open: Head | undefined },
  ): boolean {
    const { at } = proposal;
    if (isGuess && !isLater(at, now)) return false;
    // A lying server of the epoch before may have handed over a proposal to which nobody can have consented.
    if (at.n > now.n + 1 + passedMax) return false;
    if (open?.id === proposal.id) return true;
    if (open !== undefined && !isLater(at, open.at)) return false;
    const isFree = open === undefined || !isLater(open.at, now);
    if (isFree && at.n <= now.n + 1) return true;
    return this.#stuckAt(proposal, rivals) === at.n - 1;
  }

  /** The time for which the client signed two values of this name, if the rivals prove it. */
  #stuckAt({ name, at }: Proposal, [a, b]: readonly Proposal[]): number | undefined {
    const isTwice = a !== undefined && b !== undefined && a.id !== b.id && a.at.n === b.at.n;
    const isOwn = (one: Proposal): boolean =>
      one.name === name &&
      one.at.client === at.client &&
      isSignedFor(this.#network.group, one, this.#verifier);
    return isTwice && isOwn(a) && isOwn(b) ? a.at.n : undefined;
  }

  /** Stores any valid record, whoever delivers it: readers finish what a writer began. */
  #write({ record }: Of<"write">): Result<Handled> {
    const { name, at, id } = record;
    const shelf = new Shelf(this.#view);
    if (shelf.headOf(name)?.id === id) return ok(this.#declare("register-stored", id, nothing));
    // The server verified this proposal before its consent. The id does not cover the signature, so compare all bytes.
    const open = shelf.proposalOf(name, at.client);
    const isKnown = open !== undefined && equalBytes(open, encode(proposalValue(record)));
    const isTrue = isKnown
      ? isCertified("register-consent", this.#trust, { id, certificate: record.consents })
      : isValidRecord(this.#trust, record);
    if (!isTrue) return fail("NOT_CERTIFIED", "no quorum consented to this record");
    shelf.keep(record);
    const held = shelf.headOf(name)?.at ?? beginning;
    assert(!isLater(at, held), "a server holds what it states to store, or something later");
    return ok(this.#declare("register-stored", id, shelf.writes));
  }

  // ── listing ──

  #browse({ prefix, after }: Of<"browse">): Uint8Array {
    const start = after < prefix ? registerKeys.from(prefix) : registerKeys.after(after);
    const end = prefix === "" ? registerKeys.end : `${registerKeys.from(prefix)}~`;
    const page = namesOf(this.#view.range({ start, end }));
    const shelf = new Shelf(this.#view);
    const records = page.items.flatMap((name) => shelf.newest(name) ?? []);
    return encodePage({ items: records, until: page.until }, (record) => record);
  }

  #past(name: string): Uint8Array {
    const shelf = new Shelf(this.#view);
    const newest = shelf.newest(name);
    const items = [...(newest === undefined ? [] : [newest]), ...shelf.past(name)];
    return encodePage({ items, until: undefined }, (record) => record);
  }
}

/** The names among store entries, up to the size of one answer. The scan stays short: a name has few older records. */
function namesOf(entries: Iterable<readonly [string, Uint8Array]>): Page<string> {
  const items: string[] = [];
  let bytes = 0;
  for (const [key, value] of entries) {
    const name = nameIn(key);
    if (name === undefined) continue;
    assert(name > (items.at(-1) ?? ""), "a page lists names in order");
    items.push(name);
    bytes += value.length;
    if (items.length >= limits.registersListedMax || bytes >= limits.registerPageBytes)
      return { items, until: name };
  }
  return { items, until: undefined };
}
