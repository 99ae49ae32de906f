import { type Digest, fromHex, utf8 } from "../../../core/base/index.ts";
import { writeNote } from "../../../core/crypto/index.ts";
import {
  type DueRecord,
  decodeDue,
  decodeHeightRecord,
  decodeSignedCheckpoint,
  decodeSigning,
  type HeightRecord,
  logRule,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { noteLine } from "./forms.ts";
import type { SignerParts, Signing } from "./signing.ts";

/**
 * A checkpoint that was the newest one this long ago, or longer, was asked for too late, milliseconds. An honest writer
 * asks for the newest.
 */
const lateMs = 60_000;

/**
 * Signs a checkpoint of the log for each new height. Programs for transparency logs of others (C2SP) want a signature by the
 * log's own key.
 */
export class SignedLog {
  readonly #of: SignerParts;
  readonly #signing: Signing;
  /**
   * The size that is being signed, by the name of its key. Bound: one per joint key, `jointKeysMax`; removed once its
   * checkpoint is signed.
   */
  readonly #open = new Map<string, number>();

  constructor(of: SignerParts, signing: Signing) {
    this.#of = of;
    this.#signing = signing;
  }

  look(): void {
    for (const { key, trees } of this.#of.role.state.policy.publishers) {
      const name = trees.includes(logRule) ? this.#signing.keys.get(key)?.name : undefined;
      if (name !== undefined && !this.#open.has(name)) this.#sign(name);
    }
  }

  #sign(name: string): void {
    const { role, network, store } = this.#of;
    const stored = store.state.get(stateKeys.signedCheckpoint(name));
    const signed = stored === undefined ? 0 : decodeSignedCheckpoint(stored).size;
    const due = this.#begun(name, signed) ?? this.#newest();
    if (due === undefined || signed >= due.size) return;
    const { size, root } = due;
    const { origin, epoch } = network;
    const message = utf8(writeNote({ origin, epoch, size, root }, [], []).slice(0, -1));
    const wanted = { kind: "checkpoint", size, message } as const;
    this.#open.set(name, size);
    // If some writers began with another size, all go on with the first one in the order.
    const isGone = (): boolean =>
      role.state.jointKeys.get(name)?.epoch !== epoch ||
      (this.#begun(name, signed)?.size ?? size) !== size;
    this.#signing
      .sign({ key: name, wanted }, isGone)
      .catch(() => undefined)
      .finally(() => this.#open.delete(name));
  }

  /** The first checkpoint that others are having signed and somebody needs. All finish it before they begin the next. */
  #begun(name: string, signed: number): DueRecord | undefined {
    for (const [id, one] of this.#of.role.state.signings) {
      const due = one.key === name && !one.isDone ? this.#dueIn(id) : undefined;
      // Smaller and old ones would only be in the way.
      if (due === undefined || due.size <= signed) continue;
      const later = this.#heightAt(due.height + 1);
      if (later === undefined || one.sinceMs < later.tsMs + lateMs) return due;
    }
    return undefined;
  }

  /** The checkpoint that a request is about; `undefined` if it is about something else. */
  #dueIn(id: Digest): DueRecord | undefined {
    const { state } = this.#of.store;
    const stored = state.get(stateKeys.signing(id));
    const wanted = stored && decodeSigning(stored).wanted;
    const known = wanted?.kind === "checkpoint" ? state.get(stateKeys.due(wanted.size)) : undefined;
    const due = known && decodeDue(known);
    return due?.ok === true ? due.value : undefined;
  }

  #heightAt(height: number): HeightRecord | undefined {
    const stored = this.#of.store.state.get(stateKeys.height(height));
    const record = stored && decodeHeightRecord(stored);
    return record?.ok === true ? record.value : undefined;
  }

  /** The checkpoint that was due when the newest height was made: the same at every host. */
  #newest(): DueRecord | undefined {
    const { role, store } = this.#of;
    const height = this.#heightAt(role.state.height);
    if (height === undefined) return undefined;
    const start = stateKeys.due(height.leaf + 1);
    const [found] = store.state.range({ start, end: `${stateKeys.due(0).slice(0, 2)}~`, limit: 1 });
    const due = found && decodeDue(found[1]);
    return due?.ok === true ? due.value : undefined;
  }
}

/** The newest signed checkpoint as a note, with the cosignatures of the writers. */
export function signedCheckpointOf({
  network,
  archive,
  role,
  state,
}: Pick<SignerParts, "network" | "archive" | "role"> & {
  readonly state: Pick<StateStore, "get">;
}): string | undefined {
  for (const { key, name, trees } of role.state.policy.publishers) {
    const stored = trees.includes(logRule)
      ? state.get(stateKeys.signedCheckpoint(name))
      : undefined;
    if (stored === undefined) continue;
    const { size, message, signature } = decodeSignedCheckpoint(stored);
    const own = noteLine({ name: network.origin, publicKey: fromHex(key) }, signature);
    const [, cosigned = ""] = archive.checkpoint(size)?.split("\n\n") ?? [];
    return `${new TextDecoder().decode(message)}\n${own}${cosigned}`;
  }
  return undefined;
}
