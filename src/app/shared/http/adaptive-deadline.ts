import { isTooSlow } from "./minimum-rate.ts";
import type { RequestOptions } from "./request.ts";

/** The most that a deadline is stretched. */
const factorMax = 64;
/** A slower response gains nothing from a longer deadline. */
const bytesPerMs = 4;

/**
 * The deadline of responses whose size others choose, and that are of use only when complete. It doubles whenever it
 * expires, since the local link may be slow. A minimum rate alone would let a faulty source hold every request for an hour.
 */
export class AdaptiveDeadline {
  #factor = 1;
  /** Twice the factor that the slowest response since the last progress needed. */
  #sufficient = 1;

  /** Runs a request with the current limits. At first, its deadline is twice its idle timeout. */
  async run<T>(
    timeoutMs: number,
    request: (
      limits: Pick<RequestOptions, "timeoutMs" | "deadlineMs" | "minimumRate">,
    ) => Promise<T>,
  ): Promise<T> {
    const [startedMs, factor, firstMs] = [performance.now(), this.#factor, 2 * timeoutMs];
    const used = (): number => (performance.now() - startedMs) / firstMs;
    try {
      const minimumRate = { bytesPerMs, lagMs: firstMs };
      const response = await request({ timeoutMs, deadlineMs: factor * firstMs, minimumRate });
      this.#sufficient = Math.max(this.#sufficient, 2 * used());
      return response;
    } catch (error) {
      if (isTooSlow(error) && used() > 0.9 * factor)
        this.#factor = Math.min(factorMax, Math.max(this.#factor, 2 * factor));
      throw error;
    }
  }

  /** Shrinks the deadline after a response has proved useful. A quick but useless one must not. */
  onProgress(): void {
    this.#factor = Math.min(this.#factor, this.#sufficient);
    this.#sufficient = 1;
  }
}
