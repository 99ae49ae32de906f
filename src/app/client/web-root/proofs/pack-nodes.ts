// Writes the directory nodes of a state, and shares every unchanged subtree with the previous export.

import { concatBytes, type Digest, defined, fromHex } from "../../../../core/base/index.ts";
import type { DirectoryNode, Entry, NamedEntry } from "../../../../core/mirror/index.ts";
import {
  cachingNodeReader,
  chunkListItemBytes,
  type FileHistory,
  findName,
  type NamedSlot,
  type ReadNode,
  type Ref,
} from "../../../shared/static-layout/index.ts";
import { type ChunkedFile, fetchBulk, type ServerPool } from "../../verify/index.ts";
import type { PackStore } from "./pack-store.ts";

/** Nodes that are fetched together. Memory holds one such batch for each level of the tree. */
const batchNodes = 512;
/** The last four digests of a path are recorded. */
const historyBytesMax = 32;

interface Packed {
  readonly root: Digest;
  readonly ref: Ref | null | undefined;
}

/** A node to write. */
interface Task {
  readonly root: Digest;
  /** The path of its directory with a final slash; empty for the directory of all trees. */
  readonly prefix: string;
  /** Its depth in the trie of that directory. */
  readonly depth: number;
  /** The node of the previous export that covers the same names. */
  readonly old: Packed | undefined;
  ref?: Ref;
}

interface Slot {
  readonly task?: Task;
  readonly ref?: Ref | null;
  readonly history?: FileHistory | null;
}

interface Options {
  readonly pool: ServerPool;
  readonly store: PackStore;
  readonly trees: ReadonlySet<string>;
  /** Whether unchanged records of the previous export stay in use. */
  readonly sharesRecords: boolean;
  readonly previousTrees: ReadonlySet<string>;
  /** Order time of the previous export, POSIX seconds. */
  readonly previousS: number;
  readonly chunkListOf: (path: string, file: ChunkedFile) => Promise<Uint8Array | undefined>;
}

export class NodePacker {
  readonly #options: Options;
  readonly #readOld: ReadNode;

  constructor(options: Options) {
    this.#options = options;
    this.#readOld = cachingNodeReader(options.store.read);
  }

  /** Writes the directory of all trees, and the chosen trees below it. */
  async pack(root: Digest, old: Packed | undefined): Promise<Ref> {
    const task: Task = { root, prefix: "", depth: 0, old };
    await this.#write([task]);
    return defined(task.ref, "the written node");
  }

  async #write(tasks: readonly Task[]): Promise<void> {
    const { pool, store } = this.#options;
    const fetched = new Map<
      Digest,
      { readonly bytes: Uint8Array; readonly node?: DirectoryNode }
    >();
    for await (const item of fetchBulk(
      pool,
      "nodes",
      tasks.map(({ root }) => root),
    ))
      fetched.set(item.digest, item);
    const planned = [];
    for (const task of tasks) {
      const { bytes, node } = defined(fetched.get(task.root), "a requested node");
      planned.push({
        task,
        data: new Uint8Array(bytes),
        slots: await this.#slotsOf(task, defined(node, "a decoded node")),
      });
    }
    fetched.clear();
    const below = planned.flatMap(({ slots }) => slots.flatMap(({ task }) => task ?? []));
    for (let i = 0; i < below.length; i += batchNodes)
      await this.#write(below.slice(i, i + batchNodes));
    for (const { task, data, slots } of planned) {
      const children = slots.map((slot) => slot.task?.ref ?? slot.ref ?? null);
      task.ref = await store.append({
        data,
        children,
        histories: slots.map(({ history }) => history ?? null),
      });
    }
  }

  async #slotsOf(task: Task, node: DirectoryNode): Promise<readonly Slot[]> {
    if (node.kind === "bucket") {
      const slots: Slot[] = [];
      for (const named of node.entries) slots.push(await this.#entrySlot(task, named));
      return slots;
    }
    const before = task.old && (await this.#readOld(task.old));
    const oldAt = (i: number): Packed | undefined => {
      if (before?.node.kind !== "inner") return task.old;
      const child = before.node.children[i];
      return child ? { root: child.root, ref: before.children[i] } : undefined;
    };
    return node.children.map((child, i) =>
      child
        ? this.#slotFor({
            root: child.root,
            prefix: task.prefix,
            depth: task.depth + 1,
            old: oldAt(i),
          })
        : {},
    );
  }

  async #entrySlot({ prefix, depth, old }: Task, { name, entry }: NamedEntry): Promise<Slot> {
    if (entry.kind === "link" || (prefix === "" && !this.#options.trees.has(name))) return {};
    const before = old && (await findName(this.#readOld, { ...old, depth }, name));
    if (entry.kind === "file")
      return {
        ref: await this.#chunkList(
          prefix + name,
          entry,
          this.#options.sharesRecords ? before : undefined,
        ),
        history: this.#history(prefix, entry.digest, before),
      };
    const packed =
      before?.entry.kind === "directory" && before.ref
        ? { root: before.entry.root, ref: before.ref }
        : undefined;
    return this.#slotFor({ root: entry.root, prefix: `${prefix}${name}/`, depth: 0, old: packed });
  }

  /** The directory of all trees is never shared, because the choice of trees may have changed. */
  #slotFor(task: Task): Slot {
    const { old, root, prefix } = task;
    return this.#options.sharesRecords && prefix !== "" && old?.root === root && old.ref
      ? { ref: old.ref }
      : { task };
  }

  #history(prefix: string, digest: Digest, before: NamedSlot | undefined): FileHistory | null {
    const { previousTrees, previousS } = this.#options;
    return previousTrees.has(prefix.slice(0, prefix.indexOf("/")))
      ? historyAfter(before, digest, previousS)
      : null;
  }

  async #chunkList(
    path: string,
    file: Extract<Entry, { kind: "file" }>,
    before: NamedSlot | undefined,
  ): Promise<Ref | null> {
    const { chunks } = file;
    if (chunks === undefined) return null;
    if (before?.entry.kind === "file" && before.entry.chunks === chunks && before.ref)
      return before.ref;
    const { store, chunkListOf } = this.#options;
    const data = await chunkListOf(path, { ...file, chunks });
    if (data === undefined) return null;
    if (data.length <= chunkListItemBytes) return store.append({ data, children: [] });
    const items: Uint8Array[] = [];
    for (let i = 0; i < data.length; i += chunkListItemBytes)
      items.push(data.subarray(i, i + chunkListItemBytes));
    return store.appendList(items);
  }
}

function historyAfter(
  before: NamedSlot | undefined,
  digest: Digest,
  previousS: number,
): FileHistory | null {
  // A copy may still have a file that was deleted from this path.
  if (before?.entry.kind !== "file") return [previousS, new Uint8Array(0)];
  if (before.entry.digest === digest) return before.history;
  const digests = [
    fromHex(before.entry.digest).subarray(0, 8),
    before.history?.[1] ?? new Uint8Array(0),
  ];
  return [previousS, concatBytes(digests).subarray(0, historyBytesMax)];
}
