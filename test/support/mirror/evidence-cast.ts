import { createSignatures, type Signatures } from "../../../sim/kernel/crypto.ts";
import {
  type Evidence,
  type EvidenceContext,
  possessionHash,
  type ServedClaim,
  type ServedReceipt,
  signPossession,
  signServed,
} from "../../../src/core/accountability/index.ts";
import { Author, type Digest, Height, Round } from "../../../src/core/base/index.ts";
import { type Network, networkOf } from "../../../src/core/committee/index.ts";
import { encodePayload, segmentOf } from "../../../src/core/consensus/index.ts";
import {
  append,
  type Checkpoint,
  cosign,
  emptyFrontier,
  inclusionProof,
  rootOf,
  type Signer,
  sha256,
  sha256Bytes,
  type Verifier,
  writeNote,
} from "../../../src/core/crypto/index.ts";
import { headerBodyDigest } from "../../../src/core/dag/block.ts";
import {
  blockSigningBytes,
  type DagMisbehaviour,
  dag,
  encodeHeader,
  genesisRef,
  type Header,
  headerDigest,
  type SignedHeader,
  wireOf,
} from "../../../src/core/dag/index.ts";
import {
  DirectoryStore,
  decodeStateBody,
  type Entry,
  encodeLeaf,
  encodeStateBody,
  nodeDigest,
  stateDigest,
} from "../../../src/core/mirror/index.ts";
import { nodesAlongPath, type StateProof } from "../../../src/core/proof/index.ts";

export const digestOf = (text: string): Digest => sha256(Buffer.from(text));
export const rootOfText = (text: string): Uint8Array => sha256Bytes(Buffer.from(text));

/** A network with the keys of all its hosts, with which honest and cheating hosts of the tests sign. */
export interface Cast {
  readonly network: Network;
  readonly court: EvidenceContext;
  readonly verifier: Verifier;
  readonly signer: Signatures["signer"];
}

export function castOf(
  n = 4,
  { isReal = false, name = "cast" }: { readonly isReal?: boolean; readonly name?: string } = {},
): Cast {
  const { signer, verifier } = createSignatures(isReal);
  const f = Math.floor((n - 1) / 3);
  const key = (role: string) => signer(role).publicKey;
  const made = networkOf(
    {
      name,
      timeMs: 1_700_000_000_000,
      faults: { n, f, c: 0, k: 0 },
      consensus: { algorithm: dag.name, parameters: { rule: "three", leadersPerRound: 1 } },
      writers: Array.from({ length: n }, (_, i) => ({
        name: `w${i}`,
        nodeKey: key(`w${i} node`),
        blockKey: key(`w${i} block`),
        cosignKey: key(`w${i} cosign`),
        address: `w${i}:1`,
        http: `http://w${i}`,
      })),
      administrators: [key("administrator")],
      publishers: [],
      embargoes: true,
      jointKeys: true,
    },
    [dag],
  );
  if (!made.ok) throw new Error("invalid genesis");
  return { network: made.value, court: { network: made.value, verifier }, verifier, signer };
}

export interface BlockRecipe {
  readonly author: number;
  readonly round: number;
  readonly text?: string;
  readonly votes?: number;
  /** Header fields that a cheater changes before it signs. */
  readonly change?: Partial<Header>;
  readonly payload?: Uint8Array;
}

export interface MadeBlock {
  readonly signed: SignedHeader;
  readonly payload: Uint8Array;
  readonly wire: Uint8Array;
}

/** A block signed by its author. It is valid unless the recipe changes it. */
export function blockOf({ network, signer }: Cast, recipe: BlockRecipe): MadeBlock {
  const { author, round, text = "", votes = 0 } = recipe;
  const segments = text === "" ? [] : [segmentOf(0, [Buffer.from(text)])];
  const payload = recipe.payload ?? encodePayload(segments);
  const parentOf = (other: number) =>
    round === 1
      ? genesisRef(network, Author(other))
      : {
          round: Round(round - 1),
          author: Author(other),
          digest: digestOf(`block ${round - 1} of ${other}`),
        };
  const others = network.writers.map(({ index }) => index).filter((index) => index !== author);
  const header: Header = {
    group: network.group,
    epoch: network.epoch,
    author: Author(author),
    round: Round(round),
    tsMs: 1_700_000_001_000,
    parents: [author, ...others].map(parentOf),
    payload: { digest: sha256(payload), bytes: payload.length, segments: segments.length },
    commitVotes: Array.from({ length: votes }, (_, i) => ({
      index: i + 1,
      digest: digestOf(`commit ${i}`),
    })),
    ...recipe.change,
  };
  const bytes = encodeHeader(header);
  const message = blockSigningBytes(headerDigest(header, bytes));
  const signed = { bytes, signature: signer(`w${author} block`).sign(message) };
  return { signed, payload, wire: wireOf(signed, payload) };
}

/** Wraps a misbehaviour in the DAG as evidence. */
export function ofDag(proof: DagMisbehaviour): Evidence {
  return { kind: "consensus", proof };
}

/** A block as one half of an equivocation. */
export const halfOf = ({ signed }: Pick<MadeBlock, "signed">) => ({
  body: headerBodyDigest(signed.bytes),
  signature: signed.signature,
});

export interface CosignRecipe {
  readonly author: number;
  readonly size: number;
  readonly root: Uint8Array;
  readonly timeS?: number;
}

export function cosigned({ network, signer }: Cast, recipe: CosignRecipe) {
  const { author, size, root, timeS = 1_700_000_000 } = recipe;
  const name = network.cosigners[author]?.name ?? "";
  const by = { name, signer: signer(`w${author} cosign`), timeS };
  return {
    root,
    timeS,
    signature: cosign({ origin: network.origin, epoch: 0, size, root }, by).signature,
  };
}

/**
 * The certified content. Height 7 has two files, a link and a directory. Height 8 changes one file and removes the
 * other.
 */
export const contents = {
  file: Buffer.from("the file"),
  deep: Buffer.from("the deep file"),
  later: Buffer.from("the file as it is later"),
  /** Content of no height, with which a slanderer accuses a host. */
  never: Buffer.from("what never stood there"),
};
export const heights = [7, 8] as const;
export type PublishedHeight = (typeof heights)[number];
const leafIndexOf = { 7: 3, 8: 5 } as const;

function stateAt(height: PublishedHeight, isForged = false, link = "link") {
  const nodes: Uint8Array[] = [];
  const store = new DirectoryStore(
    () => undefined,
    (_, node) => nodes.push(node),
  );
  const directory = (entries: Readonly<Record<string, Entry>>): Entry => {
    const made = store.edit(undefined, new Map(Object.entries(entries)));
    if (made === undefined) throw new Error("an empty directory");
    return { kind: "directory", ...made };
  };
  const file = (content: Uint8Array): Entry => ({
    kind: "file",
    digest: sha256(content),
    size: content.length,
    executable: false,
  });
  const sub = directory({ deep: file(contents.deep) });
  const certified = height === 7 ? contents.file : contents.later;
  const tree = directory({
    "a file": file(isForged ? contents.never : certified),
    [link]: { kind: "link", target: "a file" },
    ...(height === 7 ? { sub } : {}),
  });
  const trees = directory({ alpha: tree });
  const body = {
    height: Height(height),
    trees: trees.kind === "directory" ? trees.root : undefined,
    policy: digestOf("policy"),
    configuration: undefined,
  };
  const leaf = encodeLeaf({
    kind: "state",
    height: body.height,
    state: stateDigest(body),
    tsMs: 1_700_000_000_500,
  });
  return { leaf, body: encodeStateBody(body), nodes };
}

/** Returns the proof of the state at a height, certified by a quorum. A forged one lacks one signature of a quorum. */
export function published(
  by: Pick<Cast, "network" | "signer">,
  height: PublishedHeight = 7,
  isForged = false,
): StateProof {
  const leafIndex = leafIndexOf[height];
  const log = logOf(6, isForged);
  const { origin, epoch } = by.network;
  const checkpoint = { origin, epoch, size: log.size, root: log.root };
  return {
    ...stateAt(height, isForged),
    leafIndex,
    hashes: inclusionProof(leafIndex, log.size, log.read),
    note: noteOf(by, checkpoint, by.network.quorum - (isForged ? 1 : 0)),
  };
}

/** A proof with only the nodes that one path needs. */
export function withoutSurplus(proof: StateProof, path: readonly string[]): StateProof {
  const state = decodeStateBody(proof.body);
  const read = (root: string) => proof.nodes.find((node) => nodeDigest(node) === root);
  return { ...proof, nodes: nodesAlongPath(read, state.ok ? state.value.trees : undefined, path) };
}

/** Like {@link published}, in a log of one leaf, with another name for the link. */
export function publishedWithLink(by: Pick<Cast, "network" | "signer">, link: string): StateProof {
  const state = stateAt(7, false, link);
  const { origin, epoch } = by.network;
  const root = rootOf(append(emptyFrontier, state.leaf).frontier);
  return { ...state, leafIndex: 0, hashes: [], note: noteOf(by, { origin, epoch, size: 1, root }) };
}

/** Returns the log of the tests up to a size. It includes the first state from 4 leaves on, and both from 6. */
export function logOf(size: number, isForged = false) {
  const stored = new Map<string, Uint8Array>();
  const states = new Map<number, Uint8Array>(
    heights.map((height) => [leafIndexOf[height], stateAt(height, isForged).leaf]),
  );
  let log = emptyFrontier;
  for (let i = 0; i < size; i++) {
    const grown = append(log, states.get(i) ?? Buffer.from(`leaf ${i}`));
    log = grown.frontier;
    for (const { level, index, hash } of grown.stored) stored.set(`${level}/${index}`, hash);
  }
  const read = (level: number, index: number) =>
    stored.get(`${level}/${index}`) ?? new Uint8Array(32);
  return { size, root: rootOf(log), read };
}

/** A checkpoint with the cosignatures of the first `count` writers. */
export function noteOf(
  { network, signer }: Pick<Cast, "network" | "signer">,
  { timeS = 1_700_000_000, ...checkpoint }: Checkpoint & { readonly timeS?: number },
  count = network.quorum,
): string {
  const cosignatures = network.cosigners
    .slice(0, count)
    .map(({ name }, i) =>
      cosign(checkpoint, { name, signer: signer(`w${i} cosign`), timeS: timeS + i }),
    );
  return writeNote(checkpoint, cosignatures, network.cosigners);
}

/** Returns a receipt for an answer, signed with the node key of the host `node`. */
export function served(
  { network, signer }: Pick<Cast, "network" | "signer">,
  claim: Partial<ServedClaim>,
  node = "w1 node",
): ServedReceipt {
  const by: Signer = signer(node);
  return signServed(
    {
      group: network.group,
      key: by.publicKey,
      method: "GET",
      path: "/alpha/a%20file",
      status: 200,
      content: sha256(contents.file),
      height: 7,
      createdS: 1_700_000_002,
      nonce: "",
      ...claim,
    },
    by,
  );
}

/** Returns the answer to a challenge for `content`, computed from the bytes that the host has. */
export function possessed(
  { network, signer }: Pick<Cast, "network" | "signer">,
  { content, has, nonce }: { content: Uint8Array; has: Uint8Array; nonce: string },
) {
  const by = signer("w1 node");
  const asked = digestOf(nonce);
  return signPossession(
    {
      group: network.group,
      key: by.publicKey,
      content: sha256(content),
      nonce: asked,
      answer: possessionHash(asked, has),
    },
    by,
  );
}
