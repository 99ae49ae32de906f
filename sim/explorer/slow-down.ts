import { type Author, Digest, type Prng } from "../../src/core/base/index.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import {
  decodeMessage,
  encodeMessage,
  leaderOf,
  type PbftMessage,
  type RequestName,
  readRequest,
  roundChangeWith,
  type SignContext,
  segmentsOf,
  signRequest,
} from "../../src/core/pbft/index.ts";

/** A frame, and the time for which its sender holds it back. */
export interface Delayed {
  readonly frame: Uint8Array;
  readonly delayMs: number;
}

const types = [
  "request",
  "stored",
  "records",
  "proposal",
  "prepare",
  "commit",
  "round-change",
  "decision",
] as const;
/** Numbers of requests whose versions it remembers. */
const numbersKept = 8;

/**
 * What a faulty writer does to its messages to slow the others down, without ever being convicted. Each seed draws for
 * every type of message and every recipient whether it is sent, dropped or delayed, which version of a request each
 * recipient gets, and which requests the writer claims to have.
 */
export class SlowDown {
  /** The size of the messages that it submits without pause; 0 if it submits none. */
  readonly messageBytes: number;
  readonly #random: Prng;
  readonly #signer: SignContext;
  /** Type and recipient → delay; infinite if the message is dropped. */
  readonly #delaysMs = new Map<string, number>();
  readonly #versionCount: number;
  readonly #claims: "true" | "the leader's version" | "invented";
  #nextLeader = 0;
  /** Number of an own request → the digests of its versions. */
  readonly #versions = new Map<number, Digest[]>();

  constructor(random: Prng, signer: SignContext) {
    this.#random = random;
    this.#signer = signer;
    const { length: n } = signer.config.keys;
    this.messageBytes = this.#pick([0, 8, 8, 12_000, 450_000, 450_000]);
    this.#versionCount = this.messageBytes < 100_000 ? this.#pick([1, n, n]) : 1;
    this.#claims = this.#pick(["true", "the leader's version", "invented"] as const);
    // Without its votes, every honest writer is needed.
    const abstains = random.chance(0.5);
    for (const type of types) this.#drawDelays(type, abstains && type !== "request");
  }

  #drawDelays(type: (typeof types)[number], isSilent: boolean): void {
    const never = Number.POSITIVE_INFINITY;
    const isRequest = type === "request";
    const usual = isRequest ? 0 : this.#pick([0, never]);
    const some = this.#pick(isRequest ? [0, never] : [0, 0, 700, never]);
    for (const peer of this.#signer.config.keys.keys()) {
      const delayMs = this.#random.chance(0.6) ? usual : some;
      this.#delaysMs.set(`${type} ${peer}`, isSilent ? never : delayMs);
    }
  }

  /** From now on, only its statuses and requests are sent. */
  abstain(): void {
    for (const type of types) this.#drawDelays(type, type !== "request");
  }

  /** Returns a frame that announces a round. */
  roundChange(height: number, round: number): Uint8Array {
    return encodeMessage(roundChangeWith(null, { height, round }, this.#signer));
  }

  /** Learns the next leader from a proposal. */
  onReceived(frame: Uint8Array): void {
    const message = decodeMessage(frame);
    if (message.ok && message.value.type === "proposal")
      this.#nextLeader = leaderOf(message.value.header, 0);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  /** Returns what a peer gets instead of a frame. */
  alter(frame: Uint8Array, peer: Author): readonly Delayed[] {
    const message = decodeMessage(frame);
    if (!message.ok) return [];
    const altered = this.#forge(message.value, peer);
    const delayMs = this.#delaysMs.get(`${message.value.type} ${peer}`) ?? 0;
    return Number.isFinite(delayMs)
      ? altered.map((one) => ({ frame: encodeMessage(one), delayMs }))
      : [];
  }

  #forge(message: PbftMessage, peer: Author): readonly PbftMessage[] {
    if (message.type === "request") return [this.#version(message.wire, peer), ...this.#reports()];
    if (message.type !== "status") return [message];
    // Its own instance does not know the forged round changes, and starts to recover once it sees one.
    const status = { ...message, isRecovering: false };
    if (this.#claims === "true") return [status];
    // It never admits that a fetch is over, unless it wants further ones.
    const served = this.#claims === "invented" ? message.served : 0;
    return [{ ...status, served, stored: message.stored.map((name) => this.#claim(name)) }];
  }

  #version(wire: Uint8Array, peer: Author): PbftMessage {
    const genuine = readRequest(wire, this.#signer.config);
    if (!genuine.ok) return { type: "request", wire };
    const { number } = genuine.value;
    const segments = segmentsOf(genuine.value);
    const versions = Array.from({ length: this.#versionCount }, (_, i) =>
      i === 0
        ? genuine.value
        : signRequest({ number, segments, nonce: new Uint8Array(16).fill(i) }, this.#signer),
    );
    this.#versions.set(
      number,
      versions.map(({ digest }) => digest),
    );
    this.#versions.delete(number - numbersKept);
    return { type: "request", wire: versions[peer % versions.length]?.wire ?? wire };
  }

  /** False reports that follow a request at once. */
  #reports(): readonly PbftMessage[] {
    if (this.#claims === "true") return [];
    const number = [...this.#versions.keys()].at(-1) ?? 1;
    const name = this.#claim({ author: this.#signer.self, number, digest: Digest(sha256Text("")) });
    return [{ type: "stored", ...name }];
  }

  #claim(name: RequestName): RequestName {
    if (this.#claims === "invented")
      return { ...name, digest: Digest(sha256Text(`${this.#random.next()}`)) };
    const versions =
      name.author === this.#signer.self ? this.#versions.get(name.number) : undefined;
    return { ...name, digest: versions?.[this.#nextLeader % versions.length] ?? name.digest };
  }
}
