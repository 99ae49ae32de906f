import {
  defined,
  type Fault,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import { bytes, encode, fields, read, type Shape, text } from "../../../core/codec/index.ts";
import {
  epochOf,
  joinRequestValue,
  lineageOf,
  type Network,
  signJoinRequest,
} from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  encodeBase,
  isAliveAfter,
  isKeysRequestSigned,
  readRefounding,
  refoundingScope,
  verifyHop,
} from "../../../core/proof/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { call, checkpointEndpoint, contestEndpoint } from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { WriterRole } from "../loop/index.ts";
import {
  type Archive,
  decideContest,
  isContestDecided,
  readContest,
  readHops,
  storeContest,
} from "../store/index.ts";
import type { Heads, HopGate } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { freshKeys, hasEntered } from "./epoch-keys.ts";

/** Interval at which hosts of a refounded network poll the committee that was declared lost, milliseconds. */
const pollEveryMs = { firstEpoch: 10_000, later: 30_000 };

/** A refounding, and a checkpoint that contradicts it. */
const contestShape: Shape<readonly [Uint8Array, string]> = (value, what) => {
  const [document, note] = fields(2)(value, what);
  return [
    bytes(limits.hopBytesMax)(document, `${what}.document`),
    text(limits.noteBytesMax)(note, `${what}.note`),
  ];
};

interface RefoundingDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly hops: HopGate;
  readonly store: { readonly state: StateStore; readonly awaitsSplit: boolean };
  readonly writer: Pick<WriterRole, "vitals"> | undefined;
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
  readonly advanceEpoch: () => void;
}

/**
 * Accepts the refounding of a network whose committee is lost, and stops the network if that committee turns out to be
 * alive.
 */
export class RefoundingService implements Service {
  readonly #deps: RefoundingDeps;
  /** Administrators may ask at the same time, and the keys are created once. */
  #offering: Promise<unknown> = Promise.resolve();

  constructor(deps: RefoundingDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    const { network, store, writer, fatal } = this.#deps;
    // A host that stopped because of a contest keeps polling, to inform hosts that return later.
    if (writer === undefined && readContest(store.state) === undefined) return;
    for (const refounded of lineageOf(network)) {
      const document = refounded.parent?.at.refounded?.document;
      if (document === undefined || isContestDecided(store.state, document)) continue;
      const poll = (): Promise<void> => this.#pollLostCommittee(refounded, signal).catch(fatal);
      const everyMs = refounded === network ? pollEveryMs.firstEpoch : pollEveryMs.later;
      void poll().then(() => every(everyMs, signal, poll));
    }
  }

  /**
   * Returns this host's newest certified checkpoint and the last commit that it covers. The network can be refounded
   * from there.
   */
  base(): Uint8Array | undefined {
    const { archive, heads, network } = this.#deps;
    const last = heads.newest && archive.lastCommit(heads.newest);
    return last && encodeBase(network.epoch, last);
  }

  /**
   * Returns the fresh keys and the addresses with which a refounding of the newest epoch can keep this writer. It signs
   * with them under one document only. Error codes: NOT_ADMINISTRATOR, NOT_A_WRITER, CONFLICT.
   */
  async offerKeys(request: Uint8Array): Promise<Result<Uint8Array>> {
    const { hops, verifier, nodeKey, keysDirectory, store } = this.#deps;
    const network = hops.newest;
    const { group, epoch } = network;
    if (!isKeysRequestSigned({ network, verifier }, request))
      return fail(
        "NOT_ADMINISTRATOR",
        `no administrator has signed this request for epoch ${epoch}`,
      );
    const self = network.writers.find((writer) => writer.nodeKey === nodeKey.publicKey);
    if (self === undefined) return fail("NOT_A_WRITER", `this host is no writer of epoch ${epoch}`);
    if (await hasEntered(keysDirectory, { group, epoch: epoch + 1 }))
      return fail("CONFLICT", `this writer has signed in another epoch ${epoch + 1}`);
    if (store.awaitsSplit) return fail("CONFLICT", "this writer has signed a split");
    const scope = refoundingScope(network);
    const creating = this.#offering.then(() =>
      freshKeys(keysDirectory, { group: scope, epoch: epoch + 1 }),
    );
    this.#offering = creating.catch(() => undefined);
    const { block, cosign } = await creating;
    const member = { ...self, blockKey: block.publicKey, cosignKey: cosign.publicKey };
    const signers = { node: nodeKey.signer, block: block.signer, cosign: cosign.signer };
    return ok(encode(joinRequestValue(signJoinRequest(scope, member, signers))));
  }

  /**
   * Accepts the administrators' declaration that the committee is lost, and advances to the refounded network. Refuses
   * if this host has a later checkpoint of that committee; if it also still signs, it stops. Error codes: those of {@link
   * readRefounding}; TOO_LONG, TOO_FEW_SIGNATURES, BAD_CHANGE, REFOUNDED_EARLIER.
   */
  async accept(wire: Uint8Array): Promise<Result<{ readonly epoch: number }>> {
    const { hops, verifier, heads, writer } = this.#deps;
    const network = hops.newest;
    if (wire.length > limits.hopBytesMax)
      return fail("TOO_LONG", "clients could not read a document of this length");
    const refounding = readRefounding({ network, verifier }, wire);
    if (!refounding.ok) return this.#confirm(wire, refounding.error);
    const next = refounding.value.network;
    if (next === undefined)
      return fail(
        "TOO_FEW_SIGNATURES",
        `${refounding.value.signers.length} administrators have signed it`,
      );
    const fault = hops.refoundingFault(next);
    if (fault !== undefined) return { ok: false, error: fault };
    const note = heads.newest?.note;
    if (note !== undefined && isAliveAfter(next, note, verifier)) {
      if (writer?.vitals.isSigning === true) this.#contest(next, note);
      return fail(
        "REFOUNDED_EARLIER",
        `this host has a checkpoint that was certified after leaf ${next.parent?.at.size}; refound the network from this host`,
      );
    }
    const adopted = await hops.adopt([{ from: network, to: next, wire }]);
    return this.#confirm(
      wire,
      adopted.fault ?? {
        code: "OTHER_EPOCH",
        detail: "this host is changing its epoch; try again",
      },
    );
  }

  /** Acknowledges a document if it is applied, and once that is durable. */
  async #confirm(wire: Uint8Array, otherwise: Fault): Promise<Result<{ readonly epoch: number }>> {
    const { store, hops } = this.#deps;
    if (!this.#isApplied(wire)) return { ok: false, error: otherwise };
    await store.state.flushed();
    return ok({ epoch: hops.newest.epoch });
  }

  /**
   * Makes the host reopen its epoch with what was just stored. Resolves once that is durable, and so may be
   * acknowledged.
   */
  #applyStored(): Promise<void> {
    const { store, advanceEpoch } = this.#deps;
    setImmediate(advanceEpoch);
    return store.state.flushed();
  }

  /** Whether the newest epoch began with the same refounding: administrators who sign together all send it. */
  #isApplied(wire: Uint8Array): boolean {
    const {
      hops: { newest: network },
      verifier,
    } = this.#deps;
    const previous = epochOf(network, network.epoch - 1);
    const refounding = previous && readRefounding({ network: previous, verifier }, wire);
    const document = refounding?.ok && refounding.value.network?.parent?.at.refounded?.document;
    return typeof document === "string" && document === network.parent?.at.refounded?.document;
  }

  /**
   * Accepts the proof that a committee declared lost is alive: the refounding, and a later checkpoint of that
   * committee. Error codes: those of {@link hopTo}; MALFORMED_*, NOT_CONTESTED.
   */
  contest(wire: Uint8Array): Result<{ readonly epoch: number }> {
    const { network, verifier } = this.#deps;
    const proof = read(wire, contestShape, "contest");
    if (!proof.ok) return proof;
    const [document, note] = proof.value;
    const successor = verifyHop({ network, verifier }, document);
    if (!successor.ok) return successor;
    if (!isAliveAfter(successor.value, note, verifier))
      return fail("NOT_CONTESTED", "the committee has certified nothing since");
    if (this.#deps.writer !== undefined) this.#contest(successor.value, note);
    return ok({ epoch: network.epoch });
  }

  /**
   * Requests a later checkpoint from the members of the committee that was declared lost. If one has it, neither side
   * can be the network, and all of them are sent the proof: those that are behind could not detect the conflict
   * themselves. After its first epoch, the new side continues: old keys must not be able to stop it forever.
   */
  async #pollLostCommittee(refounded: Network, signal: AbortSignal): Promise<void> {
    const { network, verifier, store, log } = this.#deps;
    const lostNetwork = refounded.parent?.network;
    const [document] =
      lostNetwork === undefined ? [] : readHops(store.state, lostNetwork, lostNetwork.epoch);
    const currentUrls = new Set(network.writers.map(({ http }) => http));
    const lostUrls = (lostNetwork?.writers ?? [])
      .map(({ http }) => http)
      .filter((http) => !currentUrls.has(http));
    const options = { timeoutMs: 3000, signal };
    const notes = await Promise.all(
      lostUrls.map((http) => call(http, checkpointEndpoint, {}, options).catch(() => "")),
    );
    const note = notes.find((candidate) => isAliveAfter(refounded, candidate, verifier));
    if (signal.aborted || note === undefined || document === undefined) return;
    const body = Buffer.from(encode([document, note]));
    const requests = lostUrls.map((http) => call(http, contestEndpoint, {}, { body, ...options }));
    await Promise.allSettled(requests);
    if (signal.aborted) return;
    if (refounded === network) this.#contest(network, note);
    else
      log.warn(
        { writers: lostUrls },
        "writers that were declared lost are running; stop them, and publish again what they accepted",
      );
  }

  /**
   * Stores the proof, with the administrators who signed, and makes the host serve without ordering. A refounding on
   * which the operator has decided does not stop the host again.
   */
  #contest(successor: Network, note: string): void {
    const { store, log, fatal, advanceEpoch } = this.#deps;
    const { refounded } = defined(successor.parent, "it follows the epoch that was lost").at;
    const { document, signers } = defined(refounded, "administrators founded it");
    const isKnown = readContest(store.state)?.document === document;
    if (isKnown || isContestDecided(store.state, document)) return;
    storeContest(store.state, { document, note, signers });
    log.error({ signers }, contestMessage(signers));
    void store.state.flushed().then(advanceEpoch, fatal);
  }

  /** Applies the operator's decision that this side is the network. Error codes: NOT_CONTESTED. */
  async resume(): Promise<Result<undefined>> {
    const { store } = this.#deps;
    if (!decideContest(store.state)) return fail("NOT_CONTESTED", "this network is not contested");
    await this.#applyStored();
    return ok(undefined);
  }
}

/** The explanation for the operator of a contested network. */
export function contestMessage(signers: readonly PublicKey[]): string {
  const names = signers.map((key) => key.slice(0, 16)).join(", ");
  return `this network was refounded while its committee was alive, by the administrators ${names}: this side has stopped ordering; agree on one side, remove the data directories of the other, then run: smalti epoch resume`;
}
