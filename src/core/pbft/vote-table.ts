import type { Author } from "../base/index.ts";
import type { Received } from "./agreement.ts";
import type { VoteMessage } from "./messages.ts";
import type { Proposal, ProvenRoundChange } from "./proposal.ts";
import type { SignedBallot, Vote } from "./vote.ts";

/** The messages of one writer at one height: of each kind, the first of the highest round. */
interface Cell {
  readonly height: number;
  proposal?: Proposal;
  prepare?: SignedBallot;
  commit?: SignedBallot;
  roundChange?: ProvenRoundChange;
}

/** Heights that are kept for each writer. A host that trails by fewer needs no repetition to follow. */
const heightsKept = 4;

/** The newest votes of each writer, unverified. A writer can only overwrite its own. */
export class VoteTable {
  readonly #self: Author;
  readonly #onInvalid: (sender: Author) => void;
  /** Bound: {@link heightsKept} cells for each writer, by height modulo that number. */
  readonly #rows = new Map<Author, (Cell | undefined)[]>();
  /** Bound: the messages in the cells. */
  readonly #validity = new WeakMap<object, boolean>();
  /** The last result of {@link at}, until a cell changes. Every rule asks for it after every input. */
  #view: { readonly height: number; readonly received: Received } | undefined;

  constructor(self: Author, onInvalid: (sender: Author) => void) {
    this.#self = self;
    this.#onInvalid = onInvalid;
    this.#rows.set(self, []);
  }

  /** The number of messages, and its limit for `writers` writers. */
  bounds(writers: number): { readonly size: number; readonly most: number } {
    const cells = [...this.#rows.values()].flat();
    const messages = cells.flatMap((one) => [
      one?.proposal,
      one?.prepare,
      one?.commit,
      one?.roundChange,
    ]);
    return { size: messages.filter(Boolean).length, most: 4 * heightsKept * writers };
  }

  /** Keeps a message, unless its sender has sent a later one of that kind. */
  add(message: VoteMessage): void {
    const { author, height, round } = message.vote;
    const row = this.#rows.get(author) ?? [];
    this.#rows.set(author, row);
    const stored = row[height % heightsKept];
    if (stored !== undefined && stored.height > height) return;
    const cell = stored?.height === height ? stored : { height };
    row[height % heightsKept] = cell;
    this.#view = undefined;
    store(cell, message, (known) => known === undefined || known.round < round);
  }

  /** Forgets the messages of a peer that has a new link. It may have lost its disk, and repeats what matters. */
  clear(peer: Author): void {
    this.#rows.delete(peer);
    this.#view = undefined;
  }

  #cell(author: Author, height: number): Cell | undefined {
    const cell = this.#rows.get(author)?.[height % heightsKept];
    return cell?.height === height ? cell : undefined;
  }

  /** The votes of a writer at a height. */
  votesOf(author: Author, height: number): readonly Vote[] {
    const cell = this.#cell(author, height);
    return [cell?.prepare, cell?.commit, cell?.roundChange?.vote].filter(
      (vote) => vote !== undefined,
    );
  }

  /** The messages of a height. This writer's own come first, since they need no check. */
  at(height: number): Received {
    if (this.#view?.height !== height) this.#view = { height, received: this.#collect(height) };
    return this.#view.received;
  }

  #collect(height: number): Received {
    const cells = [...this.#rows.keys()].flatMap((author) => this.#cell(author, height) ?? []);
    return {
      proposals: cells.flatMap(({ proposal }) => proposal ?? []),
      prepares: cells.flatMap(({ prepare }) => prepare ?? []),
      commits: cells.flatMap(({ commit }) => commit ?? []),
      roundChanges: cells.flatMap(({ roundChange }) => roundChange ?? []),
      check: (sender, message, verify) => this.#check(sender, message, verify),
    };
  }

  /** Verifies a message once. An invalid one keeps its place, so its sender gets no second attempt in that round. */
  #check(sender: Author, message: object, verify: () => boolean): boolean {
    const known = sender === this.#self || this.#validity.get(message);
    if (known !== undefined) return known;
    const isValid = verify();
    this.#validity.set(message, isValid);
    if (!isValid) this.#onInvalid(sender);
    return isValid;
  }
}

function store(cell: Cell, message: VoteMessage, replaces: (known?: Vote) => boolean): void {
  if (message.type === "round-change") {
    if (replaces(cell.roundChange?.vote)) cell.roundChange = message;
    return;
  }
  if (message.type === "proposal" && replaces(cell.proposal?.vote)) cell.proposal = message;
  if (replaces(cell[message.vote.phase])) cell[message.vote.phase] = message.vote;
}
