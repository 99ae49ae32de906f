import { defined } from "../../src/core/base/index.ts";
import {
  type Action,
  changeRound,
  commit,
  decide,
  type Header,
  justify,
  leaderOf,
  type Proposal,
  prepare,
  propose,
  type Received,
  validProposal,
} from "../../src/core/pbft/index.ts";
import { Adversary } from "./adversary.ts";
import { AgreementModel, describeVote, type LocalState, type Scope } from "./agreement-model.ts";

/** The result of an exploration. */
export interface Exploration {
  readonly states: number;
  /** States in which some writer can decide. */
  readonly decided: number;
  /** The first violation, with the votes of each honest writer. */
  readonly failure: string | undefined;
}

type GlobalState = readonly LocalState[];

/** The votes on which a result depends. `name` tells selections apart. */
interface Selection {
  readonly name: string;
  readonly includes: (action: Action) => boolean;
}

const ofPhase = (name: Action["type"]): Selection => ({
  name,
  includes: ({ type }) => type === name,
});

/** The votes that can justify a proposal in a round. */
const before = (round: number): Selection => ({
  name: `before ${round}`,
  includes: ({ type, vote }) =>
    type === "round-change" ? vote.round <= round : type === "prepare" && vote.round < round,
});

/** A host, too, verifies each message only once. */
const verdicts = new WeakMap<object, boolean>();

const nothing: Received = {
  proposals: [],
  prepares: [],
  commits: [],
  roundChanges: [],
  check: (_sender, message, verify) => verdicts.getOrInsertComputed(message, verify),
};

/** One state in this many is also checked for progress. */
const progressEvery = 16;

/**
 * Visits every state that the rules of agreement can reach at one height, while the network delivers, delays or loses any
 * message, and the Byzantine writers send anything. A writer restarts from its log before each step. It checks that at
 * most one header can be decided, and that the honest writers alone then decide in the next round with an honest leader.
 */
export function exploreAgreement(scope: Scope): Exploration {
  return new Explorer(new AgreementModel(scope)).run();
}

class Explorer {
  readonly #model: AgreementModel;
  /** A question, with the votes on which its result depends → that result. */
  readonly #results = new Map<string, unknown>();
  /** What follows from one writer's state and a cause alone. Many global states share it. */
  readonly #byLocal = new Map<LocalState, Map<unknown, unknown>>();
  /** A list of votes → a small number. */
  readonly #voteIds = new Map<string, number>();

  constructor(model: AgreementModel) {
    this.#model = model;
  }

  run(): Exploration {
    const model = this.#model;
    const queue: GlobalState[] = [model.honest.map((author) => model.local(author, []))];
    const keyOf = (global: GlobalState): string => global.map(({ id }) => id).join();
    const seen = new Set(queue.map(keyOf));
    let decided = 0;
    for (const [i, global] of queue.entries()) {
      const headers = this.#decidable(global);
      decided += Math.min(1, headers.length);
      const failure = this.#violation(global, headers, i % progressEvery === 0);
      if (failure !== undefined)
        return {
          states: i,
          decided,
          failure: `${failure}: ${global.map(({ key }) => key).join("; ")}`,
        };
      for (const next of this.#successors(global))
        if (seen.size < seen.add(keyOf(next)).size) queue.push(next);
    }
    return { states: queue.length, decided, failure: undefined };
  }

  #violation(
    global: GlobalState,
    decidable: readonly Header[],
    isSampled: boolean,
  ): string | undefined {
    if (decidable.length > 1) return "two headers can be decided";
    if (!isSampled || global.length < this.#model.config.quorum) return undefined;
    const header = this.#finish(global);
    if (header === undefined) return "the honest writers do not decide";
    const isOther = decidable.some(({ digest }) => digest !== header.digest);
    return isOther ? "the honest writers decide another header" : undefined;
  }

  #perLocal<T>(local: LocalState, cause: unknown, compute: () => T): T {
    const results = this.#byLocal.getOrInsertComputed(local, () => new Map());
    return results.getOrInsertComputed(cause, compute) as T;
  }

  #after(local: LocalState, action: Action): LocalState {
    return this.#perLocal(local, action, () =>
      this.#model.local(local.author, [...local.actions, action]),
    );
  }

  /** Computes a result once for all states that have the same selected votes. */
  #once<T>(
    question: string,
    { global, votes }: { global: GlobalState; votes: Selection },
    compute: (adversary: Adversary) => T,
  ): T {
    const idOf = (local: LocalState): number =>
      this.#perLocal(local, votes.name, () => {
        const text = local.actions.filter(votes.includes).map(({ vote }) => describeVote(vote));
        return this.#voteIds.getOrInsert(text.join(), this.#voteIds.size);
      });
    return this.#results.getOrInsertComputed(`${question} ${global.map(idOf).join()}`, () => {
      const sent = global.flatMap(({ actions }) => actions.filter(votes.includes));
      return compute(new Adversary(this.#model, sent));
    }) as T;
  }

  #decidable(global: GlobalState): readonly Header[] {
    const model = this.#model;
    return this.#once("decide", { global, votes: ofPhase("commit") }, (adversary) => {
      const { author } = defined(global[0], "a writer is honest");
      const { state } = model.local(author, []);
      return model.values.flat().filter((header) =>
        model.rounds.some((round) => {
          const commits = adversary.ballots("commit", round, header);
          const proposals = [{ header } as Proposal];
          return decide(state, { ...nothing, commits, proposals }, model.contextOf(author));
        }),
      );
    });
  }

  *#successors(global: GlobalState): Generator<GlobalState> {
    const model = this.#model;
    for (const [i, local] of global.entries()) {
      const { author, state } = local;
      const roundChanges = this.#perLocal(local, "later rounds", () =>
        model.rounds
          .slice(state.round + 1)
          .map((round) => changeRound(state, round, model.contextOf(author))),
      );
      const votes =
        state.prepare === undefined ? this.#prepares(local, global) : this.#commits(local, global);
      for (const action of [...roundChanges, ...votes])
        yield global.with(i, this.#after(local, action));
    }
  }

  #commits({ id, author, state }: LocalState, global: GlobalState): readonly Action[] {
    const { header } = defined(state.prepare, "it has accepted a proposal").proposal;
    return this.#once(`commit ${id}`, { global, votes: ofPhase("prepare") }, (adversary) => {
      const received = { ...nothing, prepares: adversary.ballots("prepare", state.round, header) };
      return [commit(state, received, this.#model.contextOf(author)) ?? []].flat();
    });
  }

  #prepares(local: LocalState, global: GlobalState): readonly Action[] {
    const { author, state } = local;
    const leader = leaderOf(state.last, state.round);
    if (leader === author) return this.#ownProposals(local, global);
    const proposals = this.#model.isByzantine(leader)
      ? this.#forgedProposals(local, global)
      : global.flatMap(({ actions }) =>
          actions.flatMap((action) =>
            action.type === "prepare" && action.vote.author === leader ? action.proposal : [],
          ),
        );
    return proposals.flatMap((proposal) =>
      this.#perLocal(local, proposal, () => {
        const context = this.#model.contextOf(author);
        const valid = validProposal(state, { ...nothing, proposals: [proposal] }, context);
        return valid === undefined ? [] : prepare(state, valid, context);
      }),
    );
  }

  /** For each header, a proposal of the Byzantine leader that passes, if there is one. */
  #forgedProposals({ author, state }: LocalState, global: GlobalState): readonly Proposal[] {
    const { last, round } = state;
    const context = this.#model.contextOf(author);
    const isAccepted = (proposal: Proposal): boolean =>
      validProposal(state, { ...nothing, proposals: [proposal] }, context) !== undefined;
    return this.#once(`forge ${round}`, { global, votes: before(round) }, (adversary) =>
      this.#model.values.flat().flatMap((header) => {
        for (const proposal of adversary.proposals(leaderOf(last, round), round, header))
          if (isAccepted(proposal)) return proposal;
        return [];
      }),
    );
  }

  /** The proposals of an honest leader, one for each header that some set of round changes makes it choose. */
  #ownProposals({ author, state }: LocalState, global: GlobalState): readonly Action[] {
    return this.#once(
      `propose ${state.round}`,
      { global, votes: before(state.round) },
      (adversary) => {
        const context = this.#model.contextOf(author);
        const fresh = this.#model.value(state.round, 0);
        const actions = new Map<string, Action>();
        for (const roundChanges of adversary.roundChanges(state.round)) {
          const justification = justify(state, { ...nothing, roundChanges }, context);
          const header = justification?.prepared?.header ?? fresh;
          if (justification !== undefined && !actions.has(header.digest))
            actions.set(header.digest, propose(state, header, justification, context));
        }
        return [...actions.values()];
      },
    );
  }

  /** Lets the honest writers alone run a later round with an honest leader. Returns what they decide. */
  #finish(global: GlobalState): Header | undefined {
    const model = this.#model;
    let round = model.rounds.length;
    while (model.isByzantine(leaderOf(model.last, round))) round++;
    const contextOf = ({ author }: LocalState) => model.contextOf(author);
    const changes = global.map((local) => changeRound(local.state, round, contextOf(local)));
    const roundChanges = changes.flatMap((action) =>
      action.type === "round-change" ? action : [],
    );
    const context = model.contextOf(leaderOf(model.last, round));
    const entered = { last: model.last, round };
    const justification = justify(entered, { ...nothing, roundChanges }, context);
    if (justification === undefined) return undefined;
    const header = justification.prepared?.header ?? model.value(round, 0);
    const proposed = propose(entered, header, justification, context);
    const proposals = proposed.type === "prepare" ? [proposed.proposal] : [];
    const proposal = validProposal(entered, { ...nothing, proposals }, context);
    if (proposal === undefined) return undefined;
    const prepared = global
      .map((local) => prepare(entered, proposal, contextOf(local)))
      .filter((action) => action.type === "prepare");
    const prepares = prepared.map(({ vote }) => vote);
    const commits = prepared
      .map((action) =>
        commit(
          { ...entered, prepare: action },
          { ...nothing, prepares },
          model.contextOf(action.vote.author),
        ),
      )
      .flatMap((action) => (action?.type === "commit" ? action.vote : []));
    return decide(entered, { ...nothing, proposals, commits }, context)?.header;
  }
}
