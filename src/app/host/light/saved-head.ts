import { readFile, writeFile } from "node:fs/promises";
import { type Trust, type VerifiedHead, verifyHead } from "../../../core/proof/index.ts";
import { type MarkStore, proofOfHead } from "../../client/verify/index.ts";
import { parseJsonObject } from "../../shared/http/index.ts";

/** The state that a proxy has last served. Losing the file costs only the start without a server. */
export class SavedHead {
  /** The verified state of the last run, if the proxy may start with it. */
  fallback: VerifiedHead | undefined;
  readonly #file: string;
  #height: unknown;
  #dateMs = 0;
  #text = "";

  constructor(file: string) {
    this.#file = file;
  }

  /** Each height gets a later second than the one before, or `If-Modified-Since` would miss a change. */
  get dateMs(): number {
    return this.#dateMs;
  }

  /** With `marks`, it sets {@link fallback}, unless a later height has been seen. */
  async load(trust: Trust, marks: MarkStore | undefined): Promise<void> {
    const json = parseJsonObject(await readFile(this.#file, "utf8").catch(() => "")) ?? {};
    const { height, dateMs } = json;
    if (typeof dateMs !== "number") return;
    this.#height = height;
    this.#dateMs = dateMs;
    if (marks === undefined) return;
    const head = verifyHead(trust, json);
    const mark = await marks.read();
    if (head.ok && head.value.height >= ((mark?.receipt ?? mark)?.height ?? 0))
      this.fallback = head.value;
  }

  async advance(head: VerifiedHead): Promise<void> {
    const { height, tsMs } = head;
    if (height !== this.#height) this.#dateMs = Math.max(tsMs - (tsMs % 1000), this.#dateMs + 1000);
    this.#height = height;
    const text = JSON.stringify({ height, ...proofOfHead(head), dateMs: this.#dateMs });
    if (text === this.#text) return;
    this.#text = text;
    await writeFile(this.#file, text, { mode: 0o600 }).catch(() => undefined);
  }
}
