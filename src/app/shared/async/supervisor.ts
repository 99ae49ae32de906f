import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/** A part of the host that works by itself. Its constructor takes what it needs. */
export interface Service {
  /** Resolves once the service is ready, and rejects if it cannot start. It must end once `signal` aborts. */
  start?(signal: AbortSignal): void | Promise<void>;
  /** Resolves once nothing of the service runs any more. It is also called after a start that failed. */
  stop?(): unknown;
}

/** Services that start and stop together: those of a host, or of one of its epochs. */
export class Supervisor {
  /** Bound: a dozen: the parts of a host, or of one epoch. */
  readonly #services: Service[] = [];
  /** Bound: as many as `#services`. */
  readonly #started: Service[] = [];
  readonly #end = new AbortController();

  constructor() {
    // Every service may wait for it more than once.
    setMaxListeners(0, this.#end.signal);
  }

  /** Adds services. What one needs is added before it, so they start in this order. */
  add(...services: readonly Service[]): void {
    this.#services.push(...services);
  }

  /** Starts all services. If one cannot start, stops it and those before it, and rejects. */
  async start(): Promise<void> {
    try {
      for (const service of this.#services) {
        this.#started.push(service);
        await service.start?.(this.#end.signal);
      }
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  /** Stops all services in reverse order. All are told to end first, because they may wait for one another. */
  async stop(): Promise<void> {
    this.#end.abort();
    for (const service of this.#started.splice(0).reverse()) await service.stop?.();
  }
}

/**
 * Does work after each interval until `signal` aborts, and never twice at a time. Resolves once the last work has ended:
 * a service that must not leave any behind awaits that in `stop`.
 */
export async function every(ms: number, signal: AbortSignal, work: () => unknown): Promise<void> {
  for (;;) {
    await sleep(ms, undefined, { signal, ref: false }).catch(() => undefined);
    if (signal.aborted) return;
    await work();
  }
}
