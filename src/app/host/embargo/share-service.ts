import type { FastifyInstance } from "fastify";
import { type Digest, limits, type Result, toBase64 } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  decodeSeal,
  type Embargo,
  encodeShareKeys,
  type MirrorState,
  mayWrite,
  messageKinds,
  pendingShare,
  readShareWord,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { MessageRelay, type RelayChannel } from "../committee/index.ts";
import { answer, bodyOf } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";

/** Messages about the shares of embargoes. Each embargo has its own quota. */
export const shareChannel: RelayChannel = {
  kind: messageKinds.share,
  path: "/.smalti/v1/shares",
  messagesMax: 4 * limits.committeeWritersMax,
  busyDetail: "too many share messages are pending for this embargo; retry in a few seconds",
};

const rowsForMs = 1000;

interface DeskParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
}

/** Tells whether an ordered complaint may have revealed shares of an embargo. */
interface Exposures {
  exposureOf(id: Digest): string;
}

/** An embargo, for whoever asks. */
interface EmbargoRow extends Pick<Embargo, "tree" | "publisher" | "untilMs" | "phase" | "epoch"> {
  readonly id: Digest;
  /** Whether the publisher still has the right to the tree. */
  readonly mayAppear: boolean;
  /** Writers who showed their shares, and how many must. */
  readonly shown: number;
  readonly needs: number;
  /** While it is closed: whether an ordered complaint may have revealed shares. */
  readonly exposure?: string;
}

/** Lists the embargoes, and takes what writers of an earlier epoch say about their shares. */
export class ShareDesk {
  readonly #of: DeskParts;
  readonly #exposures: Exposures;
  readonly #relay: MessageRelay;
  /** The rows that were made last, of which state, and when. */
  #made:
    | { readonly rows: readonly EmbargoRow[]; of: MirrorState["embargoes"]; atMs: number }
    | undefined;

  constructor(deps: DeskParts, exposures: Exposures) {
    this.#of = deps;
    this.#exposures = exposures;
    this.#relay = new MessageRelay(deps, shareChannel);
  }

  /** Reuses rows for a second while no embargo changes: each is a record of many shares. */
  rows(): readonly EmbargoRow[] {
    const { embargoes } = this.#of.role.state;
    const now = performance.now();
    if (this.#made?.of !== embargoes || now > this.#made.atMs + rowsForMs)
      this.#made = { rows: this.#rows(), of: embargoes, atMs: now };
    return this.#made.rows.map((row) =>
      row.phase === "sealed" || row.phase === "due"
        ? { ...row, exposure: this.#exposures.exposureOf(row.id) }
        : row,
    );
  }

  #rows(): readonly EmbargoRow[] {
    const { role, store } = this.#of;
    return [...role.state.embargoes].flatMap(([id, { tree, publisher, untilMs, phase, epoch }]) => {
      const stored = store.state.get(stateKeys.seal(id));
      if (stored === undefined) return [];
      const { shown, holders } = decodeSeal(stored);
      const { policy, tsMs } = role.state;
      const mayAppear = mayWrite(policy, { tree, publisher }, tsMs);
      const row = { id, tree, publisher, untilMs, phase, epoch, mayAppear };
      return [{ ...row, shown: shown.size, needs: holders.needs }];
    });
  }

  /** The protocol version, and the writers' signed announcements of their share keys, base64. */
  shareKeys(): { readonly protocol: number; readonly keys: readonly string[] } {
    const { protocol, shareKeys } = this.#of.role.state;
    return { protocol, keys: [...shareKeys.values()].map((one) => toBase64(encodeShareKeys(one))) };
  }

  /** Has a word ordered. Faults: those of the word; NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY. */
  take(wire: Uint8Array): Result<{ readonly ok: true }> {
    const { network, verifier, role, store } = this.#of;
    const word = readShareWord(wire);
    if (!word.ok) return word;
    const get = (key: string): Uint8Array | undefined => store.state.get(key);
    const { configuration, group } = network;
    const at = { state: role.state, get, configuration, verifier, group };
    const found = pendingShare(word.value, at);
    if (!found.ok) return found;
    const { about, epoch, number, says } = word.value;
    return this.#relay.accept(wire, { name: `${epoch} ${number} ${says.kind}`, quota: about });
  }
}

/** Serves the list of embargoes, and takes words about shares. */
export function shareRoutes(server: FastifyInstance, now: () => ShareDesk): void {
  server.get("/.smalti/v1/embargoes", (_, reply) =>
    reply.header("cache-control", "no-store").send({ embargoes: now().rows() }),
  );
  server.get("/.smalti/v1/share-keys", (_, reply) =>
    reply.header("cache-control", "no-store").send(now().shareKeys()),
  );
  const small = { bodyLimit: limits.messageBytesMax };
  server.post(shareChannel.path, small, (request, reply) =>
    answer(reply, now().take(bodyOf(request))),
  );
}
