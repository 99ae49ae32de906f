import { Author, type Digest } from "../../src/core/base/index.ts";
import {
  type Header,
  type PbftMessage,
  type ProvenRoundChange,
  readRequest,
  type SignedBallot,
  type Status,
  type Vote,
} from "../../src/core/pbft/index.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import { readMessage, signContextOf } from "./pbft-adversaries.ts";

/** Items that it keeps under one key. */
const keptMax = 64;

/** Lists of distinct items, by key. */
class Lists<T> {
  readonly #lists = new Map<string, Map<string, T>>();

  add(key: string, id: string, item: T): void {
    const list = this.#lists.get(key) ?? new Map<string, T>();
    // The newest comes last.
    list.delete(id);
    if (list.size < keptMax) this.#lists.set(key, list.set(id, item));
  }

  get(key: string): readonly T[] {
    return [...(this.#lists.get(key)?.values() ?? [])];
  }
}

/** What an adversary that reads all links knows of the messages of PBFT. */
export class PbftObserver {
  readonly #world: WorldContext;
  readonly #headers = new Lists<Header>();
  readonly #votes = new Lists<Vote>();
  readonly #roundChanges = new Lists<ProvenRoundChange>();
  readonly #requests = new Lists<Digest>();
  readonly #statuses = new Map<Author, Status>();
  #lastFrame: Uint8Array | undefined;
  /** The last response to a fetch. */
  records: readonly Uint8Array[] = [];

  constructor(world: WorldContext) {
    this.#world = world;
    const previous = world.links.onFrame;
    world.links.onFrame = (event) => {
      previous(event);
      const message = event.frame === this.#lastFrame ? undefined : readMessage(event.frame);
      this.#lastFrame = event.frame;
      if (message !== undefined)
        this.#add(Author(Number.parseInt(event.from.slice(1), 10)), message);
    };
  }

  #add(sender: Author, message: PbftMessage): void {
    if ("header" in message)
      this.#headers.add(`${message.header.index}`, message.header.digest, message.header);
    if (message.type === "status") this.#statuses.set(sender, message);
    if (message.type === "records") this.records = message.records;
    if (message.type === "request") this.#addRequest(sender, message.wire);
    if (!("vote" in message) || this.#world.isByzantine(sender)) return;
    const { vote } = message;
    this.#votes.add(`${vote.height}`, `${sender} ${vote.phase} ${vote.round}`, vote);
    if (message.type === "round-change")
      this.#roundChanges.add(`${vote.height} ${vote.round}`, `${sender}`, message);
  }

  #addRequest(sender: Author, wire: Uint8Array): void {
    const request = readRequest(wire, signContextOf(this.#world, sender).config);
    if (!request.ok) return;
    const { author, number, digest } = request.value;
    this.#requests.add(`${author} ${number}`, digest, digest);
  }

  /** The headers that were proposed for a height, the newest last. */
  headersAt(height: number): readonly Header[] {
    return this.#headers.get(`${height}`);
  }

  /** The honest votes of a phase. */
  ballots(phase: SignedBallot["phase"], height: number): readonly SignedBallot[] {
    return this.#votes
      .get(`${height}`)
      .filter((vote): vote is SignedBallot => vote.phase === phase);
  }

  votesOf(author: Author, height: number): readonly Vote[] {
    return this.#votes.get(`${height}`).filter((vote) => vote.author === author);
  }

  /** The honest round changes to a round. */
  roundChanges(height: number, round: number): readonly ProvenRoundChange[] {
    return this.#roundChanges.get(`${height} ${round}`);
  }

  /** The digests of the requests that an author has signed with a number. */
  requestsOf(author: Author, number: number): readonly Digest[] {
    return this.#requests.get(`${author} ${number}`);
  }

  statusOf(author: Author): Status | undefined {
    return this.#statuses.get(author);
  }
}
