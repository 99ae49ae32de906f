import type { FastifyInstance } from "fastify";
import { type Digest, fail, limits, type Result, toBase64 } from "../../../core/base/index.ts";
import { type EpochConfiguration, epochOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  decodeLeaf,
  forwardingFault,
  messageKinds,
  openSessions,
  readSharings,
  readThresholdMessage,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import {
  type ThresholdKeyRow,
  thresholdKeysEndpoint,
  thresholdMessageEndpoint,
} from "../../shared/api/index.ts";
import { MessageRelay, type RelayChannel } from "../committee/index.ts";
import { bodyOf, sendResult } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";

/** Messages about threshold keys: DKG, resharing and signing. Each sender has its own quota for each key. */
export const thresholdKeyChannel: RelayChannel = {
  kind: messageKinds.joint,
  endpoint: thresholdMessageEndpoint,
  messagesMax: 16,
  busyDetail: "too many messages are pending for this key; retry in a few seconds",
};

interface ThresholdKeyServiceDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
  readonly archive: Pick<Archive, "outcome" | "leaf">;
}

/** Reports whether an ordered complaint may have revealed shares of a key. */
interface Exposures {
  exposureOf(id: Digest): string;
}

/** Lists the threshold keys, and accepts resharing messages that writers of earlier epochs forward. */
export class ThresholdKeyService {
  readonly #deps: ThresholdKeyServiceDeps;
  readonly #exposures: Exposures;
  readonly #relay: MessageRelay;

  constructor(deps: ThresholdKeyServiceDeps, exposures: Exposures) {
    this.#deps = deps;
    this.#exposures = exposures;
    this.#relay = new MessageRelay(deps, thresholdKeyChannel);
  }

  rows(): readonly ThresholdKeyRow[] {
    const { thresholdKeys, signings } = this.#deps.role.state;
    const currentEpoch = this.#deps.network.epoch;
    return [...thresholdKeys].map(
      ([name, { changeId, publicKey, createdS, epoch, certificate, keyNumber }]) => ({
        name,
        createdS,
        epoch,
        exposure: this.#exposures.exposureOf(changeId),
        ...(publicKey === undefined ? { requestedMs: this.#orderedMs(changeId) } : { publicKey }),
        ...(certificate === undefined ? {} : { certificate: toBase64(certificate) }),
        ...(keyNumber === undefined ? {} : { number: toBase64(keyNumber) }),
        open: [...signings.values()].filter(({ key, isDone }) => key === name && !isDone).length,
        ...(publicKey !== undefined && epoch === currentEpoch
          ? this.#unconfirmed(name)
          : { waitsFor: this.#awaitedWriters(name) }),
      }),
    );
  }

  /**
   * Order time of the commit that decided a change. `createdS` cannot be used: an imported key keeps its own creation
   * time.
   */
  #orderedMs(change: Digest): number | undefined {
    const { archive } = this.#deps;
    for (let index = archive.outcome(change)?.leaf ?? -1; index >= 0; index--) {
      const stored = archive.leaf(index);
      const leaf = stored && decodeLeaf(stored);
      if (leaf?.ok !== true) return undefined;
      if (leaf.value.kind === "commit") return leaf.value.tsMs;
    }
    return undefined;
  }

  #get(key: string): Uint8Array | undefined {
    return this.#deps.store.state.get(key);
  }

  /**
   * The writers that a DKG or resharing waits for: to announce share keys, to deal while dealings are missing, or to
   * confirm their shares.
   */
  #awaitedWriters(name: string): readonly string[] {
    const { configuration } = this.#deps.network;
    const { state } = this.#deps.role;
    const view = { state, configuration, get: (key: string) => this.#get(key) };
    const [session] = openSessions(name, readSharings(name, view), view);
    const responded =
      session && (session.completeSinceMs > 0 ? session.confirmed : session.dealings);
    return configuration.members.flatMap((member, i) =>
      (responded?.has(i + 1) ?? state.shareKeys.has(member.blockKey)) ? [] : [member.name],
    );
  }

  #unconfirmed(
    name: string,
  ): Pick<ThresholdKeyRow, "unconfirmed" | "waitsFor" | "isBlamed" | "fallbackEpochs"> {
    const { current, fallbacks } = readSharings(name, { get: (key) => this.#get(key) });
    const unconfirmed = this.#deps.network.writers.filter(
      (_, i) => current?.confirmed.has(i + 1) === false,
    );
    if (unconfirmed.length === 0) return {};
    const isBlamed = current !== undefined && current.faulty.size > 0;
    const fallbackEpochs = fallbacks.map(({ epoch }) => epoch);
    return {
      unconfirmed: unconfirmed.map((writer) => writer.name),
      isBlamed,
      fallbackEpochs,
      ...(isBlamed ? { waitsFor: this.#awaitedWriters(name) } : {}),
    };
  }

  /**
   * Verifies a forwarded message and submits it. Error codes: those of the message; NOT_A_WRITER, STOPPED, NOT_SIGNING,
   * BUSY.
   */
  accept(wire: Uint8Array): Result<{ readonly ok: true }> {
    const { network, verifier, role, store } = this.#deps;
    const message = readThresholdMessage(wire);
    if (!message.ok) return message;
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, group } = network;
    const configurationOf = (epoch: number): EpochConfiguration | undefined =>
      epochOf(network, epoch)?.configuration;
    const context = { configuration, configurationOf, verifier, group, state: role.state, get };
    const faultCode = forwardingFault(message.value, context);
    if (faultCode !== undefined)
      return fail(
        faultCode,
        "the message is no dealing or confirmation of a shareholder that this key still waits for",
      );
    const { key, epoch, index } = message.value;
    return this.#relay.accept(wire, `${key} ${epoch} ${index}`);
  }
}

/** Serves the list of threshold keys, and accepts messages from their shareholders. */
export function thresholdKeyRoutes(
  server: FastifyInstance,
  current: () => ThresholdKeyService,
): void {
  server.get(thresholdKeysEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send({ keys: current().rows() }),
  );
  server.post(
    thresholdMessageEndpoint.route,
    { bodyLimit: limits.messageBytesMax },
    (request, reply) => sendResult(reply, current().accept(bodyOf(request))),
  );
}
