import { createHash, randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import {
  CodedError,
  type Digest,
  defined,
  isDigest,
  isPublicKey,
  limits,
  type PublicKey,
} from "../../../../core/base/index.ts";
import type { Signer } from "../../../../core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  encodeChanges,
  fingerprint,
  isTreeName,
  type Leaf,
  newEmbargo,
  newTime,
  releasedMark,
  type SignedUpdate,
  sealedTreeName,
  signUpdate,
} from "../../../../core/mirror/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import { type Content, sealedBytes, sealing } from "../../../shared/embargo-cipher/index.ts";
import { askFields, isNatural, rowsOf } from "../../../shared/http/index.ts";
import { mostOf } from "../read/any-server.ts";
import { changedWhile, localFault } from "./local-error.ts";
import { type LocalLeaf, scanDirectory } from "./local-tree.ts";
import type { Plan } from "./plan.ts";
import { refuseSecretFiles } from "./private-keys.ts";
import { type Published, publishChanges } from "./publish.ts";
import { shareRecipients } from "./share-keys.ts";
import type { PublishProgress } from "./upload.ts";

/** Sealed content is a tree of files of this length, so that its only trait is its size. */
const partBytes = 64 * 1024 * 1024;
/** The committee may change while content is sealed for it. More often than this is no accident. */
const triesMax = 3;

interface Sealing {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly signer: Signer;
  readonly plan: Pick<Plan, "tree" | "baseHeight" | "changes">;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** When the changes appear, POSIX milliseconds. */
  readonly untilMs: number;
  /** An empty directory with room for a sealed copy of the changed files. The caller removes it. */
  readonly directory: string;
  /** As for {@link publishChanges}. */
  readonly allowPrivateKeys?: boolean;
  readonly onProgress?: (progress: PublishProgress) => void;
}

/** An update with its change list. */
interface Listed {
  readonly update: SignedUpdate;
  readonly list: Uint8Array;
}

function listed(
  { trust, signer, plan }: Pick<Sealing, "trust" | "signer" | "plan">,
  of: { readonly tree: string; readonly changes: readonly Change[] },
): Listed {
  const list = encodeChanges({ baseHeight: plan.baseHeight, ...of });
  const record = {
    ...{ group: trust.network.group, publisher: signer.publicKey, tree: of.tree },
    changes: { digest: changesDigest(list), bytes: list.length },
    nonce: randomBytes(16).toString("hex"),
    embargo: releasedMark,
  };
  return { update: signUpdate(record, signer), list };
}

const partName = (i: number): string => String(i).padStart(6, "0");

/** What is sealed: both change lists, and the content of the release. */
interface Contents {
  readonly release: Listed;
  readonly removal: Listed;
  readonly all: readonly Content[];
  readonly read: (content: Content) => AsyncIterable<Uint8Array>;
}

/** Plans the release, and the removal of its sealed content afterwards. */
function contentsOf(of: Sealing, sealedTree: string): Contents {
  const release = listed(of, of.plan);
  const files = new Map<Digest, { readonly size: number; readonly file: string }>();
  for (const { path, leaf } of of.plan.changes) {
    const file = of.local.get(path)?.file;
    if (leaf?.kind === "file" && file !== undefined)
      files.set(leaf.digest, { size: leaf.size, file });
  }
  const own = [...files].map(([digest, { size }]) => ({ digest, size }));
  for (let parts = 1; ; ) {
    const changes = Array.from({ length: parts }, (_, i) => deletion(partName(i)));
    const removal = listed(of, { tree: sealedTree, changes });
    const lists = new Map([release, removal].map(({ list }) => [changesDigest(list), list]));
    const all = [...lists].map(([digest, { length: size }]) => ({ digest, size })).concat(own);
    const needed = Math.ceil(sealedBytes(all) / partBytes);
    const read = ({ digest, size }: Content): AsyncIterable<Uint8Array> => {
      const list = lists.get(digest);
      return list === undefined
        ? unchanged(files.get(digest)?.file ?? "", { digest, size })
        : Readable.from([list]);
    };
    if (needed === parts) return { release, removal, all, read };
    parts = needed;
  }
}

/** Reads a file. Throws LOCAL_CHANGED if it is no longer what it was when the directory was read. */
async function* unchanged(file: string, is: Content): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  let size = 0;
  try {
    for await (const piece of createReadStream(file) as AsyncIterable<Uint8Array>) {
      size += piece.length;
      if (size > is.size) break;
      hash.update(piece);
      yield piece;
    }
  } catch (error) {
    throw localFault(file, error);
  }
  if (size !== is.size || hash.digest("hex") !== is.digest) throw changedWhile(file);
}

const deletion = (path: string): Change => ({ path, leaf: undefined, expect: "anything" });

/** Writes a stream as files of {@link partBytes}. */
async function writeParts(directory: string, stream: AsyncIterable<Uint8Array>): Promise<void> {
  let [part, room] = [0, 0];
  let file: Awaited<ReturnType<typeof open>> | undefined;
  try {
    for await (const piece of stream)
      for (let at = 0; at < piece.length; ) {
        if (room === 0) {
          await file?.close();
          file = await open(join(directory, partName(part++)), "wx", 0o600);
          room = partBytes;
        }
        const { bytesWritten = 0 } =
          (await file?.write(piece, at, Math.min(room, piece.length - at))) ?? {};
        at += bytesWritten;
        room -= bytesWritten;
      }
  } finally {
    await file?.close();
  }
}

/** A release that waits for its time. */
export interface Embargoed extends Published {
  /** The tree with the sealed content. */
  readonly sealedTree: string;
  /** The update that the embargo releases. */
  readonly release: Digest;
}

/**
 * Publishes changes that appear at a time. Until then all mirrors have them, and nobody can read them: not their names,
 * nor their number, only how many bytes they are.
 */
export async function publishEmbargoed(of: Sealing): Promise<Embargoed> {
  const { trust, plan, untilMs, signer } = of;
  await refuseSecretFiles(plan.changes, of.local, of);
  const sealedTree = sealedTreeName(plan.tree, randomBytes(4).toString("hex"));
  const { release, removal, all, read } = contentsOf(of, sealedTree);
  const embargo = newEmbargo(randomBytes);
  await writeParts(of.directory, sealing(embargo.contentKey, all, read));
  const local = await scanDirectory(of.directory);
  const changes = [...local].map(([path, { leaf }]) => ({ path, leaf, expect: "absent" }) as const);
  for (let tries = 1; ; tries++) {
    const recipients = await shareRecipients(trust, of.writers, "embargo");
    const { group, configuration } = trust.network;
    const whose = { group, publisher: signer.publicKey, tree: sealedTree };
    const terms = embargo.terms({ ...whose, untilMs, configuration, recipients }, [
      release.update.wire,
      removal.update.wire,
    ]);
    const sealedPlan = { tree: sealedTree, baseHeight: plan.baseHeight, changes };
    const sealed = { ...of, plan: sealedPlan, local, embargo: terms };
    const published = await publishChanges(sealed).catch((error: unknown) => {
      // The writers changed meanwhile.
      const isForOthers = ["EXPIRED", "OTHER_EPOCH"].includes(String((error as Coded).code));
      if (!isForOthers || tries === triesMax) throw error;
    });
    if (published) return { ...published, sealedTree, release: release.update.id };
  }
}

interface Coded {
  readonly code?: unknown;
}

/** An embargo, as the hosts list it. */
export interface ListedEmbargo {
  readonly id: Digest;
  /** The tree with the sealed content. */
  readonly tree: string;
  readonly publisher: PublicKey;
  readonly untilMs: number;
  readonly phase: string;
  /** Writers who showed their shares of the key, and how many must. */
  readonly shown: number;
  readonly needs: number;
  /** Whether the publisher still has the right to the tree. */
  readonly mayAppear: boolean;
}

/** Lists the embargoes on which enough servers agree, so that one of these is honest. */
export async function listEmbargoes(
  { network }: Trust,
  servers: readonly string[],
): Promise<readonly ListedEmbargo[]> {
  const answers = await mostOf(servers, async (server, signal) => {
    const said = await askFields(`${server}/.smalti/v1/embargoes`, { signal });
    return rowsOf(said["embargoes"], limits.embargoesMax).filter(isListed);
  });
  const enough = Math.min(network.faults.f + 1, answers.length);
  const nameOf = ({ id, tree, publisher }: ListedEmbargo): string => `${id} ${tree} ${publisher}`;
  const said = new Map<string, ListedEmbargo[]>();
  for (const rows of answers)
    for (const [name, one] of new Map(rows.map((row) => [nameOf(row), row])))
      said.set(name, [...(said.get(name) ?? []), one]);
  return [...said.values()].filter(({ length }) => length >= enough).map(mostSaid);
}

/** What most servers say of one embargo: a liar among them does not decide its time, nor whether it may appear. */
function mostSaid(rows: readonly ListedEmbargo[]): ListedEmbargo {
  const names = rows.map(({ phase, untilMs, mayAppear }) => `${phase} ${untilMs} ${mayAppear}`);
  const votes = names.map((name) => names.filter((other) => other === name).length);
  return defined(rows[votes.indexOf(Math.max(...votes))], "somebody listed it");
}

function isListed(
  row: Readonly<Record<string, unknown>>,
): row is Readonly<Record<string, unknown>> & ListedEmbargo {
  const { id, tree, publisher, untilMs, phase, shown, needs, mayAppear } = row;
  // A later time than that has no name.
  const areNumbers = [untilMs, shown, needs].every((one) => isNatural(one) && one < 2 ** 48);
  const isNamed = typeof tree === "string" && isTreeName(tree) && isPublicKey(publisher);
  const isTold = typeof phase === "string" && typeof mayAppear === "boolean";
  return isDigest(id) && isNamed && areNumbers && isTold;
}

/** Changes the time of an embargo, or withdraws it together with its content if there is no time. */
export async function changeEmbargo(of: {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly signer: Signer;
  readonly sealedTree: string;
  readonly baseHeight: number;
  /** What the sealed tree has. */
  readonly leaves: ReadonlyMap<string, Leaf>;
  readonly untilMs: number | undefined;
}): Promise<Published> {
  const { sealedTree: tree, baseHeight, leaves, untilMs, ...by } = of;
  const [first] = leaves;
  if (first === undefined)
    throw new CodedError("NOT_FOUND", `there is no sealed content in ${tree} any more`);
  const [path, leaf] = first;
  const changes =
    untilMs === undefined
      ? [...leaves.keys()].map(deletion)
      : // An update changes something: here, a file to what it is.
        [{ path, leaf, expect: fingerprint(leaf) }];
  const embargo = untilMs === undefined ? {} : { embargo: newTime(untilMs) };
  return publishChanges({
    ...by,
    plan: { tree, baseHeight, changes },
    local: new Map(),
    ...embargo,
  });
}
