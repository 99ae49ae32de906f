import type { Digest, Prng } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import type { Change, MirrorEvent } from "../../src/core/mirror/index.ts";
import { isLinearizable, type Operation } from "../kernel/linearizable.ts";
import type { SimWriter } from "./sim-writer.ts";
import type { World } from "./world.ts";
import type { HostInfo } from "./world-context.ts";

/** A file of an update, with its content. */
export interface File {
  readonly change: Change;
  readonly blob: { readonly digest: Digest; readonly bytes: Uint8Array };
}

/** How clients of shared paths send requests. */
export interface Requests {
  append(writer: SimWriter): string | undefined;
  publish(
    writer: SimWriter,
    update: { readonly tree: string; readonly files: readonly File[] },
  ): Promise<Digest | undefined>;
}

type Finished = Extract<MirrorEvent, { type: "finished" }>;
type MutableOperation = { -readonly [K in keyof Operation]: Operation[K] };

/** An operation without a response yet. Its client is connected to one incarnation of one writer. */
interface PendingOperation {
  readonly writer: SimWriter;
  readonly incarnation: number;
  readonly path: string;
  readonly operation: MutableOperation;
}

const tree = "alpha";
const paths = ["registers/a", "registers/b", "registers/c"];

/**
 * A few paths that many clients write: they replace them, create them if absent, and read them through consensus. A
 * read appends a message, and looks the path up at the writer that acknowledges it. The history that clients observe
 * must be linearizable (I13).
 */
export class SharedPaths {
  readonly #world: World;
  readonly #random: Prng;
  readonly #requests: Requests;
  readonly #histories = new Map<string, Operation[]>(paths.map((path) => [path, []]));
  /** Update, or text of a read → its operation. */
  readonly #pending = new Map<string, PendingOperation>();
  #logicalTime = 0;

  constructor(world: World, random: Prng, requests: Requests) {
    this.#world = world;
    this.#random = random;
    this.#requests = requests;
  }

  operate(writer: SimWriter): void {
    const path = paths[this.#random.below(paths.length)] ?? tree;
    if (this.#random.chance(0.4)) this.#read(writer, path);
    else this.#write(writer, path);
  }

  #begin(
    writer: SimWriter,
    path: string,
    request: Pick<Operation, "kind" | "value">,
  ): PendingOperation {
    const operation: MutableOperation = {
      ...request,
      invoked: ++this.#logicalTime,
      responded: Number.POSITIVE_INFINITY,
      isDone: true,
    };
    this.#histories.get(path)?.push(operation);
    return { writer, incarnation: writer.incarnation, path, operation };
  }

  #read(writer: SimWriter, path: string): void {
    const pending = this.#begin(writer, path, { kind: "read", value: undefined });
    const text = this.#requests.append(writer);
    if (text !== undefined) this.#pending.set(text, pending);
  }

  #write(writer: SimWriter, path: string): void {
    const bytes = Buffer.from(`register ${this.#random.below(1000)}`);
    const digest = sha256(bytes);
    const kind = this.#random.chance(0.3) ? "create" : "write";
    const pending = this.#begin(writer, path, { kind, value: digest });
    const leaf = { kind: "file" as const, digest, size: bytes.length, executable: false };
    const expect = kind === "create" ? ("absent" as const) : ("anything" as const);
    const files = [{ change: { path, leaf, expect }, blob: { digest, bytes } }];
    void this.#requests.publish(writer, { tree, files }).then((id) => {
      if (id !== undefined) this.#pending.set(id, pending);
    });
  }

  /**
   * Removes and returns the operation that a response completes. Undefined if the writer is Byzantine, or has crashed
   * meanwhile and lost its client.
   */
  #takePending(host: HostInfo, key: string): PendingOperation | undefined {
    const pending = this.#pending.get(key);
    if (pending === undefined || pending.writer.id !== host.id) return undefined;
    this.#pending.delete(key);
    return host.isHonest && pending.writer.incarnation === pending.incarnation
      ? pending
      : undefined;
  }

  onFinished(host: HostInfo, { id, outcome }: Finished): void {
    const pending = this.#takePending(host, id);
    if (pending === undefined || (outcome !== "published" && outcome !== "conflict")) return;
    pending.operation.responded = ++this.#logicalTime;
    pending.operation.isDone = outcome === "published";
    this.#world.sometimes(`a register ${pending.operation.kind} ended: ${outcome}`);
  }

  onAcknowledged(host: HostInfo, text: string): void {
    const pending = this.#takePending(host, text);
    if (pending === undefined) return;
    pending.operation.value = pending.writer.contentAt(tree, pending.path) as Digest | undefined;
    pending.operation.responded = ++this.#logicalTime;
    this.#world.sometimes("a register read through the order");
  }

  /** I13. A read without a response constrains nothing. */
  check(): void {
    for (const [path, history] of this.#histories) {
      const observed = history.filter(
        ({ kind, responded }) => kind !== "read" || responded !== Number.POSITIVE_INFINITY,
      );
      if (!isLinearizable(observed))
        this.#world.check.fail("I13", `${path} is not linearizable: ${JSON.stringify(observed)}`);
    }
  }
}
