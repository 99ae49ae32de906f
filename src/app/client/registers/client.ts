import {
  CodedError,
  compareText,
  type Digest,
  hasCode,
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
  isValidRecord,
  type Page,
  type Proposal,
  pageShape,
  type Reading,
  type RegisterRecord,
  type RegisterReply,
  registerStateShape,
  signProposal,
  storedRecordShape,
  supersedes,
  timestampFloor,
  verifyReadReply,
  zeroTimestamp,
} from "../../../core/register/index.ts";
import {
  CommitteeClient,
  type QuorumResponses,
  responseVerifier,
  statementVerifier,
} from "./committee-client.ts";
import { RefusalReasons } from "./refusal-reasons.ts";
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
  readonly base: RegisterRecord | undefined;
  readonly rivals: readonly Proposal[];
  /** The servers consent to no timestamp up to this one (`timestampFloor`). Zero until they have said so. */
  readonly floor: number;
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

/** Shortest wait for another client that uses the same key, milliseconds. The longest is twice that. */
const sameKeyWaitMs = 1000;
/** Attempts of one write while others write the same name. */
const attemptsMax = 32;

/**
 * Reads and writes registers: small named values, stored by quorums of the network's writers, of which f may be
 * Byzantine. Operations are atomic (linearizable) and need no total order. A write takes three round trips. A read takes
 * one, unless a write is in progress (`docs/spec/registers.md`).
 */
export class RegisterClient {
  readonly #committee: CommitteeClient;
  readonly #verifier: Verifier;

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
      const { network, responses, record, holders } = await this.#query(name, options);
      const { epoch, quorum } = network;
      const isOnQuorum = record === undefined || holders.size >= quorum;
      const stored = isOnQuorum ? { epoch, votes: [] } : await this.#store(record);
      // The replies and the write-back certificate must be from the same epoch.
      if (stored.epoch !== epoch) continue;
      return { record, epoch, stored, replies: [...responses.values()].map(({ wire }) => wire) };
    }
  }

  /** Returns the latest record that a quorum has, without writing it back. */
  async #query(
    name: string,
    options: Parameters<RegisterClient["read"]>[1] = {},
  ): Promise<QuorumResponses<{ readonly wire: Uint8Array }> & ReturnType<typeof findNewestRecord>> {
    const result = await this.#committee.request({
      request: (tag) => ({ ...tag, kind: "read", name }),
      verify: (_, { network, nonce }, wire) => {
        const verified = verifyReadReply(
          { network, verifier: this.#verifier },
          { name, nonce },
          wire,
        );
        return verified && { wire, record: verified.record };
      },
      ...options,
    });
    const records = new Map([...result.responses].map(([member, { record }]) => [member, record]));
    return {
      ...result,
      ...findNewestRecord(records, { network: result.network, verifier: this.#verifier }),
    };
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
    // A guessed timestamp would save this query. But anybody can complete a proposal, so the value could appear twice.
    let params: PrepareParams = { base: (await this.#query(name)).record, rivals: [], floor: 0 };
    const consents = new Consents();
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const { base, rivals, floor } = params;
      const n = Math.max(floor, rivals[0]?.at.n ?? base?.at.n ?? 0) + 1;
      const proposal = signProposal({ group, name, at: { n, client }, value }, signer);
      try {
        const outcome = await this.#prepare(proposal, params, consents);
        if ("consents" in outcome) return await this.#completeWrite({ ...proposal, ...outcome });
        const next = await this.#recoverFromRefusal(outcome, params, proposal, consents);
        params = { ...next, floor };
      } catch (error) {
        params = { ...params, floor: timestampFloor(this.#committee.transport.network) };
        if (!hasCode(error, "TIMESTAMP_TOO_LOW") || n > params.floor) throw error;
      }
    }
    throw new CodedError("REGISTER_CONTENDED", `others keep writing ${name}; try again`);
  }

  async #completeWrite(record: RegisterRecord): Promise<WrittenRegister> {
    const stored = await this.#store(record);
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
   * refusal without proof does not count as a response.
   */
  async #prepare(
    proposal: Proposal,
    { base, rivals, floor }: PrepareParams,
    consents: Consents,
  ): Promise<Consented | Refused> {
    const verifyConsent = statementVerifier("register-consent", proposal.id, this.#verifier);
    const verifyRefusal = responseVerifier(registerStateShape, this.#verifier);
    const reasons = new RefusalReasons(proposal, { baseTime: base?.at ?? zeroTimestamp, floor });
    const result = await this.#committee
      .request({
        request: (tag) => ({ ...tag, kind: "prepare", proposal, isGuess: false, base, rivals }),
        verify: (reply, context, wire): Uint8Array | "refused" | undefined => {
          if (reply.body === undefined) return verifyConsent(reply, context, wire);
          const stored = verifyRefusal(reply, context, wire);
          const trust = { network: context.network, verifier: this.#verifier };
          return stored && reasons.accept(reply.author, stored, trust) ? "refused" : undefined;
        },
      })
      .catch((error: unknown) => {
        if (hasCode(error, "NO_QUORUM") && reasons.isVouchedFor) return undefined;
        throw error;
      });
    const refused = { record: reasons.record, open: reasons.open, hasConsents: false };
    if (result === undefined) return refused;
    const { network, responses } = result;
    const votes = consents.votesFor(proposal, network);
    for (const [member, response] of responses)
      if (response !== "refused") votes.set(member, response);
    if (votes.size >= network.quorum) return { consents: buildCertificate(network, votes) };
    return { ...refused, hasConsents: votes.size > 0 };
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
  ): Promise<Omit<PrepareParams, "floor">> {
    const base = record ?? previous.base;
    const blocking = open
      .filter(({ at }) => isLater(at, base?.at ?? zeroTimestamp))
      .sort((a, b) => b.at.n - a.at.n);
    const [first] = blocking;
    if (first === undefined) return { base, rivals: [] };
    const outcome = await this.#prepare(first, { ...previous, base, rivals: [] }, consents);
    if ("consents" in outcome) {
      const { record: finished } = await this.#completeWrite({ ...first, ...outcome });
      return { base: finished, rivals: [] };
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
      return { base: current, rivals: [] };
    const other = rivalProposals.find(({ id }) => id !== first.id);
    return { base: current, rivals: other === undefined ? [] : [first, other] };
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
    const faultyServers = new Set<string>();
    for (let after = "", listed = 0; listed < namesMax;) {
      const { network, responses } = await this.#browse({ prefix, after }, faultyServers);
      const { until, names } = mergePages(responses);
      for (const [, records] of names) {
        const { record } = findNewestRecord(records, { network, verifier: this.#verifier });
        for (const member of forgingServers(records, record))
          faultyServers.add(`${network.epoch} ${member}`);
        if (record?.value !== undefined) yield record;
      }
      if (until === undefined) return;
      after = until;
      listed += names.length;
    }
  }

  #browse(
    range: { readonly prefix: string; readonly after: string },
    faultyServers: ReadonlySet<string>,
  ): Promise<QuorumResponses<Page<RegisterRecord>>> {
    const verifyPage = responseVerifier(pageShape(storedRecordShape), this.#verifier);
    return this.#committee.request({
      request: (tag) => ({ ...tag, kind: "browse", ...range }),
      verify: (reply, context, wire) => {
        const isFaulty = faultyServers.has(`${context.network.epoch} ${reply.author}`);
        const page = isFaulty ? undefined : verifyPage(reply, context, wire);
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
    const trust = { network, verifier: this.#verifier };
    const valid = new Map<Digest, RegisterRecord>();
    for (const { items } of responses.values())
      for (const record of items.slice(0, limits.registerPastMax + 1))
        if (record.name === name && !valid.has(record.id) && isValidRecord(trust, record))
          valid.set(record.id, record);
    return [...valid.values()].sort((a, b) => (supersedes(a, b) ? -1 : 1));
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
