import {
  defined,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import { bytes, encode, fields, read, type Shape, text } from "../../../core/codec/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { hopTo, isAliveAfter, readRefounding } from "../../../core/proof/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import { askBytes, askFields } from "../../shared/http/index.ts";
import type { WriterRole } from "../loop/index.ts";
import {
  type Archive,
  contestIn,
  decideContest,
  hopsIn,
  isDecided,
  keepContest,
  keepHop,
} from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Interval at which hosts of a refounded network look for the committee that was declared lost, milliseconds. */
const lookEveryMs = 10_000;

/** A refounding, and a checkpoint that contradicts it. */
const contestShape: Shape<readonly [Uint8Array, string]> = (value, what) => {
  const [document, note] = fields(2)(value, what);
  return [
    bytes(limits.hopBytesMax)(document, `${what}.document`),
    text(limits.noteBytesMax)(note, `${what}.note`),
  ];
};

interface RefoundingParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly store: { readonly state: StateStore };
  readonly writer: Pick<WriterRole, "vitals"> | undefined;
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
  readonly moveOn: () => void;
}

/**
 * Takes the refounding of a network whose committee is lost, and stops the network if that committee turns out to be
 * alive.
 */
export class RefoundingDesk implements Service {
  readonly #parts: RefoundingParts;

  constructor(parts: RefoundingParts) {
    this.#parts = parts;
  }

  start(signal: AbortSignal): void {
    const { network, store, writer, fatal } = this.#parts;
    const document = network.parent?.at.refounded?.document;
    if (document === undefined || isDecided(store.state, document)) return;
    // A host that stopped for this reason goes on looking, to tell hosts that return later.
    if (writer === undefined && contestIn(store.state) === undefined) return;
    const look = (): Promise<void> => this.#lookForTheLost(signal).catch(fatal);
    void look().then(() => every(lookEveryMs, signal, look));
  }

  /**
   * Returns the newest checkpoint that is certified here and the last commit under it, from which the network can be
   * refounded.
   */
  base(): Uint8Array | undefined {
    const { archive, heads, network } = this.#parts;
    const last = heads.newest && archive.lastCommit(heads.newest);
    if (last === undefined) return undefined;
    const { note, leafIndex, leaf, hashes } = last;
    return encode([network.epoch, note, leafIndex, leaf, hashes]);
  }

  /**
   * Takes the administrators' declaration that the committee is lost, and moves on to the refounded network. Refuses if
   * this host has a later checkpoint of that committee; if it also still signs, it stops. Faults: of
   * {@link readRefounding}, TOO_FEW_SIGNATURES, REFOUNDED_EARLIER.
   */
  async take(wire: Uint8Array): Promise<Result<{ readonly epoch: number }>> {
    const { network, verifier, heads, store, writer } = this.#parts;
    const said = readRefounding({ network, verifier }, wire);
    if (!said.ok) return this.#hasTaken(wire) ? ok({ epoch: network.epoch }) : said;
    const next = said.value.network;
    if (next === undefined)
      return fail(
        "TOO_FEW_SIGNATURES",
        `${said.value.signers.length} administrators have signed it`,
      );
    const note = heads.newest?.note;
    if (note !== undefined && isAliveAfter(next, note, verifier)) {
      if (writer?.vitals.isSigning === true) this.#contest(next, note);
      return fail(
        "REFOUNDED_EARLIER",
        `this host has what was certified after leaf ${next.parent?.at.size}; refound the network from here`,
      );
    }
    keepHop(store.state, network, wire);
    await this.#actOnKept();
    return ok({ epoch: next.epoch });
  }

  /** Has the host act on what was just stored. Resolves once that is durable, and so may be acknowledged. */
  #actOnKept(): Promise<void> {
    const { store, moveOn } = this.#parts;
    setImmediate(moveOn);
    return store.state.flushed();
  }

  /** Whether this epoch began with the same refounding: administrators who sign together all send it. */
  #hasTaken(wire: Uint8Array): boolean {
    const { network, verifier } = this.#parts;
    const before = epochOf(network, network.epoch - 1);
    const said = before && readRefounding({ network: before, verifier }, wire);
    return (
      said?.ok === true && said.value.network?.configurationDigest === network.configurationDigest
    );
  }

  /**
   * Takes the proof that a committee declared lost is alive: the refounding, and a later checkpoint of that committee.
   * Faults: of {@link hopTo}, MALFORMED_*, NOT_CONTESTED.
   */
  contest(wire: Uint8Array): Result<{ readonly epoch: number }> {
    const { network, verifier } = this.#parts;
    const shown = read(wire, contestShape, "contest");
    if (!shown.ok) return shown;
    const [document, note] = shown.value;
    const anew = hopTo({ network, verifier }, document);
    if (!anew.ok) return anew;
    if (!isAliveAfter(anew.value, note, verifier))
      return fail("NOT_CONTESTED", "the committee has certified nothing since");
    if (this.#parts.writer !== undefined) this.#contest(anew.value, note);
    return ok({ epoch: network.epoch });
  }

  /**
   * Asks the members of the committee that was declared lost for a later checkpoint. If one has it, neither side can be
   * the network, and all of them are sent the proof: those that are behind could not tell by themselves.
   */
  async #lookForTheLost(signal: AbortSignal): Promise<void> {
    const { network, verifier, store } = this.#parts;
    const lostIn = network.parent?.network;
    const [document] = lostIn === undefined ? [] : hopsIn(store.state, lostIn, lostIn.epoch);
    const here = new Set(network.writers.map(({ http }) => http));
    const lost = (lostIn?.writers ?? []).map(({ http }) => http).filter((http) => !here.has(http));
    const asked = { timeoutMs: 3000, signal };
    const notes = await Promise.all(
      lost.map((http) =>
        askBytes(`${http}/.smalti/checkpoint`, limits.noteBytesMax, asked).then(String, () => ""),
      ),
    );
    const note = notes.find((one) => isAliveAfter(network, one, verifier));
    if (signal.aborted || note === undefined || document === undefined) return;
    const headers = { "content-type": "application/octet-stream" };
    const body = Buffer.from(encode([document, note]));
    const told = lost.map((http) =>
      askFields(`${http}/.smalti/v1/contest`, { method: "POST", headers, body, ...asked }),
    );
    await Promise.allSettled(told);
    if (!signal.aborted) this.#contest(network, note);
  }

  /**
   * Stores the proof, with the administrators who signed, and makes the host serve without ordering. A refounding on
   * which the operator has decided does not stop the host again.
   */
  #contest(anew: Network, note: string): void {
    const { store, log, fatal, moveOn } = this.#parts;
    const { refounded } = defined(anew.parent, "it follows the epoch that was lost").at;
    const { document, signers } = defined(refounded, "administrators founded it");
    const isKnown = contestIn(store.state)?.document === document;
    if (isKnown || isDecided(store.state, document)) return;
    keepContest(store.state, { document, note, signers });
    log.error({ signers }, whyContested(signers));
    void store.state.flushed().then(moveOn, fatal);
  }

  /** Takes the operator's decision that this side is the network. Faults: NOT_CONTESTED. */
  async resume(): Promise<Result<undefined>> {
    const { store } = this.#parts;
    if (!decideContest(store.state)) return fail("NOT_CONTESTED", "this network is not contested");
    await this.#actOnKept();
    return ok(undefined);
  }
}

/** What the operator of a contested network reads. */
export function whyContested(signers: readonly PublicKey[]): string {
  const names = signers.map((key) => key.slice(0, 16)).join(", ");
  return `this network was refounded while its committee was alive, by the administrators ${names}: both sides have stopped ordering; agree on one, remove the data directories of the other, then run: smalti epoch resume`;
}
