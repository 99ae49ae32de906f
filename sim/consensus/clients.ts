import { type Digest, limits, type Prng } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import {
  changesDigest,
  encodeChanges,
  signAppend,
  signUpdate,
} from "../../src/core/mirror/index.ts";
import { type File, SharedPaths } from "./shared-paths.ts";
import type { SimWriter } from "./sim-writer.ts";
import type { Stress } from "./stress.ts";
import type { World } from "./world.ts";

const trees = ["alpha", "beta"];

/** Clients that append messages, publish updates and write shared paths, each through a random writer. */
export class Clients {
  readonly #world: World;
  readonly #random: Prng;
  readonly paths: SharedPaths;
  #count = 0;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    this.paths = new SharedPaths(world, random, this);
  }

  start(everyMs: number, untilMs: number): void {
    this.#world.scheduler.after(everyMs * (0.2 + this.#random.below(1600) / 1000), () => {
      if (this.#world.scheduler.nowMs > untilMs) return;
      this.#request();
      this.start(everyMs, untilMs);
    });
  }

  /** Sends the large messages of a seed with stress at a random time, through a slow writer if there is one. */
  startBulk({ bulkBytes, busyMs, lines }: Stress, untilMs: number): void {
    const { scheduler, honestWriters } = this.#world;
    const atMs = this.#random.below(Math.max(1, untilMs - busyMs));
    scheduler.after(atMs, () => {
      const writer = honestWriters.find(({ id }) => lines.has(id)) ?? this.#pickWriter();
      const size = limits.messageBytesMax;
      for (let sent = size; sent <= bulkBytes && writer !== undefined; sent += size)
        this.append(writer, size);
    });
    for (let ms = atMs; ms < Math.min(untilMs, atMs + busyMs); ms += 100)
      scheduler.after(ms, () => {
        const writer = this.#pickWriter();
        if (writer !== undefined) this.append(writer);
      });
  }

  #request(): void {
    const writer = this.#pickWriter();
    if (writer === undefined) return;
    const draw = this.#random.below(10);
    if (draw < 2) void this.publish(writer, this.#drawFiles());
    else if (draw < 5) this.paths.operate(writer);
    else if (draw < 7) this.#appendOnce();
    else this.append(writer);
  }

  #pickWriter(): SimWriter | undefined {
    const available = this.#world.writers.filter((writer) => writer.acceptsRequests);
    return available[this.#random.below(Math.max(1, available.length))];
  }

  /** Submits a message of at least `bytes`. Returns its text, or `undefined` if the writer refuses it. */
  append(writer: SimWriter, bytes = 0): string | undefined {
    const text = `m${this.#count++} via ${writer.id}`.padEnd(bytes);
    this.#world.submitted.set(text, writer.id);
    if (writer.append(Buffer.from(text)) === undefined) return undefined;
    if (writer.isHonest) this.#world.submittedMs.set(text, this.#world.scheduler.nowMs);
    return text;
  }

  /**
   * Submits one message with a sequence number to every writer that accepts it, honest or not. It must be ordered once.
   */
  #appendOnce(): void {
    const { signatures, network, submitted, submittedMs, scheduler, writers } = this.#world;
    const signer = signatures.signer("appender");
    const text = `once ${this.#count}`;
    const data = Buffer.from(text);
    const lengths = Buffer.alloc(4);
    lengths.writeUInt32LE(data.length);
    const { group } = network;
    const record = { group, client: signer.publicKey, sequence: this.#count++, lengths, data };
    const { wire } = signAppend(record, signer);
    const recipients = writers.filter(
      (writer) => writer.acceptsRequests && writer.appendOnce(wire),
    );
    const [first] = recipients;
    if (first === undefined) return;
    // No single writer is responsible for it: it must be ordered once, whichever writers are Byzantine.
    submitted.set(text, "");
    if (recipients.some(({ isHonest }) => isHonest)) submittedMs.set(text, scheduler.nowMs);
  }

  /** Signs and submits an update. Returns its id, or `undefined` if the writer refuses it. */
  async publish(
    writer: SimWriter,
    { tree, files }: { readonly tree: string; readonly files: readonly File[] },
  ): Promise<Digest | undefined> {
    const { signatures, network } = this.#world;
    const bytes = encodeChanges({
      tree,
      baseHeight: 0,
      changes: files.map(({ change }) => change),
    });
    const signer = signatures.signer("publisher");
    const record = {
      group: network.group,
      publisher: signer.publicKey,
      tree,
      changes: { digest: changesDigest(bytes), bytes: bytes.length },
      nonce: sha256(Buffer.from(`nonce ${this.#count++} ${this.#world.plan.seed}`)).slice(0, 32),
    };
    const update = signUpdate(record, signer);
    await writer.blobs.putSmall([
      ...files.map(({ blob }) => blob),
      { digest: record.changes.digest, bytes },
    ]);
    return writer.submitUpdate(update) === undefined ? undefined : update.id;
  }

  /** Draws one to three files. Some changes expect their path to be absent, although the client has not checked. */
  #drawFiles(): { readonly tree: string; readonly files: readonly File[] } {
    const tree = trees[this.#random.below(trees.length)] ?? "alpha";
    const files = Array.from({ length: 1 + this.#random.below(3) }, () => this.#drawFile());
    return { tree, files: [...new Map(files.map((file) => [file.change.path, file])).values()] };
  }

  #drawFile(): File {
    const bytes = Buffer.from(`content ${this.#random.below(50)}`);
    const digest = sha256(bytes);
    const path = `d${this.#random.below(3)}/f${this.#random.below(4)}`;
    const leaf = this.#random.chance(0.2)
      ? undefined
      : { kind: "file" as const, digest, size: bytes.length, executable: false };
    const expect = this.#random.chance(0.2) ? "absent" : "anything";
    return { change: { path, leaf, expect }, blob: { digest, bytes } };
  }

  /** Publishes a file that cannot conflict with another. */
  publishNew(writer: SimWriter): void {
    const bytes = Buffer.from(`new ${this.#count}`);
    const digest = sha256(bytes);
    const leaf = { kind: "file" as const, digest, size: bytes.length, executable: false };
    const change = { path: `new/${this.#count}`, leaf, expect: "anything" as const };
    void this.publish(writer, { tree: "beta", files: [{ change, blob: { digest, bytes } }] });
  }
}
