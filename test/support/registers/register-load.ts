import { HttpRegisterTransport, RegisterClient } from "../../../src/app/client/registers/index.ts";
import { EpochTrust } from "../../../src/app/client/verify/index.ts";
import type { Signer } from "../../../src/core/crypto/index.ts";
import type { Trust } from "../../../src/core/proof/index.ts";
import { isLater, type Timestamp, zeroTimestamp } from "../../../src/core/register/index.ts";

/** A completed operation of a client, with its result. */
interface Done {
  readonly name: string;
  readonly kind: "read" | "write";
  readonly at: Timestamp;
  readonly value: string;
  /** Milliseconds. */
  readonly invoked: number;
  readonly responded: number;
}

/** Clients that read and write registers without pauses. */
export class RegisterLoad {
  readonly done: Done[] = [];
  /** Values of writes with an unknown outcome. */
  readonly unknown = new Set<string>();
  readonly errors = new Map<string, number>();
  #isOver = false;
  #running: Promise<unknown> = Promise.resolve();

  readonly trust: Trust;
  readonly signers: readonly Signer[];
  readonly names: readonly string[];
  /** Share of writes among the operations. */
  readonly writes: number;
  /** Whether each client has its own registers. */
  readonly isApart: boolean;

  constructor(of: {
    readonly trust: Trust;
    readonly signers: readonly Signer[];
    readonly names: readonly string[];
    readonly writes?: number;
    readonly isApart?: boolean;
  }) {
    this.trust = of.trust;
    this.signers = of.signers;
    this.names = of.names;
    this.writes = of.writes ?? 0.3;
    this.isApart = of.isApart ?? false;
  }

  start(): void {
    // The clients share one connection handler, which batches simultaneous requests.
    const way = new HttpRegisterTransport(new EpochTrust(this.trust));
    this.#running = Promise.all(this.signers.map((signer, i) => this.#run(signer, i, way)));
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
  }

  async #run(signer: Signer, client: number, way: HttpRegisterTransport): Promise<void> {
    const registers = new RegisterClient({ way, verifier: this.trust.verifier });
    for (let i = 0; !this.#isOver; i++) {
      const place = Math.floor(Math.random() * this.names.length);
      const name = `${this.names[place] ?? ""}${this.isApart ? `/${client}` : ""}`;
      const kind = Math.random() < this.writes ? "write" : "read";
      const text = `${client} ${i}`;
      const invoked = performance.now();
      try {
        const { record } =
          kind === "read"
            ? await registers.read(name)
            : await registers.write(name, Buffer.from(text), signer);
        const value = Buffer.from(record?.value ?? []).toString();
        const at = record?.at ?? zeroTimestamp;
        this.done.push({ name, kind, at, value, invoked, responded: performance.now() });
      } catch (error) {
        if (kind === "write") this.unknown.add(text);
        const code = String(error).slice(0, 600);
        this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
      }
    }
  }

  /** Returns the latency in milliseconds that this share of the operations did not exceed. */
  quantile(kind: Done["kind"], share: number, afterMs = 0): number {
    const took = this.done
      .filter((one) => one.kind === kind && one.invoked >= afterMs)
      .map(({ invoked, responded }) => responded - invoked)
      .sort((a, b) => a - b);
    return took[Math.min(took.length - 1, Math.floor(share * took.length))] ?? Number.NaN;
  }
}

/**
 * Returns a proof that the results are not linearizable, if there is one: a client got an older value than another
 * client had before, or a value that no client wrote.
 */
export function faultOf({
  done,
  unknown,
}: Pick<RegisterLoad, "done" | "unknown">): string | undefined {
  const written = new Map(
    done.filter(({ kind }) => kind === "write").map((one) => [one.value, one]),
  );
  for (const name of new Set(done.map((one) => one.name))) {
    const own = done.filter((one) => one.name === name);
    const ended = own.toSorted((a, b) => a.responded - b.responded);
    let [next, newest] = [0, zeroTimestamp];
    for (const one of own.toSorted((a, b) => a.invoked - b.invoked)) {
      for (; (ended[next]?.responded ?? Number.POSITIVE_INFINITY) < one.invoked; next++) {
        const { at } = ended[next] ?? one;
        if (isLater(at, newest)) newest = at;
      }
      const isSound = one.kind === "write" ? isLater(one.at, newest) : !isLater(newest, one.at);
      if (!isSound) return `${name}: ${JSON.stringify(one)} after ${JSON.stringify(newest)}`;
      const isKnown = one.value === "" || written.has(one.value) || unknown.has(one.value);
      if (!isKnown) return `${name}: no client wrote ${one.value}`;
    }
  }
  return undefined;
}
