import type { FastifyInstance } from "fastify";
import {
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";
import type { Verifier } from "../../core/crypto/index.ts";
import {
  decodeLeaf,
  handoverTo,
  messageKinds,
  readJointWord,
  stateKeys,
  strangeness,
} from "../../core/mirror/index.ts";
import type { StateStore } from "../../io/ports/index.ts";
import { OncePerCommit } from "../committee/index.ts";
import { answer, bodyOf } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import { RecentActions } from "../pace/index.ts";
import type { Archive } from "../store/index.ts";

/** A word is not submitted again within this time, milliseconds. Each key has room for `orderedMax`. */
const [againMs, orderedMax] = [5000, 4 * limits.committeeWritersMax];

interface DeskParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
  readonly archive: Pick<Archive, "outcome" | "leaf">;
}

/** Tells whether an ordered complaint may have revealed shares of a key. */
interface Exposures {
  exposureOf(id: Digest): string;
}

/** A joint key, for whoever asks. */
export interface JointKeyRow {
  readonly name: string;
  /** Absent while the writers make it. */
  readonly publicKey?: PublicKey;
  readonly createdS: number;
  /** The epoch whose writers can sign with it. */
  readonly epoch: number;
  /** The key's signature under its own name, base64. */
  readonly certificate?: string;
  /** The number by which minisign and signify find it, if it was imported from there; base64. */
  readonly number?: string;
  /** Requests for signatures that are not finished. */
  readonly open: number;
  /** While the key is made or handed over: writers whose word about it is missing. */
  readonly waitsFor?: readonly string[];
  /** While the key is made: order time of the change that requested it, POSIX milliseconds. */
  readonly requestedMs?: number | undefined;
  /** Whether an ordered complaint may have revealed shares. */
  readonly exposure: string;
}

/** Lists the joint keys, and takes what writers of an earlier epoch say about their shares. */
export class JointKeyDesk {
  readonly #of: DeskParts;
  readonly #exposures: Exposures;
  readonly #submissions = new OncePerCommit();
  readonly #ordered = new RecentActions(againMs, orderedMax);

  constructor(deps: DeskParts, exposures: Exposures) {
    this.#of = deps;
    this.#exposures = exposures;
  }

  rows(): readonly JointKeyRow[] {
    const { jointKeys, signings } = this.#of.role.state;
    const present = this.#of.network.epoch;
    return [...jointKeys].map(
      ([name, { by, publicKey, createdS, epoch, certificate, number }]) => ({
        name,
        createdS,
        epoch,
        exposure: this.#exposures.exposureOf(by),
        ...(publicKey === undefined ? { requestedMs: this.#orderedMs(by) } : { publicKey }),
        ...(certificate === undefined ? {} : { certificate: toBase64(certificate) }),
        ...(number === undefined ? {} : { number: toBase64(number) }),
        open: [...signings.values()].filter(({ key, isDone }) => key === name && !isDone).length,
        ...(publicKey !== undefined && epoch === present ? {} : { waitsFor: this.#missing(name) }),
      }),
    );
  }

  /** Order time of the commit that decided a change. `createdS` will not do: an imported key brings its own. */
  #orderedMs(change: Digest): number | undefined {
    const { archive } = this.#of;
    for (let index = archive.outcome(change)?.leaf ?? -1; index >= 0; index--) {
      const stored = archive.leaf(index);
      const leaf = stored && decodeLeaf(stored);
      if (leaf?.ok !== true) return undefined;
      if (leaf.value.kind === "commit") return leaf.value.tsMs;
    }
    return undefined;
  }

  /** Writers that have not compared their shares yet, or not dealt any while there are too few. */
  #missing(name: string): readonly string[] {
    const { network, store } = this.#of;
    const next = handoverTo(store.state.get(stateKeys.jointNext(name)), network.epoch);
    const said = next.enoughMs > 0 ? next.agreed : next.dealings;
    const { members } = network.configuration;
    return members.filter((_, i) => !said.has(i + 1)).map((member) => member.name);
  }

  /** Has a word ordered. Faults: those of the word; NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY. */
  take(wire: Uint8Array): Result<{ readonly ok: true }> {
    const { network, verifier, role, store } = this.#of;
    const word = readJointWord(wire);
    if (!word.ok) return word;
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, group } = network;
    const why = strangeness(word.value, { configuration, verifier, group, state: role.state, get });
    if (why !== undefined) return fail(why, "nobody who has a share in this key says this now");
    const { key, place, round, says } = word.value;
    const name = `${round} ${place} ${says.kind}`;
    const begun = this.#ordered.begin(name, key);
    if (begun === "full")
      return fail("BUSY", "too many messages are pending for this key; retry in a few seconds");
    if (role.whyNot !== undefined) return { ok: false, error: role.whyNot };
    const submit = (): boolean => role.order(messageKinds.joint, wire).ok;
    if (begun === "new")
      this.#submissions.submit(`${key} ${name}`, role.state.commit.index, submit);
    return ok({ ok: true });
  }
}

/** Serves the list of joint keys, and takes words about their shares. */
export function jointKeyRoutes(server: FastifyInstance, now: () => JointKeyDesk): void {
  const path = "/.smalti/v1/joint-keys";
  server.get(path, (_, reply) =>
    reply.header("cache-control", "no-store").send({ keys: now().rows() }),
  );
  server.post(path, { bodyLimit: limits.messageBytesMax }, (request, reply) =>
    answer(reply, now().take(bodyOf(request))),
  );
}
