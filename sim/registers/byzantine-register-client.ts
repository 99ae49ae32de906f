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

/** Attacks of a Byzantine client. "Time" is the timestamp of a register. The names appear in the JSON output. */
export const registerAttacks = [
  "two values for one time",
  "a write to one writer alone",
  "a time far ahead",
  "a write that is kept for later",
] as const;

type Vote = readonly [number, Uint8Array];
const emptyFields = { base: undefined, rivals: [] };

/** A Byzantine client with the right to write. It talks to each server separately and ignores the protocol. */
export class ByzantineRegisterClient {
  readonly #transport: RegisterTransport;
  readonly #signer: Signer;
  readonly #verifier: Verifier;
  readonly #random: Prng;
  readonly #onSigned: (proposal: Proposal) => void;
  readonly #withheld: RegisterRecord[] = [];
  /**
   * Name → a proposal with a timestamp far ahead. It is repeated, since new servers may get it from a colluding server.
   */
  readonly #farAhead = new Map<string, Proposal>();
  /** Describes a safety violation: a quorum consented to two values for one timestamp, or to a timestamp far ahead. */
  violation: string | undefined;

  /** `signed` gets every proposal that it signs, since any of them may end up written. */
  constructor(options: {
    readonly transport: RegisterTransport;
    readonly signer: Signer;
    readonly verifier: Verifier;
    readonly random: Prng;
    readonly signed: (proposal: Proposal) => void;
  }) {
    this.#transport = options.transport;
    this.#signer = options.signer;
    this.#verifier = options.verifier;
    this.#random = options.random;
    this.#onSigned = options.signed;
  }

  /** Runs one attack on a register whose newest timestamp is about `n`. */
  async attack(attack: (typeof registerAttacks)[number], name: string, n: number): Promise<void> {
    const { writers } = this.#transport.network;
    const all = writers.map(({ index }) => Number(index));
    if (attack === "two values for one time") return this.#equivocate(name, n + 1, all);
    const isFar = attack === "a time far ahead";
    const proposal = isFar
      ? (this.#farAhead.get(name) ?? this.#sign(name, 2 ** 40))
      : this.#sign(name, n + 1);
    if (isFar) this.#farAhead.set(name, proposal);
    const record = this.#record(proposal, await this.#collectConsents(proposal, all));
    if (record === undefined) return;
    const target = [this.#random.below(all.length)];
    if (isFar) this.violation ??= `${name} was written at time ${record.at.n}`;
    else if (attack === "a write to one writer alone") await this.#write(record, target);
    else {
      this.#withheld.push(record);
      const old = this.#withheld[this.#random.below(this.#withheld.length * 2)];
      if (old !== undefined) await this.#write(old, target);
    }
  }

  async #equivocate(name: string, n: number, all: readonly number[]): Promise<void> {
    const [proposalA, proposalB] = [this.#sign(name, n), this.#sign(name, n)];
    const half = this.#random.shuffled(all).slice(0, this.#random.below(all.length));
    const first = await this.#collectConsents(proposalA, half);
    const second = await this.#collectConsents(proposalB, all);
    first.push(...(await this.#collectConsents(proposalA, all)));
    const certified = [this.#record(proposalA, first), this.#record(proposalB, second)].flatMap(
      (record) => record ?? [],
    );
    if (certified.length === 2) this.violation ??= `${name} has two values for time ${n}`;
    for (const record of certified) await this.#write(record, all.slice(0, 1));
  }

  #sign(name: string, n: number): Proposal {
    const { group } = this.#transport.network;
    const client = this.#signer.publicKey;
    const value = Buffer.from(`rogue ${this.#transport.nonce().slice(0, 8)}`);
    const proposal = signProposal({ group, name, at: { n, client }, value }, this.#signer);
    this.#onSigned(proposal);
    return proposal;
  }

  #record(proposal: Proposal, votes: readonly Vote[]): RegisterRecord | undefined {
    const { epoch, quorum } = this.#transport.network;
    const distinct = [...new Map(votes)];
    return distinct.length < quorum
      ? undefined
      : { ...proposal, consents: { epoch, votes: distinct } };
  }

  async #collectConsents(proposal: Proposal, members: readonly number[]): Promise<Vote[]> {
    const { network } = this.#transport;
    const votes = await Promise.all(
      members.map(async (member): Promise<Vote[]> => {
        const reply = await this.#sendRequest(member, {
          kind: "prepare",
          proposal,
          isGuess: false,
          ...emptyFields,
        });
        const { signature } = reply ?? {};
        const statement = {
          id: proposal.id,
          author: member,
          signature: signature ?? new Uint8Array(0),
        };
        return isStatementSigned(
          "register-consent",
          { network, verifier: this.#verifier },
          statement,
        )
          ? [[member, statement.signature]]
          : [];
      }),
    );
    return votes.flat();
  }

  async #write(record: RegisterRecord, members: readonly number[]): Promise<void> {
    for (const member of members) await this.#sendRequest(member, { kind: "write", record });
  }

  async #sendRequest(
    member: number,
    body:
      | Pick<
          Extract<RegisterRequest, { kind: "prepare" }>,
          "kind" | "proposal" | "isGuess" | "base" | "rivals"
        >
      | Pick<Extract<RegisterRequest, { kind: "write" }>, "kind" | "record">,
  ) {
    const { network } = this.#transport;
    const server = network.writers[member];
    if (server === undefined) return undefined;
    const stop = new AbortController();
    const cancelTimeout = this.#transport.later(500, () => stop.abort());
    const request = encodeRequest({
      epoch: network.epoch,
      nonce: this.#transport.nonce(),
      ...body,
    });
    const response = await this.#transport
      .ask(server, request, { signal: stop.signal })
      .catch((error: unknown) => {
        if ((error as { code?: unknown }).code === "OTHER_EPOCH")
          void this.#transport.advance(server);
      });
    cancelTimeout();
    stop.abort();
    const reply = response && decodeReply(response);
    return reply?.ok === true ? reply.value : undefined;
  }
}
