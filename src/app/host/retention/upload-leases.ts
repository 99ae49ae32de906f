import { bigEndian, type Digest, fromHex, readBigEndian, toHex } from "../../../core/base/index.ts";
import type { SignedUpdate } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Archive } from "../store/index.ts";

/** A lease lasts this long after the publisher's last request, milliseconds. One request may take a week. */
const leaseMs = 14 * 86_400_000;
/** A lease is written again once it is this old, milliseconds. */
const renewAfterMs = 3_600_000;
/** Leases of one publisher. A further one replaces the oldest. */
const leasesMax = 256;

/** Keys continue with `PUBLISHER/LIST`. A value is the time of the last request, then the id of the update. */
const prefix = "meta/upload/";

interface Lease {
  readonly key: string;
  readonly renewedMs: number;
  readonly update: Digest;
}

function decodeLease([key, value]: readonly [string, Uint8Array]): Lease {
  const update = toHex(value.subarray(6)) as Digest;
  return { key, renewedMs: readBigEndian(value.subarray(0, 6)), update };
}

/**
 * Records on disk which change lists are being uploaded, so that garbage collection keeps their content after a restart
 * too. A refused update keeps its lease, because its publisher will probably send the same content again.
 */
export class UploadLeases {
  readonly #state: StateStore;
  readonly #archive: Pick<Archive, "outcome">;

  constructor(state: StateStore, archive: Pick<Archive, "outcome">) {
    this.#state = state;
    this.#archive = archive;
  }

  /** Starts or extends the lease of an update that this writer accepted for upload. */
  renew({ id, record }: Pick<SignedUpdate, "id" | "record">, nowMs: number): void {
    const ownPrefix = `${prefix}${record.publisher}/`;
    const key = ownPrefix + record.changes.digest;
    const stored = this.#state.get(key);
    const lease = stored && decodeLease([key, stored]);
    if (lease?.update === id && nowMs < lease.renewedMs + renewAfterMs) return;
    const others = this.#current(ownPrefix, nowMs).filter((other) => other.key !== key);
    const evicted = others.sort((a, b) => b.renewedMs - a.renewedMs).slice(leasesMax - 1);
    this.#state.write(
      evicted.map((other) => [other.key, undefined]),
      [[key, Buffer.concat([bigEndian(nowMs, 6), fromHex(id)])]],
    );
  }

  /** Returns the digests of the change lists that have a lease. */
  lists(nowMs: number): readonly Digest[] {
    return this.#current(prefix, nowMs).map(({ key }) => key.slice(-64) as Digest);
  }

  /** Returns the leases whose keys begin with `start`, after it has removed those that ended. */
  #current(start: string, nowMs: number): Lease[] {
    const leases = Array.from(this.#state.range({ start, end: `${start}~` }), decodeLease);
    const hasEnded = ({ renewedMs, update }: Lease): boolean =>
      nowMs > renewedMs + leaseMs || this.#archive.outcome(update)?.outcome === "published";
    const ended = new Set(leases.filter(hasEnded));
    if (ended.size > 0) this.#state.write([...ended].map(({ key }) => [key, undefined]));
    return leases.filter((lease) => !ended.has(lease));
  }
}
