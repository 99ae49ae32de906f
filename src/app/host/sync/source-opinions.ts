import { messageOf } from "../../../core/base/index.ts";
import type { Opinion } from "../../../core/opinion/index.ts";
import type { OpinionRow } from "../../shared/api/index.ts";

/** A source that does not respond for this long is considered dead, milliseconds. */
const deadAfterMs = 30_000;

const initialOpinion = {
  opinion: "ok",
  explained: "ok: not asked yet",
  code: "punctual",
  rounds: 0,
  sinceMs: 0,
};

/** A reader's failure detector: its opinions on the hosts that it follows. */
export class SourceOpinions {
  readonly #sources: readonly string[];
  readonly #isConvicted: (source: string) => boolean;
  /** Bound: one per configured source. */
  readonly #opinions = new Map<string, Omit<OpinionRow, "by" | "about">>();

  constructor(sources: readonly string[], isConvicted: (source: string) => boolean) {
    this.#sources = sources;
    this.#isConvicted = isConvicted;
  }

  rows(): readonly Omit<OpinionRow, "by">[] {
    return this.#sources.map((about) => {
      if (this.#isConvicted(about))
        return {
          about,
          opinion: "corrupt",
          explained: "corrupt: convicted by evidence",
          code: "convicted",
          rounds: 0,
          sinceMs: 0,
        };
      const recorded = this.#opinions.get(about);
      return { about, ...(recorded ?? initialOpinion) };
    });
  }

  /** Whether no source gave a valid response to its last request. */
  get hasNoHealthySource(): boolean {
    return this.#sources.every((source) => this.#opinions.get(source)?.opinion !== "ok");
  }

  /** Records an opinion on one of the sources. Other hosts are ignored: untrusted hosts can have any number of URLs. */
  record(source: string, opinion: Opinion, reason: string): void {
    if (!this.#sources.includes(source)) return;
    const previous = this.#opinions.get(source);
    const sinceMs = previous?.opinion === opinion ? previous.sinceMs : Date.now();
    const code = opinion === "ok" ? "punctual" : "silent";
    const explained = `${opinion}: ${reason}`;
    this.#opinions.set(source, { opinion, explained, code, rounds: 0, sinceMs });
  }

  /** Records a request without a response. The source is suspected at first, and dead if this continues. */
  recordNoResponse(source: string, error: unknown): void {
    const previous = this.#opinions.get(source);
    const hasTimedOut =
      previous !== undefined &&
      previous.opinion !== "ok" &&
      Date.now() > previous.sinceMs + deadAfterMs;
    const reason = `no response (${messageOf(error)})`;
    this.record(source, hasTimedOut || previous?.opinion === "dead" ? "dead" : "suspected", reason);
  }
}
