import { Author, assert, Digest, defined, PublicKey } from "../../src/core/base/index.ts";
import type { Protocol } from "../../src/core/consensus/index.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import {
  type Action,
  actionRecord,
  configOf,
  genesisHeader,
  type Header,
  leaderOf,
  nextHeader,
  type PbftConfig,
  type PbftRecord,
  pbft,
  type RoundState,
  restore,
  type SignContext,
  type VerifyContext,
  type Vote,
} from "../../src/core/pbft/index.ts";

/** What an exploration covers. */
export interface Scope {
  readonly writers: number;
  /** The Byzantine writers. They count among the f, unless there are more. */
  readonly byzantine: readonly number[];
  readonly rounds: number;
}

/** One honest writer: all that it has signed, and the state that it restores from its log. */
export interface LocalState {
  /** A small number that is as unique as the key. */
  readonly id: number;
  readonly key: string;
  readonly author: Author;
  readonly actions: readonly Action[];
  readonly state: RoundState;
}

/** A committee that agrees on one height. A signature is its key and its message, so it costs little. */
export class AgreementModel {
  readonly config: PbftConfig;
  readonly last: Header;
  readonly byzantine: readonly Author[];
  readonly rounds: readonly number[];
  /** Round → the values that are new in it: two if its leader is Byzantine. */
  readonly values: readonly (readonly Header[])[];
  readonly #protocol: Protocol;
  readonly #locals = new Map<string, LocalState>();

  constructor({ writers: n, byzantine, rounds }: Scope) {
    const f = Math.floor((n - 1) / 3);
    const keys = Array.from({ length: n }, (_, i) => PublicKey(sha256Text(`w${i}`)));
    const group = Digest(sha256Text("group"));
    const configuration = { group, epoch: 0, keys, startMs: 0, batchesBefore: 0 };
    const configured = pbft.configure({}, { n, f, c: 0, k: 0 });
    assert(configured.ok, "the committee tolerates f faults");
    this.#protocol = configured.value.protocolOf(configuration);
    const { genesisDigest } = this.#protocol;
    this.config = configOf({ ...configuration, genesisDigest, f, quorum: n - f });
    this.last = genesisHeader(this.config);
    this.byzantine = byzantine.map(Author);
    this.rounds = Array.from({ length: rounds }, (_, round) => round);
    this.values = this.rounds.map((round) =>
      (this.isByzantine(leaderOf(this.last, round)) ? [0, 1] : [0]).map((i) =>
        this.value(round, i),
      ),
    );
  }

  get honest(): readonly Author[] {
    return this.config.keys.map((_, i) => Author(i)).filter((author) => !this.isByzantine(author));
  }

  isByzantine(author: Author): boolean {
    return this.byzantine.includes(author);
  }

  /** A valid new header of a round. */
  value(round: number, variant: number): Header {
    const parts = [{ author: Author(0), digest: this.config.group }];
    return nextHeader(this.last, { round, tsMs: variant, parts }, this.config);
  }

  contextOf(self: Author): SignContext & VerifyContext {
    const signatureOf = (key: PublicKey, message: Uint8Array): Buffer =>
      Buffer.concat([Buffer.from(key, "hex"), message.subarray(-32)]);
    return {
      config: this.config,
      self,
      sign: (message) => signatureOf(defined(this.config.keys[self], "a writer"), message),
      verifier: {
        verify: (key, message, signature) => signatureOf(key, message).equals(signature),
      },
    };
  }

  /** Returns a writer that has taken these actions, and has then restarted from their records in its log. */
  local(author: Author, actions: readonly Action[]): LocalState {
    const key = `w${author}: ${actions.map(({ vote }) => describeVote(vote)).join(", ")}`;
    const known = this.#locals.get(key);
    if (known !== undefined) return known;
    const records = actions.map((action) => {
      const { type, bytes } = actionRecord(action);
      const record = this.#protocol.readRecord(type, bytes);
      assert(record.ok, "a writer can read its log");
      return record.value as PbftRecord;
    });
    const { state } = restore(records, this.config);
    const local = { id: this.#locals.size, key, author, actions, state };
    this.#locals.set(key, local);
    return local;
  }
}

/** Describes the content of a vote, which is all that later steps depend on. */
export function describeVote(vote: Vote): string {
  const { prepared = null, digest = "" } = vote as { prepared?: Subject | null; digest?: string };
  const subject =
    prepared === null ? digest.slice(0, 6) : `${prepared.round}/${prepared.digest.slice(0, 6)}`;
  return `${vote.phase} ${vote.round} ${subject}`.trim();
}

interface Subject {
  readonly round: number;
  readonly digest: string;
}
