import { mkdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import type { Digest } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { replaceFile } from "../../../io/files/index.ts";
import { requestSigned } from "../../client/audit/index.ts";
import { checkReceipt, type Lie } from "../../client/verify/index.ts";
import {
  callStreaming,
  type DishonestServerRow,
  submitEvidenceEndpoint,
} from "../../shared/api/index.ts";
import { discardBody } from "../../shared/http/index.ts";

const rowsSchema = v.array(
  v.object({
    server: v.string(),
    code: v.string(),
    detail: v.string(),
    times: v.number(),
    lastMs: v.number(),
    isProven: v.boolean(),
  }),
);

/** Records expire after this time, milliseconds, because disks get repaired and host names get new owners. */
const retentionMs = 7 * 86_400_000;
/** Minimum interval between two requests to a server for a signed copy of a false response, milliseconds. */
const proofIntervalMs = 10_000;

/** Remembers servers that sent false responses, across restarts. If a server signs one, that becomes evidence. */
export class DishonestServers {
  readonly #file: string;
  readonly #trust: Trust;
  /** Bound: the configured servers, which never change. */
  readonly #servers: readonly string[];
  /** Bound: one row per server of the client, and the rows in the file from the last 7 days. */
  readonly #rows = new Map<string, DishonestServerRow>();
  /** Bound: one timestamp per server of the client. */
  readonly #lastProofAttemptMs = new Map<string, number>();
  #saving: Promise<void> = Promise.resolve();

  constructor(options: {
    readonly directory: string;
    readonly trust: Trust;
    readonly servers: readonly string[];
  }) {
    const { directory, trust, servers } = options;
    this.#file = join(directory, `${trust.network.group satisfies Digest}.liars.json`);
    this.#trust = trust;
    this.#servers = servers;
  }

  /** Loads the records of earlier runs. Ignores a file that cannot be read. */
  async load(): Promise<readonly DishonestServerRow[]> {
    try {
      const rows = v.parse(rowsSchema, JSON.parse(await readFile(this.#file, "utf8")));
      for (const row of rows)
        if (row.lastMs > Date.now() - retentionMs) this.#rows.set(row.server, row);
    } catch {
      // Without these records, dishonest servers are simply detected again.
    }
    return this.rows;
  }

  get rows(): readonly DishonestServerRow[] {
    return [...this.#rows.values()];
  }

  remember({ server, code, detail }: Lie): void {
    const previous = this.#rows.get(server);
    const times = (previous?.times ?? 0) + 1;
    const isProven = previous?.isProven ?? false;
    this.#rows.set(server, { server, code, detail, times, lastMs: Date.now(), isProven });
    this.#save();
  }

  /**
   * Requests the same URL again, with a signature. If the signed response is false, sends it to all other servers as
   * evidence.
   */
  async prove(server: string, url: string): Promise<void> {
    const now = Date.now();
    if (now < (this.#lastProofAttemptMs.get(server) ?? 0) + proofIntervalMs) return;
    this.#lastProofAttemptMs.set(server, now);
    const response = await requestSigned(this.#trust, `${server}${url}`);
    if (response.receipt === undefined) return;
    const writers = this.#trust.network.writers.map(({ http }) => http);
    const others = [...new Set([...this.#servers, ...writers])].filter((other) => other !== server);
    const verdict = await checkReceipt(this.#trust, others, response.receipt);
    if (verdict.kind !== "wrong") return;
    const body = verdict.evidence;
    const submissions = await Promise.allSettled(
      others.map(async (other) => {
        discardBody((await callStreaming(other, submitEvidenceEndpoint, {}, { body })).body);
      }),
    );
    const row = this.#rows.get(server);
    if (row === undefined || !submissions.some(({ status }) => status === "fulfilled")) return;
    this.#rows.set(server, { ...row, isProven: true });
    this.#save();
  }

  #save(): void {
    const write = async (): Promise<void> => {
      await mkdir(dirname(this.#file), { recursive: true, mode: 0o700 });
      await replaceFile(this.#file, JSON.stringify(this.rows), { isDurable: false });
    };
    this.#saving = this.#saving.then(write).catch(() => undefined);
  }

  /** Resolves once all records are written. */
  saved(): Promise<void> {
    return this.#saving;
  }
}
