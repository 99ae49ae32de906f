import type { FastifyInstance } from "fastify";
import { type Digest, fail, limits, type Result, toBase64 } from "../../../core/base/index.ts";
import { type EpochConfiguration, epochOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type DkgSession,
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
        ...this.#sharingState(name),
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

  #sharingState(
    name: string,
  ): Pick<ThresholdKeyRow, "waitsFor" | "unconfirmed" | "isBlamed" | "fallbackEpochs"> {
    const { network, role } = this.#deps;
    const view = {
      state: role.state,
      configuration: network.configuration,
      get: (key: string) => this.#get(key),
    };
    const sharings = readSharings(name, view);
    const { current, fallbacks } = sharings;
    const fallbackEpochs = fallbacks.map(({ epoch }) => epoch);
    const waitsFor = this.#awaitedWriters(openSessions(name, sharings, view));
    if (current?.epoch !== network.epoch) return { waitsFor, fallbackEpochs };
    const unconfirmed = network.writers.flatMap((writer, i) =>
      current.confirmed.has(i + 1) ? [] : [writer.name],
    );
    if (unconfirmed.length === 0) return {};
    const isBlamed = current.faulty.size > 0;
    return { unconfirmed, isBlamed, fallbackEpochs, ...(isBlamed ? { waitsFor } : {}) };
  }

  /**
   * The writers that the most advanced session waits for: to announce share keys, to deal while dealings are missing, or
   * to confirm their shares.
   */
  #awaitedWriters(sessions: readonly DkgSession[]): readonly string[] {
    const { network, role } = this.#deps;
    const [session] = sessions.toSorted(
      (a, b) =>
        Math.sign(b.completeSinceMs) - Math.sign(a.completeSinceMs) ||
        b.confirmed.size - a.confirmed.size,
    );
    const isDealing = session?.completeSinceMs === 0;
    const responded = isDealing ? session.dealings : session?.confirmed;
    const dealers =
      isDealing && session.source ? epochOf(network, session.source.epoch) : undefined;
    return (dealers ?? network).configuration.members.flatMap((member, i) =>
      (responded?.has(i + 1) ?? role.state.shareKeys.has(member.blockKey)) ? [] : [member.name],
    );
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
