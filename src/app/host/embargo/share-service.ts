import type { FastifyInstance } from "fastify";
import { type Digest, limits, type Result, toBase64 } from "../../../core/base/index.ts";
import { type EpochConfiguration, epochOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  checkShareMessage,
  decodeSeal,
  encodeShareKeys,
  type MirrorState,
  mayWrite,
  messageKinds,
  missingApprovals,
  readShareMessage,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import {
  type EmbargoRow,
  embargoesEndpoint,
  type ShareKeysReport,
  shareKeysEndpoint,
  shareMessageEndpoint,
} from "../../shared/api/index.ts";
import { MessageRelay, type RelayChannel } from "../committee/index.ts";
import { bodyOf, sendResult } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";

/** Messages about the shares of embargoes. Each holder has its own quota for each embargo. */
export const shareChannel: RelayChannel = {
  kind: messageKinds.share,
  endpoint: shareMessageEndpoint,
  messagesMax: 4,
  busyDetail: "too many share messages are pending for this embargo; retry in a few seconds",
};

const rowsCacheMs = 1000;

interface ShareServiceDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
}

/** Reports whether an ordered complaint may have revealed shares of an embargo. */
interface Exposures {
  exposureOf(id: Digest): string;
}

/** Lists the embargoes, and accepts share messages that writers of earlier epochs forward. */
export class ShareService {
  readonly #deps: ShareServiceDeps;
  readonly #exposures: Exposures;
  readonly #relay: MessageRelay;
  /** The last rows, the embargoes and policy from which they were computed, and when. */
  #cache:
    | (Pick<MirrorState, "embargoes" | "policy"> & {
        readonly rows: readonly EmbargoRow[];
        readonly atMs: number;
      })
    | undefined;

  constructor(deps: ShareServiceDeps, exposures: Exposures) {
    this.#deps = deps;
    this.#exposures = exposures;
    this.#relay = new MessageRelay(deps, shareChannel);
  }

  /** Caches the rows for a second while no embargo or grant changes, because each row decodes a record with many shares. */
  rows(): readonly EmbargoRow[] {
    const { embargoes, policy } = this.#deps.role.state;
    const nowMs = performance.now();
    if (
      this.#cache?.embargoes !== embargoes ||
      this.#cache.policy !== policy ||
      nowMs > this.#cache.atMs + rowsCacheMs
    )
      this.#cache = { rows: this.#computeRows(), embargoes, policy, atMs: nowMs };
    return this.#cache.rows.map((row) =>
      row.phase === "sealed" || row.phase === "due"
        ? { ...row, exposure: this.#exposures.exposureOf(row.id) }
        : row,
    );
  }

  #computeRows(): readonly EmbargoRow[] {
    const { role, store } = this.#deps;
    return [...role.state.embargoes].flatMap(([id, { tree, publisher, untilMs, phase, epoch }]) => {
      const stored = store.state.get(stateKeys.seal(id));
      if (stored === undefined) return [];
      const { revealed, holders, approvedBy } = decodeSeal(stored);
      const { policy, tsMs } = role.state;
      const mayAppear = mayWrite(policy, { tree, publisher }, tsMs);
      const row = { id, tree, publisher, untilMs, phase, epoch, mayAppear };
      const signatures = { publisher, approvedBy: new Set(approvedBy) };
      const missing = missingApprovals(policy, signatures, role.state);
      return [
        { ...row, missingApprovals: missing, shown: revealed.size, needs: holders.threshold },
      ];
    });
  }

  shareKeys(): ShareKeysReport {
    const { protocol, shareKeys } = this.#deps.role.state;
    return {
      protocol,
      keys: [...shareKeys.values()].map((keys) => toBase64(encodeShareKeys(keys))),
    };
  }

  /**
   * Verifies a forwarded share message and submits it. Error codes: those of the message; NOT_A_WRITER, STOPPED,
   * NOT_SIGNING, BUSY.
   */
  accept(wire: Uint8Array): Result<{ readonly ok: true }> {
    const { network, verifier, role, store } = this.#deps;
    const message = readShareMessage(wire);
    if (!message.ok) return message;
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, group } = network;
    const configurationOf = (epoch: number): EpochConfiguration | undefined =>
      epochOf(network, epoch)?.configuration;
    const context = { state: role.state, get, configuration, configurationOf, verifier, group };
    const verified = checkShareMessage(message.value, context);
    if (!verified.ok) return verified;
    const { context: embargo, epoch, index } = message.value;
    return this.#relay.accept(wire, `${embargo} ${epoch} ${index}`);
  }
}

/** Serves the embargoes and the share keys, and accepts share messages. */
export function shareRoutes(server: FastifyInstance, current: () => ShareService): void {
  server.get(embargoesEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send({ embargoes: current().rows() }),
  );
  server.get(shareKeysEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send(current().shareKeys()),
  );
  const small = { bodyLimit: limits.messageBytesMax };
  server.post(shareMessageEndpoint.route, small, (request, reply) =>
    sendResult(reply, current().accept(bodyOf(request))),
  );
}
