import type { Opinion } from "../../../core/opinion/index.ts";
import type { OpinionRow } from "../gateway/index.ts";

/** A source that gives no answer for this long is considered dead, milliseconds. */
const deadAfterMs = 30_000;

const unasked = {
  ...{ opinion: "ok", explained: "ok: not asked yet" },
  ...{ code: "punctual", rounds: 0, sinceMs: 0 },
};

/** A reader's opinions on the hosts that it follows. */
export class SourceOpinions {
  readonly #sources: readonly string[];
  readonly #isConvicted: (source: string) => boolean;
  /** Bound: one per configured source. */
  readonly #said = new Map<string, Omit<OpinionRow, "by" | "about">>();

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
          ...{ code: "convicted", rounds: 0, sinceMs: 0 },
        };
      const said = this.#said.get(about);
      return { about, ...(said ?? unasked) };
    });
  }

  /** Whether no source gave a valid answer to its last request. */
  get isForsaken(): boolean {
    return this.#sources.every((source) => this.#said.get(source)?.opinion !== "ok");
  }

  /** Records an opinion on one of the sources. Other hosts are ignored: strangers can have any number of URLs. */
  think(source: string, opinion: Opinion, why: string): void {
    if (!this.#sources.includes(source)) return;
    const before = this.#said.get(source);
    const sinceMs = before?.opinion === opinion ? before.sinceMs : Date.now();
    const code = opinion === "ok" ? "punctual" : "silent";
    const explained = `${opinion}: ${why}`;
    this.#said.set(source, { opinion, explained, code, rounds: 0, sinceMs });
  }

  /** Records a request without an answer. The source is suspected at first, and dead if this continues. */
  silent(source: string, error: unknown): void {
    const before = this.#said.get(source);
    const isLong =
      before !== undefined && before.opinion !== "ok" && Date.now() > before.sinceMs + deadAfterMs;
    const why = `no answer (${error instanceof Error ? error.message : String(error)})`;
    this.think(source, isLong || before?.opinion === "dead" ? "dead" : "suspected", why);
  }
}
