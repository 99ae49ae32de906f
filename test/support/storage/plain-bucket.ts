import { readFile } from "node:fs/promises";
import { type Bucket, BucketError } from "../../../src/io/ports/index.ts";

/** A bucket in memory, without HTTP in between. */
export class PlainBucket implements Bucket {
  readonly where = "memory";
  readonly files: Map<string, Uint8Array> = new Map<string, Uint8Array>();
  readonly removed: string[] = [];
  mayRemove = true;
  quota: number = Infinity;

  /** Names of the objects with content. */
  get content(): readonly string[] {
    return [...this.files.keys()].filter((name) => name !== "owner");
  }

  async put(
    name: string,
    { path, bytes }: { readonly path: string; readonly bytes: number },
  ): Promise<void> {
    const used = [...this.files.values()].reduce((sum, { length }) => sum + length, 0);
    if (used + bytes > this.quota) throw new BucketError(this.where, "HTTP 403 QuotaExceeded");
    this.files.set(name, await readFile(path));
  }

  async get(name: string, from: number, to: number): Promise<Uint8Array | undefined> {
    return this.files.get(name)?.subarray(from, to);
  }

  async remove(name: string): Promise<void> {
    if (!this.mayRemove) throw new BucketError(this.where, "HTTP 403 AccessDenied");
    if (this.files.delete(name)) this.removed.push(name);
  }

  async *list(): AsyncGenerator<{ name: string; bytes: number }> {
    for (const [name, { length }] of this.files) yield { name, bytes: length };
  }

  close(): void {
    this.files.clear();
  }
}
