import type { PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type AuditReport, readReport, signReport } from "../../../core/durability/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { auditReportEndpoint, call } from "../../shared/api/index.ts";
import type { Neighbours } from "../discovery/index.ts";

/** Time for which a report is cached before it is created or fetched again, milliseconds. */
const cacheMs = 5000;

interface CachedReport {
  readonly wire: Uint8Array | undefined;
  readonly atMs: number;
}

interface AuditReportsDeps {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly neighbours: Pick<Neighbours, "roll">;
}

/** The writers' audit reports: this host's own, and those of the other writers, which it fetches and relays. */
export class AuditReports {
  readonly #deps: AuditReportsDeps;
  /** Bound: one report per writer, up to `auditReportBytesMax`. */
  readonly #cache = new Map<PublicKey, CachedReport>();
  /** Bound: one per writer. */
  readonly #refreshing = new Map<PublicKey, Promise<Uint8Array | undefined>>();

  constructor(deps: AuditReportsDeps) {
    this.#deps = deps;
  }

  /** Returns the report of a writer; `undefined` for any other host, or if no report is available. */
  async get(key: PublicKey): Promise<Uint8Array | undefined> {
    const writer = this.#deps.newest.writers.find(({ nodeKey }) => nodeKey === key);
    if (writer === undefined) return undefined;
    const cached = this.#cache.get(key);
    if (cached !== undefined && performance.now() < cached.atMs + cacheMs) return cached.wire;
    const refreshing = this.#refreshing.get(key) ?? this.#refresh(key, writer.http, cached);
    this.#refreshing.set(key, refreshing);
    return refreshing.finally(() => this.#refreshing.delete(key));
  }

  async #refresh(
    key: PublicKey,
    http: string,
    previous: CachedReport | undefined,
  ): Promise<Uint8Array | undefined> {
    const isOwn = key === this.#deps.nodeKey.publicKey;
    const fresh = isOwn ? this.#createOwn() : await this.#fetch(http, key);
    const wire = fresh ?? previous?.wire;
    this.#cache.set(key, { wire, atMs: performance.now() });
    return wire;
  }

  #createOwn(): Uint8Array | undefined {
    const { neighbours, network, nodeKey } = this.#deps;
    const rows = neighbours.roll?.rows(Date.now() / 1000);
    const madeS = Math.floor(Date.now() / 1000);
    return rows && signReport(network.group, { madeS, rows }, nodeKey.signer);
  }

  /** Fetches the report of another writer. Returns it only if that writer signed it. */
  async #fetch(http: string, key: PublicKey): Promise<Uint8Array | undefined> {
    const { network, verifier } = this.#deps;
    const options = { timeoutMs: 3000 };
    const wire = await call(http, auditReportEndpoint, { writer: key }, options).catch(
      () => undefined,
    );
    const report = wire && readReport(wire, { group: network.group, verifier });
    return report?.ok && report.value.by === key ? wire : undefined;
  }

  /** Returns the reports of all writers, as far as they are available. */
  async all(): Promise<readonly AuditReport[]> {
    const { network, newest, verifier } = this.#deps;
    const wires = await Promise.all(newest.writers.map(({ nodeKey }) => this.get(nodeKey)));
    return wires.flatMap((wire) => {
      const report = wire && readReport(wire, { group: network.group, verifier });
      return report?.ok ? [report.value] : [];
    });
  }
}
