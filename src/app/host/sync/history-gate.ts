import { type Digest, ok, type Result } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import { consensusVerifier, lineageOf, type Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { Outcome } from "../../../core/sync/index.ts";
import { isLogCorruption } from "../../../io/ports/index.ts";
import type { FollowedEpoch } from "../../shared/api/index.ts";
import type { HostStore } from "../store/index.ts";
import { type DiskRoom, requireRoom } from "./disk-room.ts";
import { followedEpoch, followResponseShape } from "./follow-response.ts";

/** The position from which a host requests old batches. */
export type HistoryPosition = FollowedEpoch & { readonly after: number };

/** Verifies and stores the batches before the snapshot from which this host started. They are never executed. */
export class HistoryGate {
  readonly #store: Pick<HostStore, "past" | "batches">;
  readonly #verifier: Verifier;
  readonly #room: DiskRoom;
  /** All epochs up to the newest one that the host knows, and the last batch before the one that it is in. */
  readonly #epochs: readonly Network[];
  readonly #end: number;
  /** The response that is being stored. Each one continues where the one before has ended. */
  #storing: Promise<unknown> = Promise.resolve();

  constructor(deps: {
    readonly store: Pick<HostStore, "past" | "batches">;
    readonly network: Network;
    readonly newest: Network;
    readonly verifier: Verifier;
    readonly room: DiskRoom;
  }) {
    this.#store = deps.store;
    this.#verifier = deps.verifier;
    this.#room = deps.room;
    this.#epochs = lineageOf(deps.newest);
    this.#end = startOf(deps.network);
  }

  /** Where the first missing batch is; `undefined` if none is missing, which it then records. */
  position(): HistoryPosition | undefined {
    const { past, batches } = this.#store;
    let after = past.until;
    if (after === undefined) return undefined;
    while (after < this.#end && batches.has(after + 1)) after++;
    if (after >= this.#end) return void past.markComplete();
    return { after, ...followedEpoch(this.#networkAfter(after), this.#epochs.at(-1) as Network) };
  }

  /** The network that accepted the batch after `after`. */
  #networkAfter(after: number): Network {
    return this.#epochs.findLast((one) => startOf(one) <= after) ?? (this.#epochs[0] as Network);
  }

  /** Takes the response to a request from the position `asked`. A fault blames the source. Rejects with STORAGE_*, DISK_FULL. */
  take(wire: Uint8Array, asked: HistoryPosition): Promise<Result<Outcome>> {
    const taken = this.#storing.then(
      async (): Promise<Result<Outcome>> =>
        (await this.#store.past.prepare()) ? this.#take(wire, asked) : ok({ kind: "discarded" }),
    );
    this.#storing = taken.catch(() => undefined);
    return taken;
  }

  async #take(wire: Uint8Array, asked: HistoryPosition): Promise<Result<Outcome>> {
    const after = this.position()?.after;
    const network = this.#networkAfter(asked.after);
    if (after === undefined || after < asked.after || this.#networkAfter(after) !== network)
      return ok({ kind: "overtaken" });
    const { consensus } = network;
    const response = read(wire, followResponseShape(consensus), "response");
    if (!response.ok) return response;
    const digest =
      after === startOf(network) ? consensus.genesisDigest : await this.#digestOf(after);
    if (digest === undefined) return ok({ kind: "discarded" });
    const point = { index: after, digest };
    const end = this.#epochs.find(({ parent }) => parent?.network === network)?.parent?.at.commit;
    const verified = consensus.verifyRange(response.value.range, point, {
      verifier: consensusVerifier(network, this.#verifier),
      ...(end === undefined ? {} : { until: end }),
    });
    if (!verified.ok || verified.value.batches.length === 0) {
      if (after > asked.after) return ok({ kind: "overtaken" });
      return verified.ok ? ok({ kind: "empty" }) : verified;
    }
    const records = verified.value.batches.flatMap((batch) => batch.records);
    const newBytes = records.reduce((sum, { bytes }) => sum + bytes.length, 0);
    requireRoom(newBytes, this.#room({ hasPriority: false }));
    await this.#store.past.store(verified.value.batches, verified.value.certificate);
    this.position();
    // The host waits for a source as long as it sends enough, so padding must not count.
    return ok({ kind: "new", bytes: Math.min(wire.length, 2 * newBytes) });
  }

  /** Returns the digest of the last stored batch. If that batch is damaged, the download goes back before it. */
  async #digestOf(index: number): Promise<Digest | undefined> {
    const { batches, past } = this.#store;
    const last = await batches.batch(index).catch((error: unknown) => {
      if (!isLogCorruption(error)) throw error;
    });
    if (last === undefined) past.refetch(index);
    return last?.digest;
  }
}

/** The last batch before an epoch or group. */
const startOf = ({ parent }: Network): number => parent?.at.commit.index ?? 0;
