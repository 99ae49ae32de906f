import { appendFile, readFile, rm } from "node:fs/promises";
import { nodeDigest } from "../../../core/mirror/index.ts";
import type { FetchedNodes } from "../../client/verify/index.ts";

/** Fewer than a proxy keeps in memory. */
const nodesMax = 45_000;
const bytesMax = 64 * 1024 * 1024;

/**
 * The directory nodes that a caching proxy has fetched, one per line in base64, so that it can start without a server.
 * A node is found only by its digest, so damage and failed writes merely lose some.
 */
export class SavedNodes {
  readonly #file: string;
  readonly #nodes: FetchedNodes;
  /** Bound: `bytesMax`. */
  #unwritten = "";
  #count = 0;
  #bytes = 0;
  #writing: Promise<void> = Promise.resolve();

  constructor(file: string, nodes: FetchedNodes) {
    this.#file = file;
    this.#nodes = nodes;
  }

  /** Gives the client the saved nodes, and saves those that it fetches from now on. */
  async start(): Promise<void> {
    const text = await readFile(this.#file, "latin1").catch(() => "");
    const lines = text.split("\n", nodesMax);
    for (const line of lines) {
      const node = new Uint8Array(Buffer.from(line, "base64"));
      this.#nodes.add(nodeDigest(node), node);
    }
    this.#count = lines.length;
    this.#bytes = text.length;
    this.#nodes.onNew = (node) => this.#add(`\n${Buffer.from(node).toString("base64")}`);
  }

  close(): Promise<void> {
    this.#nodes.onNew = undefined;
    return this.#writing;
  }

  get #isFull(): boolean {
    return this.#count > nodesMax || this.#bytes > bytesMax;
  }

  #add(line: string): void {
    if (this.#unwritten === "")
      this.#writing = this.#writing.then(() => this.#write()).catch(() => undefined);
    this.#count++;
    this.#bytes += line.length;
    if (!this.#isFull) this.#unwritten += line;
  }

  async #write(): Promise<void> {
    const text = this.#unwritten;
    this.#unwritten = "";
    if (!this.#isFull)
      return text === "" ? undefined : appendFile(this.#file, text, { mode: 0o600 });
    // The nodes that are still in use are fetched, and so saved, again.
    this.#nodes.clearAtNextTrim();
    this.#count = 0;
    this.#bytes = 0;
    await rm(this.#file, { force: true });
  }
}
