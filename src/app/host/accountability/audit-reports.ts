import { limits, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type AuditReport, readReport, signReport } from "../../../core/durability/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { askBytes } from "../../shared/http/index.ts";
import type { Neighbours } from "../discovery/index.ts";

/** Time for which a report is reused before it is made or fetched again, milliseconds. */
const freshMs = 5000;

interface Kept {
  readonly wire: Uint8Array | undefined;
  readonly atMs: number;
}

interface ReportParts {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly neighbours: Pick<Neighbours, "roll">;
}

/** The writers' reports on their audits: this host's own, and those of the others, which it fetches and passes on. */
export class AuditReports {
  readonly #parts: ReportParts;
  /** Bound: one report per writer, up to `auditReportBytesMax`. */
  readonly #kept = new Map<PublicKey, Kept>();
  /** Bound: one per writer. */
  readonly #asking = new Map<PublicKey, Promise<Uint8Array | undefined>>();

  constructor(parts: ReportParts) {
    this.#parts = parts;
  }

  /** Returns the report of a writer; `undefined` for any other host, or if no report is available. */
  async of(key: PublicKey): Promise<Uint8Array | undefined> {
    const writer = this.#parts.newest.writers.find(({ nodeKey }) => nodeKey === key);
    if (writer === undefined) return undefined;
    const kept = this.#kept.get(key);
    if (kept !== undefined && performance.now() < kept.atMs + freshMs) return kept.wire;
    const asking = this.#asking.get(key) ?? this.#bring(key, writer.http, kept);
    this.#asking.set(key, asking);
    return asking.finally(() => this.#asking.delete(key));
  }

  async #bring(
    key: PublicKey,
    http: string,
    before: Kept | undefined,
  ): Promise<Uint8Array | undefined> {
    const isOwn = key === this.#parts.nodeKey.publicKey;
    const found = isOwn ? this.#own() : await this.#asked(http, key);
    const wire = found ?? before?.wire;
    this.#kept.set(key, { wire, atMs: performance.now() });
    return wire;
  }

  #own(): Uint8Array | undefined {
    const { neighbours, network, nodeKey } = this.#parts;
    const rows = neighbours.roll?.rows();
    const madeS = Math.floor(Date.now() / 1000);
    return rows && signReport(network.group, { madeS, rows }, nodeKey.signer);
  }

  /** Fetches the report of another writer. Returns it only if that writer signed it. */
  async #asked(http: string, key: PublicKey): Promise<Uint8Array | undefined> {
    const { network, verifier } = this.#parts;
    const url = `${http}/.smalti/v1/audits/${key}`;
    const patience = { timeoutMs: 3000 };
    const wire = await askBytes(url, limits.auditReportBytesMax, patience).catch(() => undefined);
    const report = wire && readReport(wire, { group: network.group, verifier });
    return report?.ok && report.value.by === key ? wire : undefined;
  }

  /** Returns the reports of all writers, as far as they are available. */
  async all(): Promise<readonly AuditReport[]> {
    const { network, newest, verifier } = this.#parts;
    const wires = await Promise.all(newest.writers.map(({ nodeKey }) => this.of(nodeKey)));
    return wires.flatMap((wire) => {
      const report = wire && readReport(wire, { group: network.group, verifier });
      return report?.ok ? [report.value] : [];
    });
  }
}
