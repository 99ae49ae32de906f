import {
  CodedError,
  compareText,
  type Digest,
  isRegisterPrefix,
  limits,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import {
  beginning,
  type Certificate,
  certificateOf,
  commonEnd,
  type Held,
  heldIn,
  heldShape,
  isLater,
  isSameCopy,
  isSignedFor,
  isValidRecord,
  keptRecordShape,
  newestOf,
  type Page,
  type Proposal,
  pageShape,
  type Reading,
  type RegisterRecord,
  type RegisterReply,
  signProposal,
  type Timestamp,
} from "../../../core/register/index.ts";
import { type Answered, Asker, answerOf, statementOn } from "./asker.ts";
import { pause, type RegisterWay } from "./way.ts";

/** The record of a register, with the signed answers that prove it. */
export interface ReadRegister extends Reading {
  /** `undefined` if nothing was ever written. A record without a value says that the name was removed. */
  readonly record: RegisterRecord | undefined;
  readonly epoch: number;
}

/** A record that a quorum has on disk. */
export interface WrittenRegister {
  readonly record: RegisterRecord;
  readonly stored: Certificate;
}

/** What a client sends with a proposal. */
interface Putting {
  readonly isGuess: boolean;
  readonly base: RegisterRecord | undefined;
  readonly rivals: readonly Proposal[];
}

type Consented = { readonly consents: Certificate };
interface Refused {
  /** The latest record that a server showed. `undefined` if none is later than what was known here. */
  readonly record: RegisterRecord | undefined;
  /** Earlier proposals of this client that it did not finish. */
  readonly open: readonly Proposal[];
  /** Whether some servers consented nevertheless. */
  readonly isHeld: boolean;
}

/** Cached last records, by name. With one, the next write needs no question first. */
const rememberedMax = 4096;
/**
 * Shortest time that a client waits for another one that uses the same key, milliseconds. The longest is twice that.
 */
const waitForTwinMs = 1000;
/** Attempts of one write while others write the same name. */
const attemptsMax = 32;

/**
 * Reads and writes registers: small values by name, kept by quorums of the network's writers, of which f may lie.
 * Operations are atomic (linearizable) and need no total order. A write takes two round trips, a read one while nobody
 * writes (`docs/protocol/registers.md`).
 */
export class RegisterClient {
  readonly #asker: Asker;
  readonly #verifier: Verifier;
  /** Bound: `rememberedMax` (4096) names; the least recently used is dropped. */
  readonly #seen = new Map<string, RegisterRecord>();

  /**
   * `timeoutMs`: how long a quorum may take, ten seconds by default. `graceMs`: how long a record is still sent to the
   * other writers once a quorum has it. The default is two seconds. A process that is about to end uses less.
   */
  constructor(options: {
    readonly way: RegisterWay;
    readonly verifier: Verifier;
    readonly timeoutMs?: number;
    /** @deprecated Use `timeoutMs`. */
    readonly patienceMs?: number;
    readonly graceMs?: number;
    readonly nowMs?: () => number;
  }) {
    const timeoutMs = options.timeoutMs ?? options.patienceMs ?? 10_000;
    const { graceMs = 2000, nowMs = () => performance.now() } = options;
    const { way, verifier } = options;
    this.#asker = new Asker({ way, verifier, timeoutMs, graceMs, nowMs });
    this.#verifier = verifier;
  }

  /**
   * Reads a register. If the quorum disagrees, it first has the latest record stored by a quorum, so that no later read
   * returns an older one. With `waitMs`, waits that long for another record than `known`. Throws NO_QUORUM.
   */
  async read(
    name: string,
    how: { readonly known?: Digest; readonly waitMs?: number; readonly nonce?: Digest } = {},
  ): Promise<ReadRegister> {
    for (;;) {
      const { network, answers } = await this.#asker.ask({
        request: (tag) => ({ ...tag, kind: "read", name }),
        take: (_, { network: at, nonce }, wire) => {
          const said = heldIn({ network: at, verifier: this.#verifier }, { name, nonce }, wire);
          return said && { wire, record: said.record };
        },
        ...how,
      });
      const held = new Map([...answers].map(([member, { record }]) => [member, record]));
      const { record, holders } = newestOf(held, { network, verifier: this.#verifier });
      const { epoch, quorum } = network;
      const isSettled = record === undefined || holders.size >= quorum;
      const stored = isSettled ? { epoch, votes: [] } : await this.#store(record);
      // All parts of a reading must be from one epoch.
      if (stored.epoch !== epoch) continue;
      if (record !== undefined) this.#remember(record);
      return { record, epoch, stored, replies: [...answers.values()].map(({ wire }) => wire) };
    }
  }

  /**
   * Reads several registers as they were at one moment. It reads all of them until two rounds agree: a register never gets
   * an earlier value back, so none changed between the rounds. Throws NO_QUORUM, and REGISTER_CONTENDED if they keep
   * changing.
   */
  readTogether(names: readonly string[]): Promise<readonly ReadRegister[]> {
    return togetherBy((name) => this.read(name), names);
  }

  /**
   * Writes a value, or removes the name if it is `undefined`. The result proves to anybody that a quorum has the
   * record. Throws NO_QUORUM, NOT_PERMITTED, OVER_QUOTA, REGISTER_CONTENDED.
   */
  async write(
    name: string,
    value: Uint8Array | undefined,
    signer: Signer,
  ): Promise<WrittenRegister> {
    const { group } = this.#asker.way.network;
    const client = signer.publicKey;
    let putting: Putting = { isGuess: true, base: this.#seen.get(name), rivals: [] };
    const consents = new Consents();
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const { base, rivals } = putting;
      const n = (rivals[0]?.at.n ?? base?.at.n ?? 0) + 1;
      const proposal = signProposal({ group, name, at: { n, client }, value }, signer);
      const came = await this.#prepare(proposal, putting, consents);
      if ("consents" in came) return this.#finish({ ...proposal, ...came });
      putting = await this.#after(came, { before: putting, own: proposal, consents });
    }
    throw new CodedError("REGISTER_CONTENDED", `others keep writing ${name}; try again`);
  }

  async #finish(record: RegisterRecord): Promise<WrittenRegister> {
    const stored = await this.#store(record);
    this.#remember(record);
    return { record, stored };
  }

  async #store(record: RegisterRecord): Promise<Certificate> {
    const { network, answers } = await this.#asker.ask({
      request: (tag) => ({ ...tag, kind: "write", record }),
      take: statementOn("register-stored", record.id, this.#verifier),
      isForAll: true,
    });
    return certificateOf(network, answers);
  }

  /**
   * Asks a quorum to consent to a proposal. Returns the consents, or what is in the way. A refusal without a valid
   * reason does not count as an answer.
   */
  async #prepare(
    proposal: Proposal,
    putting: Putting,
    consents: Consents,
  ): Promise<Consented | Refused> {
    const consent = statementOn("register-consent", proposal.id, this.#verifier);
    const refusal = answerOf(heldShape, this.#verifier);
    const reasons = new Reasons(proposal, putting.base?.at ?? beginning);
    const { network, answers } = await this.#asker.ask({
      request: (tag) => ({ ...tag, kind: "prepare", proposal, ...putting }),
      take: (reply, question, wire): Uint8Array | "refused" | undefined => {
        if (reply.body === undefined) return consent(reply, question, wire);
        const held = refusal(reply, question, wire);
        const trust = { network: question.network, verifier: this.#verifier };
        return held !== undefined && reasons.isOne(held, trust) ? "refused" : undefined;
      },
    });
    const votes = consents.of(proposal, network);
    for (const [member, said] of answers) if (said !== "refused") votes.set(member, said);
    if (votes.size >= network.quorum) return { consents: certificateOf(network, votes) };
    return { record: reasons.record, open: reasons.open, isHeld: votes.size > 0 };
  }

  /**
   * Decides how to continue after a refusal. The next proposal is based on what the servers hold, and proposals that
   * this client left unfinished are finished first.
   */
  async #after(
    { record, open, isHeld }: Refused,
    {
      before,
      own,
      consents,
    }: { readonly before: Putting; readonly own: Proposal; readonly consents: Consents },
  ): Promise<Putting> {
    const base = record ?? before.base;
    const inTheWay = open
      .filter(({ at }) => isLater(at, base?.at ?? beginning))
      .sort((a, b) => b.at.n - a.at.n);
    const [first] = inTheWay;
    if (first === undefined) return { isGuess: false, base, rivals: [] };
    const came = await this.#prepare(first, { isGuess: false, base, rivals: [] }, consents);
    if ("consents" in came) {
      const { record: finished } = await this.#finish({ ...first, ...came });
      return { isGuess: false, base: finished, rivals: [] };
    }
    // Several clients use this key to write the name at once. One of them continues, and the others wait for it.
    const twins = [own, ...inTheWay, ...came.open].filter(({ at }) => at.n === first.at.n);
    const { way } = this.#asker;
    const isFirst = isHeld && twins.every(({ id }) => id >= own.id);
    if (!isFirst) await pause(way, waitForTwinMs + way.below(waitForTwinMs));
    const now = (await this.read(first.name)).record;
    if (now !== undefined && !isLater(first.at, now.at))
      return { isGuess: false, base: now, rivals: [] };
    const other = twins.find(({ id }) => id !== first.id);
    return { isGuess: false, base: now, rivals: other === undefined ? [] : [first, other] };
  }

  /**
   * Yields the registers whose names start with `prefix`, in the order of their names, without removed ones. Ends with
   * the page that reaches `namesMax` names, removed ones included.
   */
  async *list(
    prefix = "",
    { namesMax = Number.POSITIVE_INFINITY } = {},
  ): AsyncGenerator<RegisterRecord> {
    if (!isRegisterPrefix(prefix)) return;
    /** Servers that showed records which nobody wrote. Their answers no longer count: they could go on for ever. */
    const liars = new Set<number>();
    for (let after = "", seen = 0; seen < namesMax; ) {
      const { network, answers } = await this.#browse({ prefix, after }, liars);
      const { until, names } = merged(answers);
      for (const [, held] of names) {
        const { record } = newestOf(held, { network, verifier: this.#verifier });
        for (const member of inventorsOf(held, record)) liars.add(member);
        if (record?.value !== undefined) yield record;
      }
      if (until === undefined) return;
      after = until;
      seen += names.length;
    }
  }

  #browse(
    of: { readonly prefix: string; readonly after: string },
    liars: ReadonlySet<number>,
  ): Promise<Answered<Page<RegisterRecord>>> {
    const pageOf = answerOf(pageShape(keptRecordShape), this.#verifier);
    return this.#asker.ask({
      request: (tag) => ({ ...tag, kind: "browse", ...of }),
      take: (reply, question, wire) => {
        const page = liars.has(reply.author) ? undefined : pageOf(reply, question, wire);
        return page !== undefined && isNext(page, reply, of) ? page : undefined;
      },
    });
  }

  /** Returns the past records of a register, latest first, as far as its servers have kept them. */
  async past(name: string): Promise<readonly RegisterRecord[]> {
    const { network, answers } = await this.#asker.ask({
      request: (tag) => ({ ...tag, kind: "past", name }),
      take: answerOf(pageShape(keptRecordShape), this.#verifier),
    });
    const found = new Map(
      [...answers.values()].flatMap(({ items }) => items.map((one) => [one.id, one] as const)),
    );
    const trust = { network, verifier: this.#verifier };
    return [...found.values()]
      .filter((record) => record.name === name && isValidRecord(trust, record))
      .sort((a, b) => (isLater(a.at, b.at) ? -1 : 1));
  }

  /** Yields the record of a register, and then each other one that it finds there, for ever. */
  async *watch(name: string, waitMs = 25_000): AsyncGenerator<RegisterRecord | undefined> {
    let { record } = await this.read(name);
    yield record;
    for (;;) {
      const known = record?.id;
      const next = await this.read(name, { waitMs, ...(known === undefined ? {} : { known }) });
      if (next.record?.id !== known) yield next.record;
      record = next.record;
    }
  }

  #remember(record: RegisterRecord): void {
    this.#seen.delete(record.name);
    this.#seen.set(record.name, record);
    if (this.#seen.size <= rememberedMax) return;
    const [oldest = ""] = this.#seen.keys();
    this.#seen.delete(oldest);
  }
}

/** Reads several registers as they were at one moment, with a function that reads one. */
export async function togetherBy<T extends Pick<ReadRegister, "record">>(
  read: (name: string) => Promise<T>,
  names: readonly string[],
): Promise<readonly T[]> {
  let before: string | undefined;
  for (let round = 0; round < attemptsMax; round++) {
    const found = await Promise.all(names.map(read));
    const now = found.map(({ record }) => record?.id ?? "none").join();
    if (now === before || names.length === 1) return found;
    before = now;
  }
  throw new CodedError("REGISTER_CONTENDED", `others keep writing ${names.join(", ")}; try again`);
}

/**
 * The consents that one write has collected, also to proposals that its key left open. Each attempt asks other servers, so
 * those of several attempts may make a quorum.
 */
class Consents {
  /** Bound: one write: two proposals for each of its attempts (`attemptsMax`), each with a vote per writer. */
  readonly #votes = new Map<string, Map<number, Uint8Array>>();

  /** Consents to a proposal in an epoch: server → signature. */
  of({ id }: Proposal, { epoch }: Network): Map<number, Uint8Array> {
    const key = `${epoch} ${id}`;
    const votes = this.#votes.get(key) ?? new Map<number, Uint8Array>();
    this.#votes.set(key, votes);
    return votes;
  }
}

/** Collects the valid reasons for refusing a proposal: true records and open proposals that are news to the client. */
class Reasons {
  readonly #proposal: Proposal;
  readonly #known: Timestamp;
  /** The latest record that was shown. */
  record: RegisterRecord | undefined;
  /** Earlier proposals of the same client. Bound: one request: one proposal per refusing writer. */
  readonly open: Proposal[] = [];

  constructor(proposal: Proposal, known: Timestamp) {
    this.#proposal = proposal;
    this.#known = known;
  }

  /** Whether a server's answer contains a valid reason, which is then kept here. */
  isOne({ record, open }: Held, trust: Parameters<typeof isValidRecord>[0]): boolean {
    const { name, group, at } = this.#proposal;
    const isNews = (one: Proposal): boolean =>
      one.name === name && one.group === group && isLater(one.at, this.#known);
    const isRecord = record !== undefined && isNews(record) && this.#isTrue(record, trust);
    if (isRecord && isLater(record.at, this.record?.at ?? this.#known)) this.record = record;
    const isOpen =
      open !== undefined &&
      isNews(open) &&
      open.at.client === at.client &&
      isSignedFor(group, open, trust.verifier);
    if (isOpen) this.open.push(open);
    return isRecord || isOpen;
  }

  #isTrue(record: RegisterRecord, trust: Parameters<typeof isValidRecord>[0]): boolean {
    const isKnown = this.record !== undefined && isSameCopy(this.record, record);
    return isKnown || isValidRecord(trust, record);
  }
}

/** Returns the servers that show a record although there is no true one, or a later one than the latest true one. */
function inventorsOf(
  held: ReadonlyMap<number, RegisterRecord | undefined>,
  newest: RegisterRecord | undefined,
): readonly number[] {
  const isMadeUp = (shown: RegisterRecord | undefined): boolean =>
    shown !== undefined && (newest === undefined || isLater(shown.at, newest.at));
  return [...held].flatMap(([member, shown]) => (isMadeUp(shown) ? [member] : []));
}

/**
 * Whether a page continues the list: its names rise from `after`, and it is the last one, or as full as it may be. A liar
 * could otherwise repeat pages, or send short ones, for ever.
 */
function isNext(
  { items, until }: Page<RegisterRecord>,
  { body }: RegisterReply,
  { prefix, after }: { readonly prefix: string; readonly after: string },
): boolean {
  const isRising = items.every(
    ({ name }, i) => name.startsWith(prefix) && name > (items[i - 1]?.name ?? after),
  );
  const isLong =
    items.length >= limits.registersListedMax ||
    (body?.length ?? 0) >= limits.registerPageBytes / 2;
  return isRising && (until === undefined || (isLong && items.at(-1)?.name === until));
}

/** Merges pages: for each name, in order, what each writer holds. Ends at the last name that all pages cover. */
function merged(answers: ReadonlyMap<number, Page<RegisterRecord>>): {
  readonly until: string | undefined;
  readonly names: readonly (readonly [string, ReadonlyMap<number, RegisterRecord | undefined>])[];
} {
  const until = commonEnd(answers.values());
  const names = new Map<string, Map<number, RegisterRecord | undefined>>();
  for (const [member, { items }] of answers)
    for (const record of items) {
      if (until !== undefined && record.name > until) continue;
      names.set(record.name, (names.get(record.name) ?? new Map()).set(member, record));
    }
  return { until, names: [...names].sort(([a], [b]) => compareText(a, b)) };
}
