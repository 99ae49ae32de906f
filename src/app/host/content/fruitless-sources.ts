import { PeerBackoff } from "../../shared/http/index.ts";

const excusedMs = 60_000;

/**
 * Sources that a recent fetch has waited for in vain. For a minute, or until they supply a blob, they get only a short
 * try for best-effort content. Otherwise one faulty source would cost a new host several long timeouts at each height
 * that the others have dropped.
 */
export class FruitlessSources {
  readonly #sources = new PeerBackoff({ firstMs: excusedMs, longestMs: excusedMs });

  add(sources: readonly string[]): void {
    for (const source of sources) this.#sources.recordFailure(source);
  }

  delete(source: string): void {
    this.#sources.recordSuccess(source);
  }

  /** Whether not to wait for the sources that `failed`. If a third of the `writers` do, our own link may be the cause. */
  excuses(failed: readonly string[], writers: readonly string[]): boolean {
    const areFew = 3 * writers.filter((writer) => failed.includes(writer)).length < writers.length;
    return failed.length > 0 && areFew && failed.every((source) => this.#sources.has(source));
  }
}
