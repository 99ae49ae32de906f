import type { FastifyInstance } from "fastify";
import {
  type Digest,
  fail,
  limits,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { type EpochConfiguration, epochOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  decodeCustody,
  decodeLeaf,
  messageKinds,
  readJointWord,
  senderFault,
  sessionsOf,
  sharingsOf,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { MessageRelay, type RelayChannel } from "../committee/index.ts";
import { answer, bodyOf } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";

/** Messages about threshold keys: DKG, resharing and signing. Each sender has its own quota for each key. */
export const thresholdKeyChannel: RelayChannel = {
  kind: messageKinds.joint,
  path: "/.smalti/v1/joint-keys",
  messagesMax: 16,
  busyDetail: "too many messages are pending for this key; retry in a few seconds",
};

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
  /** Once the present writers have it: those that have not confirmed their shares, if there are any. */
  readonly unconfirmed?: readonly string[];
  /** With `unconfirmed`: the epochs whose writers keep their shares meanwhile. */
  readonly fallbackEpochs?: readonly number[];
}

/** Lists the joint keys, and takes what writers of an earlier epoch say about their shares. */
export class JointKeyDesk {
  readonly #of: DeskParts;
  readonly #exposures: Exposures;
  readonly #relay: MessageRelay;

  constructor(deps: DeskParts, exposures: Exposures) {
    this.#of = deps;
    this.#exposures = exposures;
    this.#relay = new MessageRelay(deps, thresholdKeyChannel);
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
        ...(publicKey !== undefined && epoch === present
          ? this.#unconfirmed(name)
          : { waitsFor: this.#missing(name) }),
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

  #get(key: string): Uint8Array | undefined {
    return this.#of.store.state.get(key);
  }

  /** Writers that have not announced share keys, not dealt while dealings are missing, or not confirmed their shares. */
  #missing(name: string): readonly string[] {
    const { configuration } = this.#of.network;
    const { state } = this.#of.role;
    const view = { state, configuration, get: (key: string) => this.#get(key) };
    const [session] = sessionsOf(name, sharingsOf(name, view), view);
    const done = session && (session.enoughMs > 0 ? session.agreed : session.dealings);
    return configuration.members.flatMap((member, i) =>
      (done?.has(i + 1) ?? state.shareKeys.has(member.blockKey)) ? [] : [member.name],
    );
  }

  #unconfirmed(name: string): Pick<JointKeyRow, "unconfirmed" | "fallbackEpochs"> {
    const stored = this.#get(stateKeys.jointNow(name));
    const current = stored && decodeCustody(stored);
    const silent = this.#of.network.writers.filter((_, i) => current?.agreed.has(i + 1) === false);
    if (silent.length === 0) return {};
    const { fallbacks } = sharingsOf(name, { get: (key) => this.#get(key) });
    const fallbackEpochs = fallbacks.map(({ epoch }) => epoch);
    return { unconfirmed: silent.map((writer) => writer.name), fallbackEpochs };
  }

  /** Has a word ordered. Faults: those of the word; NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY. */
  take(wire: Uint8Array): Result<{ readonly ok: true }> {
    const { network, verifier, role, store } = this.#of;
    const word = readJointWord(wire);
    if (!word.ok) return word;
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, group } = network;
    const configurationOf = (epoch: number): EpochConfiguration | undefined =>
      epochOf(network, epoch)?.configuration;
    const context = { configuration, configurationOf, verifier, group, state: role.state, get };
    const why = senderFault(word.value, context);
    if (why !== undefined)
      return fail(why, "the message is not from a shareholder of this key, or its round is over");
    const { key, epoch, place, round, says } = word.value;
    const quota = `${key} ${epoch} ${place}`;
    return this.#relay.accept(wire, { name: `${round} ${says.kind}`, quota });
  }
}

/** Serves the list of joint keys, and takes words about their shares. */
export function jointKeyRoutes(server: FastifyInstance, now: () => JointKeyDesk): void {
  const { path } = thresholdKeyChannel;
  server.get(path, (_, reply) =>
    reply.header("cache-control", "no-store").send({ keys: now().rows() }),
  );
  server.post(path, { bodyLimit: limits.messageBytesMax }, (request, reply) =>
    answer(reply, now().take(bodyOf(request))),
  );
}
