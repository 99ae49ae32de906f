import { type Digest, fromHex, hasRule, utf8 } from "../../../core/base/index.ts";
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
import { noteLine, type Signing } from "../../shared/signatures/index.ts";
import type { SignerDeps } from "./signer-deps.ts";

/**
 * A request for a checkpoint is stale if a newer height had existed for this long, milliseconds. An honest writer
 * requests the newest checkpoint.
 */
const staleMs = 60_000;

/**
 * Signs a checkpoint of the transparency log for each new height. Third-party tools for transparency logs (C2SP)
 * require a signature by the log's own key.
 */
export class SignedLog {
  readonly #deps: SignerDeps;
  readonly #signing: Signing;
  /**
   * Key name → the log size that is being signed. Bound: one per threshold key, `thresholdKeysMax`; removed once its
   * checkpoint is signed.
   */
  readonly #inProgress = new Map<string, number>();

  constructor(deps: SignerDeps, signing: Signing) {
    this.#deps = deps;
    this.#signing = signing;
  }

  poll(): void {
    for (const { key, trees } of this.#deps.role.state.policy.publishers) {
      const name = trees.includes(logRule) ? this.#signing.keys.get(key)?.name : undefined;
      if (name !== undefined && !this.#inProgress.has(name)) this.#sign(name);
    }
  }

  #sign(name: string): void {
    const { role, network } = this.#deps;
    // Until the key is reshared, a request would be cancelled and repeated without ever yielding to the event loop.
    if (role.state.thresholdKeys.get(name)?.epoch !== network.epoch) return;
    const signedSize = this.#signedSize(name);
    const due = this.#startedCheckpoint(name, signedSize) ?? this.#newestCheckpoint();
    if (due === undefined || signedSize >= due.size) return;
    const { size, root } = due;
    const { origin, epoch } = network;
    const namedEpoch = hasRule("plainCheckpoints", role.state) ? 0 : epoch;
    const message = utf8(writeNote({ origin, epoch: namedEpoch, size, root }, [], []).slice(0, -1));
    const payload = { kind: "checkpoint", size, message } as const;
    this.#inProgress.set(name, size);
    // If writers started with different sizes, all continue with the one that was ordered first.
    const isCancelled = (): boolean =>
      role.state.thresholdKeys.get(name)?.epoch !== epoch ||
      this.#signedSize(name) > size ||
      (this.#startedCheckpoint(name, signedSize)?.size ?? size) !== size;
    this.#signing
      .sign({ key: name, payload }, isCancelled)
      .catch(() => undefined)
      .finally(() => this.#inProgress.delete(name));
  }

  #signedSize(name: string): number {
    const stored = this.#deps.store.state.get(stateKeys.signedCheckpoint(name));
    return stored === undefined ? 0 : decodeSignedCheckpoint(stored).size;
  }

  /** The first useful checkpoint whose signing other writers have started. All finish it before they start the next. */
  #startedCheckpoint(name: string, signedSize: number): DueRecord | undefined {
    for (const [id, request] of this.#deps.role.state.signings) {
      const due =
        request.key === name && !request.isDone ? this.#requestedCheckpoint(id) : undefined;
      // Smaller and stale checkpoints would only delay the newest.
      if (due === undefined || due.size <= signedSize) continue;
      const nextHeight = this.#heightAt(due.height + 1);
      if (nextHeight === undefined || request.sinceMs < nextHeight.tsMs + staleMs) return due;
    }
    return undefined;
  }

  /** The checkpoint of a signing request; `undefined` if the request is for something else. */
  #requestedCheckpoint(id: Digest): DueRecord | undefined {
    const { state } = this.#deps.store;
    const stored = state.get(stateKeys.signing(id));
    const wanted = stored && decodeSigning(stored).payload;
    const storedDue =
      wanted?.kind === "checkpoint" ? state.get(stateKeys.due(wanted.size)) : undefined;
    const due = storedDue && decodeDue(storedDue);
    return due?.ok === true ? due.value : undefined;
  }

  #heightAt(height: number): HeightRecord | undefined {
    const stored = this.#deps.store.state.get(stateKeys.height(height));
    const record = stored && decodeHeightRecord(stored);
    return record?.ok === true ? record.value : undefined;
  }

  /** The checkpoint that became due with the newest height. It is the same on every host. */
  #newestCheckpoint(): DueRecord | undefined {
    const { role, store } = this.#deps;
    const height = this.#heightAt(role.state.height);
    if (height === undefined) return undefined;
    const start = stateKeys.due(height.leaf + 1);
    const [entry] = store.state.range({ start, end: `${stateKeys.due(0).slice(0, 2)}~`, limit: 1 });
    const due = entry && decodeDue(entry[1]);
    return due?.ok === true ? due.value : undefined;
  }
}

/** Returns the newest signed checkpoint as a note, with the writers' cosignatures if they cover the same text. */
export function newestSignedCheckpoint({
  network,
  archive,
  role,
  state,
}: Pick<SignerDeps, "network" | "archive" | "role"> & {
  readonly state: Pick<StateStore, "get">;
}): string | undefined {
  for (const { key, name, trees } of role.state.policy.publishers) {
    const stored = trees.includes(logRule)
      ? state.get(stateKeys.signedCheckpoint(name))
      : undefined;
    if (stored === undefined) continue;
    const { size, message, signature } = decodeSignedCheckpoint(stored);
    const signatureLine = noteLine({ name: network.origin, publicKey: fromHex(key) }, signature);
    const body = new TextDecoder().decode(message);
    const [certified, cosignatures = ""] = archive.checkpoint(size)?.split("\n\n") ?? [];
    return `${body}\n${signatureLine}${certified === body.trimEnd() ? cosignatures : ""}`;
  }
  return undefined;
}
