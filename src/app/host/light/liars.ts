import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import type { Digest } from "../../../core/base/index.ts";
import { askSigned, checkReceipt, type Lie, type Trust } from "../../client/trees/index.ts";
import { ask, drop } from "../../shared/http/index.ts";

/** Record of a server that lied. */
export interface LiarRow {
  readonly server: string;
  readonly code: string;
  readonly detail: string;
  readonly times: number;
  /** POSIX milliseconds of the last time. */
  readonly lastMs: number;
  /** Whether other servers took a proof that convicts it. */
  readonly isProven: boolean;
}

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

/** Lies are forgotten after this time, because disks get repaired and names get new owners, milliseconds. */
const rememberedMs = 7 * 86_400_000;
/** Shortest time between two requests for a server's signature under a lie, milliseconds. */
const proveEveryMs = 10_000;

/** Remembers servers that lied, also after a restart. Turns a lie into a proof if the server signs it. */
export class Liars {
  readonly #file: string;
  readonly #trust: Trust;
  /** Bound: the configured servers; constant. */
  readonly #servers: readonly string[];
  /** Bound: one row per configured server, and the rows in the file from the last 7 days. */
  readonly #rows = new Map<string, LiarRow>();
  /** Bound: one time per configured server. */
  readonly #provedMs = new Map<string, number>();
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
  async load(): Promise<readonly LiarRow[]> {
    try {
      const rows = v.parse(rowsSchema, JSON.parse(await readFile(this.#file, "utf8")));
      for (const row of rows)
        if (row.lastMs > Date.now() - rememberedMs) this.#rows.set(row.server, row);
    } catch {
      // Without these records, liars are found again.
    }
    return this.rows;
  }

  get rows(): readonly LiarRow[] {
    return [...this.#rows.values()];
  }

  remember({ server, code, detail }: Lie): void {
    const before = this.#rows.get(server);
    const times = (before?.times ?? 0) + 1;
    const isProven = before?.isProven ?? false;
    this.#rows.set(server, { server, code, detail, times, lastMs: Date.now(), isProven });
    this.#save();
  }

  /** Asks a liar for the same URL again, with a signature. Sends a signed lie to all other servers as evidence. */
  async prove(server: string, url: string): Promise<void> {
    const now = Date.now();
    if (now < (this.#provedMs.get(server) ?? 0) + proveEveryMs) return;
    this.#provedMs.set(server, now);
    const answer = await askSigned(this.#trust, `${server}${url}`);
    if (answer.receipt === undefined) return;
    const writers = this.#trust.network.writers.map(({ http }) => http);
    const others = [...new Set([...this.#servers, ...writers])].filter((one) => one !== server);
    const checked = await checkReceipt(this.#trust, others, answer.receipt);
    if (checked.kind !== "wrong") return;
    const body = checked.evidence;
    const headers = { "content-type": "application/octet-stream" };
    const told = await Promise.allSettled(
      others.map(async (other) => {
        const { body: said } = await ask(`${other}/.smalti/v1/evidence`, {
          method: "POST",
          headers,
          body,
        });
        drop(said);
      }),
    );
    const row = this.#rows.get(server);
    if (row === undefined || !told.some(({ status }) => status === "fulfilled")) return;
    this.#rows.set(server, { ...row, isProven: true });
    this.#save();
  }

  #save(): void {
    const write = async (): Promise<void> => {
      await mkdir(dirname(this.#file), { recursive: true, mode: 0o700 });
      const temporary = `${this.#file}.${process.pid}.part`;
      await writeFile(temporary, JSON.stringify(this.rows), { mode: 0o600 });
      await rename(temporary, this.#file);
    };
    this.#saving = this.#saving.then(write).catch(() => undefined);
  }

  /** Resolves once all records are written. */
  saved(): Promise<void> {
    return this.#saving;
  }
}
