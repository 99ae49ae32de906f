import {
  isLater,
  isSameCopy,
  isSignedFor,
  isValidRecord,
  type Proposal,
  type RegisterRecord,
  type RegisterState,
  type Timestamp,
} from "../../../core/register/index.ts";

type Trust = Parameters<typeof isValidRecord>[0];

/** What a client knows already: the timestamp of its base record, and the floor of the servers. */
interface Known {
  readonly baseTime: Timestamp;
  readonly floor: number;
}

/**
 * The gate for refusals of a proposal. An honest server refuses only because the same key has signed another proposal.
 * A faulty server may have completed the refused one, so its mere word must not make the client sign a second.
 */
export class RefusalReasons {
  readonly #proposal: Proposal;
  readonly #known: Known;
  /** The servers that showed only a later record. Bound: the writers of the epochs in which the request was made. */
  readonly #unproven = new Set<string>();
  /** The latest record that a server returned. */
  record: RegisterRecord | undefined;
  /** Earlier proposals of the same client. Bound: one per writer that refuses the request. */
  readonly open: Proposal[] = [];
  /** Whether more than f servers refused with a later record. Releases up to 0.4.0 do not always show the rival. */
  isVouchedFor = false;

  constructor(proposal: Proposal, known: Known) {
    this.#proposal = proposal;
    this.#known = known;
  }

  /** Records the valid parts of a refusal. Returns whether they prove that this key has signed another proposal. */
  accept(member: number, { record, open }: RegisterState, trust: Trust): boolean {
    const isRecord = record !== undefined && this.#isNew(record) && this.#isValid(record, trust);
    if (isRecord && (this.record === undefined || isLater(record.at, this.record.at)))
      this.record = record;
    const isOpen =
      open !== undefined && this.#isRival(open) && isSignedFor(open.group, open, trust.verifier);
    if (isOpen) this.open.push(open);
    if (isRecord) this.#countRefusal(member, trust);
    return isOpen || (isRecord && this.#isRival(record));
  }

  #countRefusal(member: number, { network }: Trust): void {
    const prefix = `${network.epoch} `;
    const inEpoch = [...this.#unproven.add(`${prefix}${member}`)].filter((key) =>
      key.startsWith(prefix),
    );
    this.isVouchedFor ||= inEpoch.length > network.faults.f;
  }

  #isNew({ name, group, at }: Proposal): boolean {
    const { baseTime, floor } = this.#known;
    const isSameRegister = name === this.#proposal.name && group === this.#proposal.group;
    return isSameRegister && isLater(at, baseTime) && at.n > floor;
  }

  #isRival(other: Proposal): boolean {
    const { id, at } = this.#proposal;
    return this.#isNew(other) && other.at.client === at.client && other.id !== id;
  }

  #isValid(record: RegisterRecord, trust: Trust): boolean {
    const isKnown = this.record !== undefined && isSameCopy(this.record, record);
    return isKnown || isValidRecord(trust, record);
  }
}
