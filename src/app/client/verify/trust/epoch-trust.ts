import { mkdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { type Digest, limits, type Result } from "../../../../core/base/index.ts";
import { bytes, encode, list, read } from "../../../../core/codec/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { type Trust, type VerifiedHead, walkHops } from "../../../../core/proof/index.ts";
import { replaceFile } from "../../../../io/files/index.ts";
import { fetchHops, type VerifiedHop } from "./epochs.ts";

/** Stores the hops (epoch-change proofs) by which a client reached the newest epoch that it knows. */
export interface HopStore {
  read(): Promise<readonly Uint8Array[]>;
  write(hops: readonly Uint8Array[]): Promise<void>;
}

/**
 * Trust that follows the network through its epochs. It starts from the genesis and advances over hops that a quorum of
 * the previous epoch signed. It never goes back.
 */
export class EpochTrust implements Trust {
  readonly verifier: Verifier;
  /** Called with the state in each receipt that a server proves to this client. It must not reject. */
  onReceipt: ((state: VerifiedHead) => Promise<void>) | undefined;
  #network: Network;
  #hops: readonly Uint8Array[];
  readonly #store: HopStore | undefined;
  /** Resolves once the hops found so far are stored. */
  #pendingWrites: Promise<void> = Promise.resolve();

  /** Bound: the requests in progress. */
  readonly #advancing = new Set<Promise<void>>();

  constructor({ network, verifier, hops = [] }: Trust, store?: HopStore) {
    this.#network = network;
    this.verifier = verifier;
    this.#hops = hops;
    this.#store = store;
  }

  /** Restores trust from the stored hops, up to the first one that does not verify. */
  static async restore(trust: Trust, store: HopStore): Promise<EpochTrust> {
    const hops = await store.read();
    const network = walkHops(trust, hops);
    const verified = hops.slice(0, network.epoch - trust.network.epoch);
    return new EpochTrust({ ...trust, network, hops: verified }, store);
  }

  get network(): Network {
    return this.#network;
  }

  get hops(): readonly Uint8Array[] {
    return this.#hops;
  }

  /**
   * Follows and stores the hops that a server presents. Returns whether the epoch has advanced meanwhile, through this
   * call or a concurrent one.
   */
  async advance(
    server: string,
    options: {
      readonly timeoutMs?: number;
      readonly totalMs?: number;
      readonly signal?: AbortSignal;
    } = {},
  ): Promise<boolean> {
    const { epoch } = this.#network;
    const advancing = fetchHops(server, this, options).then((fetched) => {
      // Serialised: a concurrent call with fewer hops must not replace what is stored.
      const applied = this.#pendingWrites.then(() => this.#apply(fetched));
      this.#pendingWrites = applied.catch(() => undefined);
      return applied;
    });
    this.#advancing.add(advancing);
    await advancing.finally(() => this.#advancing.delete(advancing));
    return this.#network.epoch > epoch;
  }

  /** Waits up to `timeoutMs` for the hops that are being fetched. Returns whether the epoch has advanced meanwhile. */
  async settle(timeoutMs: number): Promise<boolean> {
    const { epoch } = this.#network;
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      void Promise.allSettled(this.#advancing).then(() => resolve(clearTimeout(timer)));
    });
    return this.#network.epoch > epoch;
  }

  async #apply(fetched: readonly VerifiedHop[]): Promise<void> {
    const newer = fetched.filter(({ from }) => from.epoch >= this.#network.epoch);
    const wires = newer.map(({ wire }) => wire);
    // A concurrent call may have led to another epoch of the same number, which these hops do not continue.
    const newest =
      newer[0]?.from === this.#network
        ? newer.at(-1)?.to
        : walkHops({ network: this.#network, verifier: this.verifier }, wires);
    if (newest === undefined || newest.epoch === this.#network.epoch) return;
    const hops = [...this.#hops, ...wires.slice(0, newest.epoch - this.#network.epoch)];
    await this.#store?.write(hops);
    this.#network = newest;
    this.#hops = hops;
  }
}

/** Returns trust that follows epochs. Every public function that contacts servers passes its caller's trust through it. */
export function asEpochTrust(trust: Trust): EpochTrust {
  return trust instanceof EpochTrust ? trust : new EpochTrust(trust);
}

/**
 * Verifies a response. If it is from an epoch unknown to this client, first fetches the hops that lead there from the
 * server: an honest server may be ahead of the client. Throws if that request fails, which is not proof of dishonesty.
 */
export async function verifyAcrossEpochs<T>(
  trust: Trust,
  server: string,
  verify: () => Result<T>,
  signal?: AbortSignal,
): Promise<Result<T>> {
  const first = verify();
  if (first.ok || first.error.code !== "OTHER_EPOCH" || !(trust instanceof EpochTrust))
    return first;
  return (await trust.advance(server, signal && { signal })) ? verify() : first;
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsKept);

/** Stores the hops of one network in a file that is replaced atomically and synced. */
export class HopFile implements HopStore {
  readonly path: string;

  constructor(directory: string, group: Digest) {
    this.path = join(directory, `${group}.epochs`);
  }

  /** Treats a damaged file as empty: servers have the hops, and the high-water mark prevents a rollback. */
  async read(): Promise<readonly Uint8Array[]> {
    const content = await readFile(this.path).catch(() => undefined);
    const hops = content && read(new Uint8Array(content), hopsShape, "hops");
    return hops?.ok ? hops.value : [];
  }

  async write(hops: readonly Uint8Array[]): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
    await replaceFile(this.path, encode([...hops]));
  }
}
