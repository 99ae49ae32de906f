import { type Author, assert, limits, ok, type Result } from "../base/index.ts";
import type { BlockSynchroniser } from "../broadcast/index.ts";
import type { Verifier } from "../crypto/index.ts";
import {
  claimedRef,
  type DagConfig,
  type InvalidBlock,
  type Ref,
  type SignedHeader,
  sameRef,
  type VerifiedBlock,
  verifyBlock,
  verifySignedHeader,
} from "./block.ts";
import { type CommitRange, verifyCommitRange } from "./commit-range.ts";
import type { DagInput } from "./effects.ts";
import type { DagMachine } from "./machine.ts";
import { type DagMisbehaviour, proveEquivocation, proveInvalidBlock } from "./misbehaviour.ts";

/** The stream of its own blocks that a writer pushes over its link. */
export interface Stream {
  readonly author: Author;
  /** The writer has completed the handshake, so it receives this host's blocks. */
  hasHandshake: boolean;
  lastPushedRound: number;
}

/** What to do about a message from a peer. */
export type IntakeResult =
  | { readonly kind: "input"; readonly input: DagInput }
  | { readonly kind: "fault"; readonly code: string; readonly detail: string }
  | { readonly kind: "misbehaviour"; readonly proof: DagMisbehaviour }
  | { readonly kind: "dropped"; readonly code: string }
  /** To broadcast: these blocks may have twins that no block references. */
  | { readonly kind: "seen"; readonly refs: readonly Ref[] }
  | { readonly kind: "reply"; readonly wires: readonly Uint8Array[] };

const fault = (code: string, detail = ""): IntakeResult => ({ kind: "fault", code, detail });

/** Verifies blocks and commits from peers before they reach the state machine. */
export class Intake {
  readonly #context: { readonly config: DagConfig; readonly verifier: Verifier };
  readonly #dag: DagMachine;
  readonly #synchroniser: BlockSynchroniser<Ref>;

  constructor(deps: {
    readonly config: DagConfig;
    readonly verifier: Verifier;
    readonly dag: DagMachine;
    readonly synchroniser: BlockSynchroniser<Ref>;
  }) {
    this.#context = deps;
    this.#dag = deps.dag;
    this.#synchroniser = deps.synchroniser;
  }

  /** Returns the block that a header names; `undefined` unless `author` signed it. */
  verifiedRef(signed: SignedHeader | undefined, author: Author): Ref | undefined {
    if (signed === undefined) return undefined;
    const verified = verifySignedHeader(signed, this.#context.config, this.#context.verifier);
    return verified.ok && verified.value.ref.author === author ? verified.value.ref : undefined;
  }

  /**
   * Processes a pushed block. A stream carries only its sender's own blocks, each once and in order of rounds. Relayed
   * blocks may arrive after later ones.
   */
  *onPushed(stream: Stream, wire: Uint8Array, isRelayed = false): Generator<IntakeResult> {
    const verified = verifyBlock(wire, this.#context.config, this.#context.verifier);
    if (!verified.ok) return yield* rejectInvalid(wire, verified.error);
    const block = verified.value;
    if (block.ref.author !== stream.author) return yield fault("NOT_OWN_BLOCK");
    if (!isRelayed) {
      const isRepeated = block.ref.round <= stream.lastPushedRound;
      stream.lastPushedRound = Math.max(stream.lastPushedRound, block.ref.round);
      if (isRepeated) yield fault("REPEATED_ROUND");
    }
    yield {
      kind: "input",
      input: { type: "block", block, from: stream.author, delivery: "pushed" },
    };
    // An honest writer builds on its own last block. One that skips it may have sent a twin to others.
    const refs = this.#dag.blocks.skippedBy(block).slice(0, limits.fetchRefsMax);
    if (refs.length === 0) return;
    assert(
      refs.every(({ round }) => round < block.ref.round),
      "only earlier blocks are skipped",
    );
    this.#synchroniser.onBroadcastRequest();
    yield { kind: "seen", refs };
  }

  /**
   * Handles a peer's report of blocks that their author does not build on. Replies with a twin of one, if any is known.
   */
  *onSeen(refs: readonly Ref[]): Generator<IntakeResult> {
    const wires = refs.flatMap((ref) => this.#dag.blocks.twinOf(ref)?.wire ?? []).slice(0, 1);
    if (wires.length > 0) yield { kind: "reply", wires };
  }

  /** Processes the response to a fetch. An unwanted block costs only a hash; an invalid one ends the processing. */
  *onFetched(peer: Author, wires: readonly Uint8Array[]): Generator<IntakeResult> {
    if (!this.#synchroniser.settleRequest(peer)) return yield fault("NOT_ASKED");
    for (const wire of wires) {
      const claimed = claimedRef(wire);
      const isUseful =
        claimed === undefined ||
        this.#dag.admission.isWanted(claimed) ||
        this.#dag.blocks.twinOf(claimed) !== undefined;
      if (!isUseful) {
        yield { kind: "dropped", code: "NOT_WANTED" };
        continue;
      }
      const verified = verifyBlock(wire, this.#context.config, this.#context.verifier);
      if (!verified.ok) return yield* rejectInvalid(wire, verified.error);
      assert(
        claimed !== undefined && sameRef(claimed, verified.value.ref),
        "a valid block is the one that it claims to be",
      );
      if (!this.#dag.admission.isWanted(verified.value.ref)) yield this.#onUnwanted(verified.value);
      else
        yield {
          kind: "input",
          input: { type: "block", block: verified.value, from: peer, delivery: "fetched" },
        };
    }
  }

  /** Drops an unwanted block, unless it proves that its author equivocated. */
  #onUnwanted(block: VerifiedBlock): IntakeResult {
    const twin = this.#dag.blocks.twinOf(block.ref);
    if (twin === undefined) return { kind: "dropped", code: "NOT_WANTED" };
    const { author, round } = block.ref;
    const { epoch } = this.#context.config;
    const twins = { author, epoch, round, first: twin.signed, second: block.signed };
    return { kind: "misbehaviour", proof: proveEquivocation(twins) };
  }

  /** Verifies the new commits of a range; `undefined` if it has none. Error codes: those of {@link verifyCommitRange}. */
  onRange(range: CommitRange): Result<DagInput | undefined> {
    const last = this.#dag.lastCommit;
    const commits = range.commits.filter(({ commit }) => commit.index > last.index);
    // The response is empty, or this host has meanwhile made the commits that came with blocks.
    if (commits[0]?.blocks === undefined) return ok(undefined);
    const verified = verifyCommitRange({ ...range, commits }, last, this.#context);
    if (!verified.ok) return verified;
    // Tips that were dropped while this host lagged are requested from now on.
    this.#synchroniser.scheduleCheck();
    return ok({ type: "certified", ...verified.value });
  }
}

function* rejectInvalid(wire: Uint8Array, error: InvalidBlock): Generator<IntakeResult> {
  const proof = proveInvalidBlock(wire, error);
  if (proof !== undefined) yield { kind: "misbehaviour", proof };
  yield fault(error.code, error.detail);
}
