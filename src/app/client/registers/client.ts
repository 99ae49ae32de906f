import {
  BoundedMap,
  CodedError,
  compareText,
  type Digest,
  isRegisterPrefix,
  limits,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import {
  buildCertificate,
  type Certificate,
  commonEnd,
  findNewestRecord,
  isLater,
  isSameCopy,
  isSignedFor,
  isValidRecord,
  type Page,
  type Proposal,
  pageShape,
  type Reading,
  type RegisterRecord,
  type RegisterReply,
  type RegisterState,
  registerStateShape,
  signProposal,
  storedRecordShape,
  supersedes,
  type Timestamp,
  verifyReadReply,
  zeroTimestamp,
} from "../../../core/register/index.ts";
import {
  CommitteeClient,
  type QuorumResponses,
  responseVerifier,
  statementVerifier,
} from "./committee-client.ts";
import { pause, type RegisterTransport } from "./transport.ts";

/** The record of a register, with the signed responses that prove it. */
export interface ReadRegister extends Reading {
  /** `undefined` if nothing was ever written. A record without a value means that the name was removed. */
  readonly record: RegisterRecord | undefined;
  readonly epoch: number;
}

/** A record that a quorum has on disk. */
export interface WrittenRegister {
  readonly record: RegisterRecord;
  readonly stored: Certificate;
}

/** What a client sends with a proposal. */
interface PrepareParams {
  readonly isGuess: boolean;
  readonly base: RegisterRecord | undefined;
  readonly rivals: readonly Proposal[];
}

type Consented = { readonly consents: Certificate };
interface Refused {
  /** The latest record that a server returned. `undefined` if none is later than the client's base record. */
  readonly record: RegisterRecord | undefined;
  /** Earlier proposals of this client that it did not finish. */
  readonly open: readonly Proposal[];
  /** Whether some servers consented nevertheless. */
  readonly hasConsents: boolean;
}

/** Names whose last record is cached. With a cached record, the next write needs no extra round trip. */
const cachedRecordsMax = 4096;
/** Shortest wait for another client that uses the same key, milliseconds. The longest is twice that. */
const sameKeyWaitMs = 1000;
/** Attempts of one write while others write the same name. */
const attemptsMax = 32;

/**
 * Reads and writes registers: small named values, stored by quorums of the network's writers, of which f may be
 * Byzantine. Operations are atomic (linearizable) and need no total order. A write takes two round trips. A read takes
 * one, unless a write is in progress (`docs/spec/registers.md`).
 */
export class RegisterClient {
  readonly #committee: CommitteeClient;
  readonly #verifier: Verifier;
  /** Name → its last record. Looking a name up does not renew it; `#remember` does. */
  readonly #lastRecords = new BoundedMap<string, RegisterRecord>(cachedRecordsMax, "oldest");

  /**
   * `way`: the transport to the writers. `timeoutMs`: how long a quorum may take, ten seconds by default. `graceMs`:
   * how long a record is still sent to the other writers once a quorum has it. The default is two seconds; a process
   * that is about to exit should use less.
   */
  constructor(options: {
    readonly way: RegisterTransport;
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
    this.#committee = new CommitteeClient({ transport: way, verifier, timeoutMs, graceMs, nowMs });
    this.#verifier = verifier;
  }

  /**
   * Reads a register. If the quorum disagrees, the latest record is first written back to a quorum, so that no later
   * read returns an older one. With `waitMs`, waits up to that long for a record other than `known`. Throws NO_QUORUM.
   */
  async read(
    name: string,
    options: { readonly known?: Digest; readonly waitMs?: number; readonly nonce?: Digest } = {},
  ): Promise<ReadRegister> {
    for (;;) {
      const { network, responses } = await this.#committee.request({
        request: (tag) => ({ ...tag, kind: "read", name }),
        verify: (_, { network: replyNetwork, nonce }, wire) => {
          const verified = verifyReadReply(
            { network: replyNetwork, verifier: this.#verifier },
            { name, nonce },
            wire,
          );
          return verified && { wire, record: verified.record };
        },
        ...options,
      });
      const records = new Map([...responses].map(([member, { record }]) => [member, record]));
      const { record, holders } = findNewestRecord(records, { network, verifier: this.#verifier });
      const { epoch, quorum } = network;
      const isOnQuorum = record === undefined || holders.size >= quorum;
      const stored = isOnQuorum ? { epoch, votes: [] } : await this.#store(record);
      // The replies and the write-back certificate must be from the same epoch.
      if (stored.epoch !== epoch) continue;
      if (record !== undefined) this.#remember(record);
      return { record, epoch, stored, replies: [...responses.values()].map(({ wire }) => wire) };
    }
  }

  /**
   * Reads several registers atomically. It reads all of them until two rounds agree: a register never returns to an
   * earlier record, so none changed between the rounds. Throws NO_QUORUM, and REGISTER_CONTENDED if they keep changing.
   */
  readTogether(names: readonly string[]): Promise<readonly ReadRegister[]> {
    return readAtomically((name) => this.read(name), names);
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
    const { group } = this.#committee.transport.network;
    const client = signer.publicKey;
    let params: PrepareParams = { isGuess: true, base: this.#lastRecords.get(name), rivals: [] };
    const consents = new Consents();
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const { base, rivals } = params;
      const n = (rivals[0]?.at.n ?? base?.at.n ?? 0) + 1;
      const proposal = signProposal({ group, name, at: { n, client }, value }, signer);
      const outcome = await this.#prepare(proposal, params, consents);
      if ("consents" in outcome) return this.#completeWrite({ ...proposal, ...outcome });
      params = await this.#recoverFromRefusal(outcome, params, proposal, consents);
    }
    throw new CodedError("REGISTER_CONTENDED", `others keep writing ${name}; try again`);
  }

  async #completeWrite(record: RegisterRecord): Promise<WrittenRegister> {
    const stored = await this.#store(record);
    this.#remember(record);
    return { record, stored };
  }

  async #store(record: RegisterRecord): Promise<Certificate> {
    const { network, responses } = await this.#committee.request({
      request: (tag) => ({ ...tag, kind: "write", record }),
      verify: statementVerifier("register-stored", record.id, this.#verifier),
      isForAll: true,
    });
    return buildCertificate(network, responses);
  }

  /**
   * Requests a quorum's consent to a proposal. Returns the consents, or the records and proposals that block it. A
   * refusal without a valid reason does not count as a response.
   */
  async #prepare(
    proposal: Proposal,
    params: PrepareParams,
    consents: Consents,
  ): Promise<Consented | Refused> {
    const verifyConsent = statementVerifier("register-consent", proposal.id, this.#verifier);
    const verifyRefusal = responseVerifier(registerStateShape, this.#verifier);
    const reasons = new RefusalReasons(proposal, params.base?.at ?? zeroTimestamp);
    const { network, responses } = await this.#committee.request({
      request: (tag) => ({ ...tag, kind: "prepare", proposal, ...params }),
      verify: (reply, context, wire): Uint8Array | "refused" | undefined => {
        if (reply.body === undefined) return verifyConsent(reply, context, wire);
        const stored = verifyRefusal(reply, context, wire);
        const trust = { network: context.network, verifier: this.#verifier };
        return stored !== undefined && reasons.accept(stored, trust) ? "refused" : undefined;
      },
    });
    const votes = consents.votesFor(proposal, network);
    for (const [member, response] of responses)
      if (response !== "refused") votes.set(member, response);
    if (votes.size >= network.quorum) return { consents: buildCertificate(network, votes) };
    return { record: reasons.record, open: reasons.open, hasConsents: votes.size > 0 };
  }

  /**
   * Decides how to continue after a refusal. The next proposal is based on the servers' latest record. Proposals that
   * this client left unfinished are completed first.
   */
  async #recoverFromRefusal(
    { record, open, hasConsents }: Refused,
    previous: PrepareParams,
    proposal: Proposal,
    consents: Consents,
  ): Promise<PrepareParams> {
    const base = record ?? previous.base;
    const blocking = open
      .filter(({ at }) => isLater(at, base?.at ?? zeroTimestamp))
      .sort((a, b) => b.at.n - a.at.n);
    const [first] = blocking;
    if (first === undefined) return { isGuess: false, base, rivals: [] };
    const outcome = await this.#prepare(first, { isGuess: false, base, rivals: [] }, consents);
    if ("consents" in outcome) {
      const { record: finished } = await this.#completeWrite({ ...first, ...outcome });
      return { isGuess: false, base: finished, rivals: [] };
    }
    // Several clients are writing the name with this key at once. One of them continues, and the others wait for it.
    const rivalProposals = [proposal, ...blocking, ...outcome.open].filter(
      ({ at }) => at.n === first.at.n,
    );
    const { transport } = this.#committee;
    const isFirst = hasConsents && rivalProposals.every(({ id }) => id >= proposal.id);
    if (!isFirst) await pause(transport, sameKeyWaitMs + transport.below(sameKeyWaitMs));
    const current = (await this.read(first.name)).record;
    if (current !== undefined && !isLater(first.at, current.at))
      return { isGuess: false, base: current, rivals: [] };
    const other = rivalProposals.find(({ id }) => id !== first.id);
    return { isGuess: false, base: current, rivals: other === undefined ? [] : [first, other] };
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
    /** Servers that returned forged records. Their responses no longer count, or the listing might never end. */
    const faultyServers = new Set<number>();
    for (let after = "", listed = 0; listed < namesMax; ) {
      const { network, responses } = await this.#browse({ prefix, after }, faultyServers);
      const { until, names } = mergePages(responses);
      for (const [, records] of names) {
        const { record } = findNewestRecord(records, { network, verifier: this.#verifier });
        for (const member of forgingServers(records, record)) faultyServers.add(member);
        if (record?.value !== undefined) yield record;
      }
      if (until === undefined) return;
      after = until;
      listed += names.length;
    }
  }

  #browse(
    range: { readonly prefix: string; readonly after: string },
    faultyServers: ReadonlySet<number>,
  ): Promise<QuorumResponses<Page<RegisterRecord>>> {
    const verifyPage = responseVerifier(pageShape(storedRecordShape), this.#verifier);
    return this.#committee.request({
      request: (tag) => ({ ...tag, kind: "browse", ...range }),
      verify: (reply, context, wire) => {
        const page = faultyServers.has(reply.author) ? undefined : verifyPage(reply, context, wire);
        return page !== undefined && isNextPage(page, reply, range) ? page : undefined;
      },
    });
  }

  /** Returns the past records of a register, latest first, as far as its servers have kept them. */
  async past(name: string): Promise<readonly RegisterRecord[]> {
    const { network, responses } = await this.#committee.request({
      request: (tag) => ({ ...tag, kind: "past", name }),
      verify: responseVerifier(pageShape(storedRecordShape), this.#verifier),
    });
    const recordsById = new Map(
      [...responses.values()].flatMap(({ items }) =>
        items.map((record) => [record.id, record] as const),
      ),
    );
    const trust = { network, verifier: this.#verifier };
    return [...recordsById.values()]
      .filter((record) => record.name === name && isValidRecord(trust, record))
      .sort((a, b) => (supersedes(a, b) ? -1 : 1));
  }

  /** Yields the current record of a register, and then each new record that it reads, forever. */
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
    this.#lastRecords.delete(record.name);
    this.#lastRecords.set(record.name, record);
  }
}

/** Reads several registers atomically, given a function that reads one. */
export async function readAtomically<T extends Pick<ReadRegister, "record">>(
  read: (name: string) => Promise<T>,
  names: readonly string[],
): Promise<readonly T[]> {
  let previousIds: string | undefined;
  for (let round = 0; round < attemptsMax; round++) {
    const results = await Promise.all(names.map(read));
    const ids = results.map(({ record }) => record?.id ?? "none").join();
    if (ids === previousIds || names.length === 1) return results;
    previousIds = ids;
  }
  throw new CodedError("REGISTER_CONTENDED", `others keep writing ${names.join(", ")}; try again`);
}

/**
 * The consents that one write has collected, including those to unfinished proposals of its key. Each attempt contacts
 * different servers, so the consents of several attempts may add up to a quorum.
 */
class Consents {
  /** Bound: two proposals for each of a write's `attemptsMax` attempts, each with one vote per writer. */
  readonly #votes = new Map<string, Map<number, Uint8Array>>();

  /** Consents to a proposal in an epoch: server → signature. */
  votesFor({ id }: Proposal, { epoch }: Network): Map<number, Uint8Array> {
    const key = `${epoch} ${id}`;
    const votes = this.#votes.get(key) ?? new Map<number, Uint8Array>();
    this.#votes.set(key, votes);
    return votes;
  }
}

/**
 * Collects the valid reasons for refusing a proposal: verified records and open proposals that are new to the client.
 */
class RefusalReasons {
  readonly #proposal: Proposal;
  readonly #baseTime: Timestamp;
  /** The latest record that a server returned. */
  record: RegisterRecord | undefined;
  /** Earlier proposals of the same client. Bound: one per writer that refuses the request. */
  readonly open: Proposal[] = [];

  constructor(proposal: Proposal, baseTime: Timestamp) {
    this.#proposal = proposal;
    this.#baseTime = baseTime;
  }

  /** Whether a server's response contains a valid reason. If so, the reason is recorded. */
  accept({ record, open }: RegisterState, trust: Parameters<typeof isValidRecord>[0]): boolean {
    const { name, group, at } = this.#proposal;
    const isNewer = (proposal: Proposal): boolean =>
      proposal.name === name && proposal.group === group && isLater(proposal.at, this.#baseTime);
    const isRecord = record !== undefined && isNewer(record) && this.#isValid(record, trust);
    if (isRecord && isLater(record.at, this.record?.at ?? this.#baseTime)) this.record = record;
    const isOpen =
      open !== undefined &&
      isNewer(open) &&
      open.at.client === at.client &&
      isSignedFor(group, open, trust.verifier);
    if (isOpen) this.open.push(open);
    return isRecord || isOpen;
  }

  #isValid(record: RegisterRecord, trust: Parameters<typeof isValidRecord>[0]): boolean {
    const isKnown = this.record !== undefined && isSameCopy(this.record, record);
    return isKnown || isValidRecord(trust, record);
  }
}

/** Returns the servers with a forged record: one later than the latest valid record, or any if none is valid. */
function forgingServers(
  records: ReadonlyMap<number, RegisterRecord | undefined>,
  newest: RegisterRecord | undefined,
): readonly number[] {
  const isForged = (record: RegisterRecord | undefined): boolean =>
    record !== undefined && (newest === undefined || supersedes(record, newest));
  return [...records].flatMap(([member, record]) => (isForged(record) ? [member] : []));
}

/**
 * Whether a page continues the list: its names ascend from `after`, and it is either full or the last one. A Byzantine
 * server could otherwise repeat pages, or send short ones, forever.
 */
function isNextPage(
  { items, until }: Page<RegisterRecord>,
  { body }: RegisterReply,
  { prefix, after }: { readonly prefix: string; readonly after: string },
): boolean {
  const isAscending = items.every(
    ({ name }, i) => name.startsWith(prefix) && name > (items[i - 1]?.name ?? after),
  );
  const isFull =
    items.length >= limits.registersListedMax ||
    (body?.length ?? 0) >= limits.registerPageBytes / 2;
  return isAscending && (until === undefined || (isFull && items.at(-1)?.name === until));
}

/** Merges pages: for each name, in order, what each writer holds. Ends at the last name that all pages cover. */
function mergePages(pages: ReadonlyMap<number, Page<RegisterRecord>>): {
  readonly until: string | undefined;
  readonly names: readonly (readonly [string, ReadonlyMap<number, RegisterRecord | undefined>])[];
} {
  const until = commonEnd(pages.values());
  const names = new Map<string, Map<number, RegisterRecord | undefined>>();
  for (const [member, { items }] of pages)
    for (const record of items) {
      if (until !== undefined && record.name > until) continue;
      names.set(record.name, (names.get(record.name) ?? new Map()).set(member, record));
    }
  return { until, names: [...names].sort(([a], [b]) => compareText(a, b)) };
}
