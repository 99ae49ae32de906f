import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/** A component of the host with its own life cycle. Its constructor takes its dependencies. */
export interface Service {
  /** Resolves once the service is ready, and rejects if it cannot start. It must end once `signal` aborts. */
  start?(signal: AbortSignal): void | Promise<void>;
  /**
   * Resolves once all work of the service has ended. It is also called if the start failed or never ran, because a
   * request may have reached the service before.
   */
  stop?(): unknown;
}

/** Services that start and stop together: those of a host, or of one of its epochs. */
export class Supervisor {
  /** Bound: the services of a host or of one epoch, about a dozen. */
  readonly #services: Service[] = [];
  readonly #abort = new AbortController();
  #stopped: Promise<void> | undefined;

  constructor() {
    // Each service may add several abort listeners.
    setMaxListeners(0, this.#abort.signal);
  }

  /** Adds services, which start in this order. Add a service after those that it depends on. */
  add(...services: readonly Service[]): void {
    this.#services.push(...services);
  }

  /** Starts all services. If one cannot start, stops them all, and rejects. */
  async start(): Promise<void> {
    try {
      for (const service of this.#services) await service.start?.(this.#abort.signal);
    } catch (error) {
      // The cause matters more than a failure of the clean-up.
      await this.stop().catch(() => undefined);
      throw error;
    }
  }

  /** Stops all services once, in reverse order. If some fail, it stops the others, and rejects with the first error. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stopAll();
    return this.#stopped;
  }

  async #stopAll(): Promise<void> {
    // All are aborted first, because they may be waiting for one another.
    this.#abort.abort();
    const errors: unknown[] = [];
    for (const service of this.#services.splice(0).reverse()) {
      try {
        await service.stop?.();
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}

/**
 * Runs `work` after each interval until `signal` aborts, never two runs at a time. Resolves once the last run has
 * ended; a service that must leave no work running awaits that in `stop`.
 */
export async function every(
  intervalMs: number,
  signal: AbortSignal,
  work: () => unknown,
): Promise<void> {
  for (;;) {
    await sleep(intervalMs, undefined, { signal, ref: false }).catch(() => undefined);
    if (signal.aborted) return;
    await work();
  }
}
