import { createReadStream } from "node:fs";
import { lstat, mkdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { CodedError, type Digest, hasCode } from "../../../../core/base/index.ts";
import { chunksDigest, noticesTree } from "../../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { syncDirectory } from "../../../../io/files/index.ts";
import { ChunkSums } from "../../../shared/chunk-sums/index.ts";
import { parseJsonObject } from "../../../shared/http/index.ts";
import {
  type Layout,
  type metadataNames,
  nextHeadPath,
  type Ref,
} from "../../../shared/static-layout/index.ts";
import {
  type ChunkedFile,
  type MirrorClient,
  NoHonestServerError,
  poolOf,
  proofOfHead,
  trustOfHead,
} from "../../verify/index.ts";
import { packHops } from "./pack-hops.ts";
import { packLog } from "./pack-log.ts";
import { NodePacker } from "./pack-nodes.ts";
import { fullPackBytes, listPacks, PackStore } from "./pack-store.ts";
import { readRegularFile, replacePublicFile, undefinedIfMissing } from "./public-file.ts";

/** Unused packs are kept at most this long, milliseconds. A client that misses one reads the head again. */
const graceMsMax = 600_000;
const retiredMax = 16;

function stateSchema() {
  const number = v.number();
  const ref = v.nullable(v.pipe(v.tuple([number, number, number, number, number]), v.readonly()));
  return v.object({
    version: v.literal(1),
    nodes: ref,
    log: ref,
    hops: ref,
    trees: v.array(v.string()),
    // The remaining fields are for the next run of the exporter.
    group: v.string(),
    root: v.optional(v.string()),
    tsMs: number,
    logSize: number,
    logRoot: v.string(),
    /** Total size of the packs in use. */
    bytes: number,
    /** The packs below each number have been unused since that time. */
    retired: v.array(v.tuple([number, number])),
  });
}

type State = v.InferOutput<ReturnType<typeof stateSchema>>;

/** The metadata of a state, which is on disk but not yet current. */
export interface PreparedMetadata {
  /** Whether more than the head has changed. */
  readonly hasNewPacks: boolean;
  /** Replaces the head, atomically and durably. */
  commit(nowMs?: number): Promise<void>;
}

interface Options {
  /** The web root. */
  readonly directory: string;
  readonly name?: (typeof metadataNames)[number];
  /** The text of the genesis file, for download links. */
  readonly genesis: string;
}

interface Update {
  readonly names: string[];
  /** The state whose records are reused. */
  readonly old: State | undefined;
  /** The state whose file histories are continued. */
  readonly past: State | undefined;
}

const refsOf = ({ nodes, log, hops }: Layout): readonly Ref[] =>
  [nodes, log, hops].filter((ref) => ref !== null);
const firstPack = (layout: Layout): number => Math.min(...refsOf(layout).map((ref) => ref[3]));
const lastPack = (layout: Layout): number => Math.max(...refsOf(layout).map((ref) => ref[0]));

/**
 * Writes the metadata of a static mirror (docs/spec/static-mirrors.md). A crash at any moment leaves the previous head
 * usable. The caller must lock the directory, and must not overlap calls.
 */
export class MetadataWriter {
  readonly #options: Options;
  readonly #path: string;
  readonly #packs: string;

  constructor(options: Options) {
    this.#options = options;
    this.#path = join(options.directory, options.name ?? ".smalti");
    this.#packs = join(this.#path, "packs");
  }

  /**
   * Writes what clients need to verify `trees` and the takedown notices at `head`, which must come from
   * `client.newestHead`. If only the lease is new, the commit writes one file. Call it after adding new files, from which
   * it computes chunk lists, and before replacing any. With `rebuild`, it reuses only histories.
   */
  async prepare(
    client: MirrorClient,
    head: VerifiedHead,
    { trees, rebuild = false }: { readonly trees: Iterable<string>; readonly rebuild?: boolean },
  ): Promise<PreparedMetadata> {
    await this.#createDirectories();
    await this.#replace(join(this.#path, "genesis.json"), this.#options.genesis);
    const names = [...new Set([...trees, noticesTree])].sort();
    const past = await this.#reusableState(head);
    const old = rebuild ? undefined : past;
    const state = await this.#pack(client, head, { names, old, past }).catch((error: unknown) => {
      if (!hasCode(error, "WRONG_BYTES", "NOT_MIRRORED")) throw error;
      return this.#pack(client, head, { names, old: undefined, past: undefined });
    });
    const textOf = (fields: State): string =>
      `${JSON.stringify({ height: head.height, ...proofOfHead(head), static: fields })}\n`;
    if (state.root !== old?.root)
      for (const path of new Set(names.map((tree) => nextHeadPath(this.#path, tree))))
        await this.#replace(path, textOf(state));
    return {
      hasNewPacks: old === undefined || `${refsOf(state)}` !== `${refsOf(old)}`,
      commit: async (nowMs = Date.now()) => {
        const retired = state.bytes === old?.bytes ? old.retired : await this.#retire(state, nowMs);
        await this.#replace(join(this.#path, "head"), textOf({ ...state, retired }));
      },
    };
  }

  /** Deletes the packs that have been unused for `graceMs`, or for ten minutes. */
  async prune(graceMs: number, nowMs: number = Date.now()): Promise<void> {
    const state = await this.#readState();
    const dueMs = nowMs - Math.min(graceMs, graceMsMax);
    const below = state?.retired.findLast(([, sinceMs]) => sinceMs <= dueMs)?.[0];
    if (below !== undefined) await this.#removePacks((id) => id < below);
  }

  async #createDirectories(): Promise<void> {
    for (const path of [this.#path, this.#packs]) {
      const found = await lstat(path).catch(undefinedIfMissing);
      if (found === undefined) await mkdir(path, { recursive: true });
      else if (!found.isDirectory())
        throw new CodedError(
          "USAGE",
          `${path} must be a directory, not a file or a link; move it away`,
        );
    }
  }

  async #readState(): Promise<State | undefined> {
    const text = (await readRegularFile(join(this.#path, "head")))?.toString();
    const state = v.safeParse(stateSchema(), parseJsonObject(text ?? "")?.["static"]);
    return state.success ? state.output : undefined;
  }

  /** Returns the current state, unless it is of another network or has lost a pack. Removes what a crash has left. */
  async #reusableState(head: VerifiedHead): Promise<State | undefined> {
    const state = await this.#readState();
    await this.#removePacks((id) => state === undefined || id > lastPack(state));
    if (state?.group !== trustOfHead(head).network.group) return undefined;
    return (await this.#bytesInUse(state)) >= state.bytes ? state : undefined;
  }

  async #removePacks(isUnused: (id: number) => boolean): Promise<void> {
    for (const { id } of await listPacks(this.#packs))
      if (isUnused(id)) await rm(join(this.#packs, `${id}`));
  }

  async #bytesInUse(layout: Layout): Promise<number> {
    const first = firstPack(layout);
    return (await listPacks(this.#packs)).reduce(
      (sum, { id, size }) => sum + (id >= first ? size : 0),
      0,
    );
  }

  async #pack(
    client: MirrorClient,
    head: VerifiedHead,
    { names, old, past }: Update,
  ): Promise<State> {
    const store = new PackStore(this.#packs, (await listPacks(this.#packs)).at(-1)?.id ?? 0);
    if (old !== undefined) await store.reopen();
    const pool = poolOf(client);
    const trust = trustOfHead(head);
    const { trees: root, tsMs, logSize } = head;
    const logRoot = Buffer.from(head.logRoot).toString("base64");
    const oldLog = { ref: old?.log ?? null, size: old?.logSize ?? 0 };
    const hops = await packHops({ pool, store, old: old?.hops ?? null }, trust);
    const log =
      old?.logRoot === logRoot ? old.log : await packLog({ pool, store, old: oldLog }, head);
    const nodes =
      root === undefined ? null : await this.#packNodes(client, root, { store, names, old, past });
    await store.flush();
    const layout = await this.#compact(store, { nodes, log, hops });
    const bytes = await this.#bytesInUse(layout);
    return {
      version: 1,
      ...layout,
      trees: names,
      group: trust.network.group,
      root,
      tsMs,
      logSize,
      logRoot,
      bytes,
      retired: [],
    };
  }

  async #packNodes(
    client: MirrorClient,
    root: Digest,
    { store, names, old, past }: Update & { readonly store: PackStore },
  ): Promise<Ref | null> {
    if (old?.root === root && `${old.trees}` === `${names}`) return old.nodes;
    const packer = new NodePacker({
      pool: poolOf(client),
      store,
      trees: new Set(names),
      sharesRecords: old !== undefined,
      previousTrees: new Set(past?.trees),
      previousS: Math.floor((past?.tsMs ?? 0) / 1000),
      chunkListOf: (path, file) => chunkListOf(client, join(this.#options.directory, path), file),
    });
    return packer.pack(
      root,
      past?.root === undefined ? undefined : { root: past.root as Digest, ref: past.nodes },
    );
  }

  /** While a third of the bytes are garbage, each update empties the oldest packs, in proportion to its own size. */
  async #compact(store: PackStore, layout: Layout): Promise<Layout> {
    const live = refsOf(layout).reduce((sum, ref) => sum + ref[4], 0);
    if (store.written === 0 || (await this.#bytesInUse(layout)) <= 1.5 * live + fullPackBytes)
      return layout;
    const packs = (await listPacks(this.#packs)).filter(({ id }) => id >= firstPack(layout));
    const lastId = packs.slice(0, Math.ceil((4 * store.written) / fullPackBytes)).at(-1)?.id ?? 0;
    const moved = {
      hops: await store.evacuate(layout.hops, lastId),
      log: await store.evacuate(layout.log, lastId),
      nodes: await store.evacuate(layout.nodes, lastId),
    };
    await store.flush();
    return moved;
  }

  async #retire(state: State, nowMs: number): Promise<State["retired"]> {
    const first = firstPack(state);
    const lowest = (await listPacks(this.#packs))[0]?.id ?? first;
    const waiting = ((await this.#readState())?.retired ?? []).filter(
      ([below]) => below > lowest && below <= first,
    );
    if (first === (waiting.at(-1)?.[0] ?? lowest)) return waiting;
    return [...waiting.slice(0, retiredMax - 1), [first, nowMs]];
  }

  async #replace(path: string, text: string): Promise<void> {
    if ((await readRegularFile(path))?.toString() === text) return;
    // rsync and HTTP caches take two versions with the same size and second for one.
    const beforeMs = (await lstat(path).catch(undefinedIfMissing))?.mtimeMs ?? 0;
    const timeS = Math.floor(Math.max(Date.now(), beforeMs + 1000) / 1000);
    await replacePublicFile(path, text, { timeS, scratch: this.#path });
    await syncDirectory(dirname(path));
  }
}

/** Prefers the local file, because a host would have to read its whole copy. A publisher's list may not exist at all. */
async function chunkListOf(
  client: MirrorClient,
  path: string,
  file: ChunkedFile,
): Promise<Uint8Array | undefined> {
  const local = await lstat(path).catch(() => undefined);
  if (local?.isFile() && local.size === file.size) {
    const sums = new ChunkSums();
    for await (const piece of createReadStream(path, { highWaterMark: 1 << 20 }))
      sums.update(piece);
    const list = sums.list();
    if (chunksDigest(list) === file.chunks) return list;
  }
  return client.chunkList(file).catch((error: unknown) => {
    if (!(error instanceof NoHonestServerError)) throw error;
    return undefined;
  });
}
