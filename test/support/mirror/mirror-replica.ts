import { Author, type Digest } from "../../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  EncodedChanges,
  encodeChanges,
  encodeHeld,
  genesisState,
  type Leaf,
  type MirrorConfig,
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  type OrderedMessage,
  type SkipLeaf,
  type StageLink,
  signUpdate,
  type UpdateSource,
} from "../../../src/core/mirror/index.ts";
import { execute } from "./execute.ts";
import { lonelyMirror } from "./mirror-config.ts";

/** The network of these tests. */
export const group = sha256(Buffer.from("group"));

/** A file with this content. */
export function file(content: string, executable = false): Leaf {
  return { kind: "file", digest: sha256(Buffer.from(content)), size: content.length, executable };
}

/** Executes batches in memory. `changes` has the available change lists. */
export class Replica {
  readonly data = new Map<string, Uint8Array>();
  readonly changes = new Map<Digest, EncodedChanges>();
  readonly events: MirrorEvent[] = [];
  readonly config: MirrorConfig = lonelyMirror(group, 3);
  state: MirrorState;
  maySkip = false;
  knownSkips: readonly SkipLeaf[] = [];

  constructor(admin: Signer, publishers: readonly Signer[]) {
    this.state = genesisState({
      policy: {
        version: 0,
        administrators: [admin.publicKey],
        publishers: publishers.map((signer) => ({
          key: signer.publicKey,
          name: "p",
          trees: ["t*"],
        })),
      },
      commit: group,
      timeMs: 1000,
    });
  }

  run(messages: readonly OrderedMessage[], tsMs = this.state.tsMs + 1): ReturnType<typeof execute> {
    const index = this.state.commit.index + 1;
    const batch = {
      index,
      digest: sha256(Buffer.from(`${index}`)),
      tsMs,
      applications: 0,
      messages,
    };
    const view = {
      get: (key: string) => this.data.get(key),
      changes: (digest: Digest) => this.changes.get(digest),
      knownSkips: () => this.knownSkips.filter(({ commit }) => commit.index === index),
    };
    const done = execute(this.state, batch, { view, config: this.config, maySkip: this.maySkip });
    if ("changes" in done) return done;
    this.state = done.state;
    for (const [key, value] of done.writes) {
      if (value === undefined) this.data.delete(key);
      else this.data.set(key, value);
    }
    this.events.push(...done.events);
    return done;
  }

  outcomes(): string[] {
    return this.events.flatMap((event) => (event.type === "finished" ? [event.outcome] : []));
  }
}

let nonce = 0;

/** An ordered message of an unknown kind, without effect. */
export const noise: OrderedMessage = { author: Author(0), kind: 200, bytes: new Uint8Array(1) };

/** Signs an update and makes its change list available. `tooLong`: bytes by which its record overstates the length. */
export function update(
  replica: Replica,
  signer: Signer,
  changes: readonly Change[],
  {
    tree = "tree",
    tooLong = 0,
    source,
    stage,
  }: {
    readonly tree?: string;
    readonly tooLong?: number;
    readonly source?: UpdateSource;
    readonly stage?: StageLink;
  } = {},
): { id: Digest; message: OrderedMessage } {
  const bytes = encodeChanges({ tree, baseHeight: 0, changes, stage });
  replica.changes.set(changesDigest(bytes), new EncodedChanges(bytes));
  const record = {
    group,
    publisher: signer.publicKey,
    tree,
    changes: { digest: changesDigest(bytes), bytes: bytes.length + tooLong },
    nonce: (nonce++).toString(16).padStart(32, "0"),
    ...(source === undefined ? {} : { source }),
  };
  const signed = signUpdate(record, signer);
  return {
    id: signed.id,
    message: { author: Author(0), kind: messageKinds.update, bytes: signed.wire },
  };
}

/** A writer's statement that it stores all bytes of these updates. */
export function held(author: number, ...ids: Digest[]): OrderedMessage {
  return { author: Author(author), kind: messageKinds.held, bytes: encodeHeld(ids) };
}

/** A change that adds a small file. */
export function put(path: string, content: string, expect: Change["expect"] = "absent"): Change {
  return { path, leaf: file(content), expect };
}
