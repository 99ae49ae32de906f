import { createSignatures } from "../../sim/kernel/crypto.ts";
import { formatGenesis, parseGenesis } from "../../src/app/shared/genesis/index.ts";
import { type Digest, defined, Height, limits } from "../../src/core/base/index.ts";
import {
  configurationDigest,
  type EpochConfiguration,
  type Genesis,
  type Member,
  type Network,
} from "../../src/core/committee/index.ts";
import {
  type Cosigner,
  cosign,
  Ed25519Verifier,
  inclusionProof,
  type Signer,
  sha256,
  sha256Bytes,
  writeNote,
} from "../../src/core/crypto/index.ts";
import { dagGenesisSettings } from "../../src/core/dag/index.ts";
import {
  applyChanges,
  type Change,
  chunksDigest,
  DirectoryStore,
  encodeLeaf,
  encodeStateBody,
  type Leaf,
  stateDigest,
} from "../../src/core/mirror/index.ts";
import {
  encodeHop,
  type Refounding,
  signRefounding,
  verifyHop,
} from "../../src/core/proof/index.ts";
import { Log } from "./log.ts";

/** The proof of one state: the signed checkpoint, and the inclusion proof that links it to the root of all trees. */
export interface StateProof {
  readonly height: number;
  readonly note: string;
  readonly leafIndex: number;
  readonly leaf: Uint8Array;
  readonly hashes: readonly Uint8Array[];
  readonly body: Uint8Array;
}

/** Contents of the tree `demo` by path. */
export type Files = Readonly<Record<string, string | Uint8Array>>;

interface State {
  readonly height: number;
  readonly leaf: Uint8Array;
  readonly leafIndex: number;
  readonly body: Uint8Array;
  readonly files: ReadonlyMap<string, Digest>;
}

const { signer } = createSignatures(true);
const writers = [0, 1, 2, 3];

/** The tree whose files a world publishes. */
export const tree = "demo";

/**
 * A network of four writers without hosts: the caller can make its writers sign anything. Two worlds of one name have
 * the same keys and the same genesis, so one can serve what the other never published.
 */
export class World {
  readonly genesis: string;
  readonly nodes: Map<Digest, Uint8Array> = new Map();
  readonly contents: Map<Digest, Uint8Array> = new Map();
  /** Epoch-change proofs of the epochs that have ended. */
  readonly hops: Uint8Array[] = [];
  readonly states: State[] = [];
  readonly log: Log;
  readonly #name: string;
  readonly #nowS: number;
  #network: Network;
  /** The last commit in the log. */
  #commit:
    | { readonly leaf: Uint8Array; readonly leafIndex: number; readonly tsMs: number }
    | undefined;

  constructor(name = "world", nowS: number = Math.floor(Date.now() / 1000)) {
    this.#name = name;
    this.#nowS = nowS;
    const genesis: Genesis = {
      name,
      timeMs: 1_767_225_600_000,
      ...dagGenesisSettings(writers.length),
      threshold: 2,
      writers: writers.map((writer) => this.#member(writer, 0)),
      administrators: [0, 1, 2].map((i) => this.administrator(i).publicKey),
      publishers: [],
    };
    this.genesis = formatGenesis(genesis);
    this.#network = parseGenesis(this.genesis, "genesis");
    const world = this;
    this.log = new Log({
      get network() {
        return world.#network;
      },
      cosigner: (writer) => this.cosigner(writer),
    });
  }

  get network(): Network {
    return this.#network;
  }

  /** The key with which a writer cosigns in an epoch. */
  cosigner(writer: number, epoch = this.#network.epoch): Signer {
    return signer(`${this.#name} w${writer} cosign ${epoch}`);
  }

  /** One of three administrators. Two of them decide. */
  administrator(i: number): Signer {
    return signer(`${this.#name} administrator ${i}`);
  }

  #member(writer: number, epoch: number): Member {
    const keyOf = (role: string) => signer(`${this.#name} w${writer} ${role}`).publicKey;
    return {
      name: `w${writer}`,
      address: `127.0.0.1:${9000 + writer}`,
      http: "http://127.0.0.1:9",
      nodeKey: keyOf("node"),
      blockKey: keyOf(`block ${epoch}`),
      labels: {},
      cosignKey: this.cosigner(writer, epoch).publicKey,
    };
  }

  /** Publishes the files as the whole tree. */
  publish(files: Files): void {
    const store = new DirectoryStore(
      (root) => this.nodes.get(root),
      (root, node) => this.nodes.set(root, node),
    );
    const digests = new Map<string, Digest>();
    const changes = Object.entries(files).map(([path, content]): Change => {
      const bytes = typeof content === "string" ? Buffer.from(content) : content;
      const leaf = leafOf(bytes);
      if (leaf.kind === "file") {
        this.contents.set(leaf.digest, bytes);
        digests.set(`${tree}/${path}`, leaf.digest);
      }
      return { path, leaf, expect: "anything" };
    });
    const applied = applyChanges(store, undefined, changes);
    if (applied.kind !== "applied" || applied.root === undefined) throw new Error("an empty tree");
    const entry = { kind: "directory", root: applied.root, count: applied.count } as const;
    const trees = defined(store.edit(undefined, new Map([[tree, entry]])), "the trees").root;
    this.#certify(trees, digests);
  }

  #certify(trees: Digest | undefined, files: State["files"]): void {
    const height = this.states.length + 1;
    const { configurationDigest: configuration, startMs } = this.#network;
    const policy = sha256(Buffer.from("policy"));
    const state = { height: Height(height), trees, policy, configuration };
    const tsMs = startMs + 1000 * height;
    const commit = encodeLeaf({ kind: "commit", index: height, digest: policy, tsMs });
    this.#commit = { leaf: commit, leafIndex: this.log.add(commit), tsMs };
    const leaf = encodeLeaf({
      kind: "state",
      height: state.height,
      tsMs,
      state: stateDigest(state),
    });
    const leafIndex = this.log.add(leaf);
    this.states.push({ height, leaf, leafIndex, body: encodeStateBody(state), files });
  }

  /** Ends the epoch. All writers have new keys in the next one. */
  endEpoch(tsMs: number = this.#network.startMs + 100_000): void {
    const { group, epoch, configuration: current } = this.#network;
    const configuration: EpochConfiguration = {
      ...current,
      epoch: epoch + 1,
      members: writers.map((writer) => this.#member(writer, epoch + 1)),
    };
    const commit = { index: 10 * epoch + 9, digest: sha256(Buffer.from(`commit ${epoch}`)) };
    const digest = configurationDigest(configuration);
    const leaf = encodeLeaf({
      kind: "epoch",
      epoch: epoch + 1,
      configuration: digest,
      commit,
      tsMs,
    });
    const leafIndex = this.log.add(leaf);
    // The log ends with the leaf of its newest state.
    const last = this.#pop();
    this.states.push({ ...last, leafIndex: this.log.add(last.leaf) });
    const hashes = inclusionProof(leafIndex, this.log.frontier.size, this.log.read);
    const hop = { group, epoch, note: this.note(), leafIndex, leaf, hashes, configuration };
    this.#applyHop(encodeHop(hop));
  }

  /** The administrators appoint a new committee, because the old one is lost. */
  refound(): void {
    this.#applyHop(
      signRefounding(
        this.refounding,
        [0, 1].map((i) => this.administrator(i)),
      ),
    );
  }

  /** The document that the administrators sign to refound the network from the last commit. */
  get refounding(): Refounding {
    const { group, epoch, configuration: current } = this.#network;
    const { leaf, leafIndex, tsMs } = defined(this.#commit, "a commit");
    return {
      group,
      epoch,
      note: this.note(),
      leafIndex,
      leaf,
      joining: [],
      timeMs: tsMs + 1,
      hashes: inclusionProof(leafIndex, this.log.frontier.size, this.log.read),
      configuration: {
        ...current,
        epoch: epoch + 1,
        members: writers.map((writer) => this.#member(writer, epoch + 1)),
      },
    };
  }

  #applyHop(wire: Uint8Array): void {
    const next = verifyHop({ network: this.#network, verifier: new Ed25519Verifier() }, wire);
    if (!next.ok) throw new Error(next.error.detail);
    this.hops.push(wire);
    this.#network = next.value;
  }

  #pop(): State {
    const { newest } = this;
    this.states.pop();
    return newest;
  }

  get newest(): State {
    return defined(this.states.at(-1), "a published state");
  }

  /** Returns the newest checkpoint, signed by `signers` `agoS` seconds ago. */
  note(signers: readonly number[] = [0, 1, 2], agoS: (writer: number) => number = () => 0): string {
    return this.log.note(signers, (writer) => this.#nowS - agoS(writer));
  }

  /** Returns the newest checkpoint, signed under the writers' names with other keys. */
  noteBy(
    keyOf: (writer: number) => Signer,
    cosigners: readonly Cosigner[] = this.#network.cosigners,
    epoch = this.#network.epoch,
  ): string {
    const checkpoint = { ...this.log.checkpoint, epoch };
    const signed = cosigners.map(({ name }, writer) =>
      cosign(checkpoint, { name, signer: keyOf(writer), timeS: this.#nowS }),
    );
    return writeNote(checkpoint, signed, cosigners);
  }

  /** Proves a state under the newest checkpoint. */
  prove(height: number = this.newest.height, note: string = this.note()): StateProof {
    const state = defined(this.states[height - 1], "a published height");
    const { leaf, leafIndex, body } = state;
    const hashes = inclusionProof(leafIndex, this.log.frontier.size, this.log.read);
    return { height, note, leafIndex, leaf, hashes, body };
  }
}

function leafOf(bytes: Uint8Array): Leaf {
  const file = { digest: sha256(bytes), size: bytes.length, executable: false };
  if (bytes.length <= limits.blobChunkBytes) return { kind: "file", ...file };
  return { kind: "file", ...file, chunks: chunksDigest(chunksOf(bytes)) };
}

/** The SHA-256 of each chunk of a large file, back to back. */
export function chunksOf(bytes: Uint8Array): Uint8Array {
  const sums: Uint8Array[] = [];
  for (let at = 0; at < bytes.length; at += limits.blobChunkBytes)
    sums.push(sha256Bytes(bytes.subarray(at, at + limits.blobChunkBytes)));
  return Buffer.concat(sums);
}
