import type { RegisterTransport } from "../../src/app/client/registers/index.ts";
import type { Prng } from "../../src/core/base/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import {
  decodeReply,
  encodeRequest,
  isStatementSigned,
  type Proposal,
  type RegisterRecord,
  type RegisterRequest,
  signProposal,
} from "../../src/core/register/index.ts";

/** Tricks of a cheating client. */
export const registerTricks = [
  "two values for one time",
  "a write to one writer alone",
  "a time far ahead",
  "a write that is kept for later",
] as const;

type Vote = readonly [number, Uint8Array];
const noBytes = { base: undefined, rivals: [] };

/** A cheating client that may write. It talks to each server separately and ignores the protocol. */
export class RegisterRogue {
  readonly #way: RegisterTransport;
  readonly #signer: Signer;
  readonly #verifier: Verifier;
  readonly #random: Prng;
  readonly #signed: (proposal: Proposal) => void;
  readonly #kept: RegisterRecord[] = [];
  /** Name → a proposal for a time far ahead. It is repeated, since new servers may get it from a friend. */
  readonly #farAhead = new Map<string, Proposal>();
  /** Describes a break of the registers: a quorum consented to two values for one time, or to a time far ahead. */
  forked: string | undefined;

  /** `signed` gets every proposal that it signs, since any of them may end up written. */
  constructor(options: {
    readonly way: RegisterTransport;
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly random: Prng;
    readonly signed: (proposal: Proposal) => void;
  }) {
    this.#way = options.way;
    this.#signer = options.signer;
    this.#verifier = options.verifier;
    this.#random = options.random;
    this.#signed = options.signed;
  }

  /** Plays one trick on a register whose newest time is about `n`. */
  async play(trick: (typeof registerTricks)[number], name: string, n: number): Promise<void> {
    const { writers } = this.#way.network;
    const all = writers.map(({ index }) => Number(index));
    if (trick === "two values for one time") return this.#twice(name, n + 1, all);
    const isFar = trick === "a time far ahead";
    const proposal = isFar
      ? (this.#farAhead.get(name) ?? this.#sign(name, 2 ** 40))
      : this.#sign(name, n + 1);
    if (isFar) this.#farAhead.set(name, proposal);
    const record = this.#record(proposal, await this.#consents(proposal, all));
    if (record === undefined) return;
    const one = [this.#random.below(all.length)];
    if (isFar) this.forked ??= `${name} was written at time ${record.at.n}`;
    else if (trick === "a write to one writer alone") await this.#write(record, one);
    else {
      this.#kept.push(record);
      const old = this.#kept[this.#random.below(this.#kept.length * 2)];
      if (old !== undefined) await this.#write(old, one);
    }
  }

  async #twice(name: string, n: number, all: readonly number[]): Promise<void> {
    const [one, two] = [this.#sign(name, n), this.#sign(name, n)];
    const half = this.#random.shuffled(all).slice(0, this.#random.below(all.length));
    const first = await this.#consents(one, half);
    const second = await this.#consents(two, all);
    first.push(...(await this.#consents(one, all)));
    const certified = [this.#record(one, first), this.#record(two, second)].flatMap(
      (it) => it ?? [],
    );
    if (certified.length === 2) this.forked ??= `${name} has two values for time ${n}`;
    for (const record of certified) await this.#write(record, all.slice(0, 1));
  }

  #sign(name: string, n: number): Proposal {
    const { group } = this.#way.network;
    const client = this.#signer.publicKey;
    const value = Buffer.from(`rogue ${this.#way.nonce().slice(0, 8)}`);
    const proposal = signProposal({ group, name, at: { n, client }, value }, this.#signer);
    this.#signed(proposal);
    return proposal;
  }

  #record(proposal: Proposal, votes: readonly Vote[]): RegisterRecord | undefined {
    const { epoch, quorum } = this.#way.network;
    const distinct = [...new Map(votes)];
    return distinct.length < quorum
      ? undefined
      : { ...proposal, consents: { epoch, votes: distinct } };
  }

  async #consents(proposal: Proposal, members: readonly number[]): Promise<Vote[]> {
    const { network } = this.#way;
    const votes = await Promise.all(
      members.map(async (member): Promise<Vote[]> => {
        const reply = await this.#ask(member, {
          kind: "prepare",
          proposal,
          isGuess: false,
          ...noBytes,
        });
        const { signature } = reply ?? {};
        const of = { id: proposal.id, author: member, signature: signature ?? new Uint8Array(0) };
        return isStatementSigned("register-consent", { network, verifier: this.#verifier }, of)
          ? [[member, of.signature]]
          : [];
      }),
    );
    return votes.flat();
  }

  async #write(record: RegisterRecord, members: readonly number[]): Promise<void> {
    for (const member of members) await this.#ask(member, { kind: "write", record });
  }

  async #ask(
    member: number,
    what:
      | Pick<
          Extract<RegisterRequest, { kind: "prepare" }>,
          "kind" | "proposal" | "isGuess" | "base" | "rivals"
        >
      | Pick<Extract<RegisterRequest, { kind: "write" }>, "kind" | "record">,
  ) {
    const { network } = this.#way;
    const server = network.writers[member];
    if (server === undefined) return undefined;
    const stop = new AbortController();
    const callOff = this.#way.later(500, () => stop.abort());
    const request = encodeRequest({ epoch: network.epoch, nonce: this.#way.nonce(), ...what });
    const answer = await this.#way
      .ask(server, request, { signal: stop.signal })
      .catch((error: unknown) => {
        if ((error as { code?: unknown }).code === "OTHER_EPOCH") void this.#way.advance(server);
      });
    callOff();
    stop.abort();
    const reply = answer && decodeReply(answer);
    return reply?.ok === true ? reply.value : undefined;
  }
}
