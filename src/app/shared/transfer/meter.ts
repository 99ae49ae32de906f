/** The window of bytes in flight: before the first measurement, at least, and at most. */
const window = { first: 4 * 1024 * 1024, min: 1024 * 1024, max: 32 * 1024 * 1024 };
/** The window covers this many round trips, and `slackMs` milliseconds in which the receiver may be busy. */
const cover = { roundTrips: 4, slackMs: 250 };
/** The rate is an average over about this much time with a request in flight, milliseconds. */
const memoryMs = 2000;
/** A rate is known after this many bytes. The time of a shorter transfer is mostly its round trip. */
const sampleBytesMin = 64 * 1024;
/** The weight of a sample that exceeds the estimated round trip. Queues only add delay, so a lower one replaces it. */
const roundTripGain = 1 / 8;

/** A request that is being measured. */
export interface MeteredRequest {
  /** Counts bytes that have arrived. The first call marks the start of the response. */
  readonly onProgress: (bytes: number) => void;
  readonly end: () => void;
}

/** Measures the rate and the round trip of one source, over all concurrent requests to it. */
export class Meter {
  readonly #now: () => number;
  #requests = 0;
  #lastMs = 0;
  #totalBytes = 0;
  /** Both sums decay exponentially. */
  #recent = { bytes: 0, ms: 0 };
  #roundTripMs: number | undefined;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Bytes per millisecond while a request was in flight; `undefined` until enough has arrived. */
  get bytesPerMs(): number | undefined {
    if (this.#totalBytes < sampleBytesMin) return undefined;
    return this.#recent.bytes / Math.max(1, this.#recent.ms);
  }

  /** Milliseconds from a request to the start of its response; `undefined` before the first response. */
  get roundTripMs(): number | undefined {
    return this.#roundTripMs;
  }

  /** How many requested bytes should be outstanding, so that the link is never idle: 1 to 32 MiB. */
  get windowBytes(): number {
    const { bytesPerMs, roundTripMs = 0 } = this;
    if (bytesPerMs === undefined) return window.first;
    const bytes = bytesPerMs * (cover.roundTrips * roundTripMs + cover.slackMs);
    return Math.round(Math.min(window.max, Math.max(window.min, bytes)));
  }

  /** Starts to measure a request. */
  begin(): MeteredRequest {
    this.#add(0);
    this.#requests++;
    const startMs = this.#now();
    let state: "sent" | "responding" | "ended" = "sent";
    return {
      onProgress: (bytes) => {
        if (state === "ended") return;
        if (state === "sent") this.#addRoundTrip(this.#now() - startMs);
        state = "responding";
        this.#add(bytes);
      },
      end: () => {
        if (state === "ended") return;
        state = "ended";
        this.#add(0);
        this.#requests--;
      },
    };
  }

  #addRoundTrip(sampleMs: number): void {
    const estimateMs = this.#roundTripMs ?? sampleMs;
    this.#roundTripMs = Math.min(sampleMs, estimateMs + roundTripGain * (sampleMs - estimateMs));
  }

  #add(bytes: number): void {
    const nowMs = this.#now();
    const ms = this.#requests > 0 ? nowMs - this.#lastMs : 0;
    const kept = Math.exp(-ms / memoryMs);
    this.#recent = { bytes: kept * this.#recent.bytes + bytes, ms: kept * this.#recent.ms + ms };
    this.#totalBytes += bytes;
    this.#lastMs = nowMs;
  }
}
