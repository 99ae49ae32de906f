import type { ServerResponse } from "node:http";
import { defined } from "../../src/core/base/index.ts";
import { decode, encode, type Value } from "../../src/core/codec/index.ts";
import { type Cosignature, inclusionProof, writeNote } from "../../src/core/crypto/index.ts";
import { signRefounding } from "../../src/core/proof/index.ts";
import type { Lie } from "./server.ts";
import { type Files, type StateProof, tree, World } from "./world.ts";

/** What a client must do: print the file, report it as provably absent, or refuse the response. */
type Expectation = "get" | "absent" | "refuse";

/** A server, honest or not: the world that it serves, and how it deviates from an honest server. */
interface ServerSetup {
  readonly world: World;
  readonly lie?: Lie;
  /** The path that clients get as a part of its address. */
  readonly prefix?: string;
}

/** One situation in which a client is tested. */
export interface Case {
  readonly name: string;
  readonly must: Expectation;
  /** Path in the tree. Default: {@link file}. */
  readonly path?: string;
  readonly servers: () => readonly ServerSetup[];
}

/** The file that most cases are about. */
export const file = "readme.txt";
export const difficultPath = "a dir/100% & more?/grüße #1+2.txt";
const publishedText = "what was published";
const forgedText = "what was forged!!!";
const dayS = 86_400;

const files: Files = {
  [file]: publishedText,
  [difficultPath]: "a file with a difficult name",
  empty: "",
  "large.bin": Buffer.alloc(600_000, "smalti "),
  "other.txt": "another published file",
  ...Object.fromEntries(
    Array.from({ length: 200 }, (_, i) => [`many/file-${i}`, `content ${i}`] as const),
  ),
};

/** The contents that a client must print. */
export const expected: Readonly<Record<string, Uint8Array>> = Object.fromEntries(
  Object.entries(files).map(([path, content]) => [path, Buffer.from(content)]),
);

/** Returns a world with two states, the second one after `epochs` epoch changes. */
export function honest(epochs = 0): World {
  const world = new World();
  world.publish({ ...files, [file]: "an older version" });
  for (let epoch = 0; epoch < epochs; epoch++) world.endEpoch();
  world.publish(files);
  return world;
}

/** Returns a history that the same writers never published: the honest one, with another version of the file. */
function forged(epochs = 0): World {
  const world = new World();
  world.publish({ ...files, [file]: "an older version" });
  for (let epoch = 0; epoch < epochs; epoch++) world.endEpoch();
  world.publish({ ...files, [file]: forgedText });
  return world;
}

const get = (name: string, path: string): Case => ({
  name,
  must: "get",
  path,
  servers: () => [{ world: honest() }],
});

const absent = (name: string, path: string): Case => ({
  name,
  must: "absent",
  path,
  servers: () => [{ world: honest() }],
});

/** A case in which a server lies about an honest world. */
const refuse = (name: string, createLie: (world: World) => Lie): Case => ({
  name,
  must: "refuse",
  servers: () => {
    const world = honest();
    return [{ world, lie: createLie(world) }];
  },
});

/** A case in which a server presents a forged state, with a signed checkpoint that an attacker could obtain. */
const forge = (name: string, createNote: (forged: World, honest: World) => string): Case => ({
  name,
  must: "refuse",
  servers: () => {
    const world = forged();
    return [{ world, lie: { head: world.prove(undefined, createNote(world, honest())) } }];
  },
});

/** Returns the checkpoint of a world with these signatures, whatever they sign. */
const signedBy = (world: World, signatures: readonly Cosignature[]): string =>
  writeNote(world.log.checkpoint, signatures, world.network.cosigners);

const nowS = (): number => Math.floor(Date.now() / 1000);

/** Replaces bytes in a directory node with others of the same length. */
const replaceBytes =
  (from: Uint8Array, to: Uint8Array) =>
  (node: Uint8Array): Uint8Array => {
    const offset = Buffer.from(node).indexOf(from);
    if (offset < 0) return node;
    const changed = Uint8Array.from(node);
    changed.set(to, offset);
    return changed;
  };

const fileDigest = (world: World): Uint8Array =>
  Buffer.from(defined(world.newest.files.get(`${tree}/${file}`), "the file's digest"), "hex");

function writeForever(response: ServerResponse): void {
  const piece = Buffer.alloc(65_536, "x");
  const writeMore = (): void => {
    while (!response.destroyed && response.write(piece));
    response.once("drain", writeMore);
  };
  writeMore();
}

function trickle(response: ServerResponse): void {
  const timer = setInterval(() => response.write("x"), 1000);
  response.on("close", () => clearInterval(timer));
}

const published: readonly Case[] = [
  get("a file", file),
  get("a file in a directory of 200", "many/file-117"),
  get("a path with spaces, percent signs and umlauts", difficultPath),
  get("an empty file", "empty"),
  get("a file of several chunks", "large.bin"),
  absent("a name that does not exist", "none.txt"),
  absent("a name that does not exist among 200", "many/none"),
  absent("a path below a file", `${file}/below`),
];

const several: readonly Case[] = [
  {
    name: "one server lies, another one is honest",
    must: "get",
    servers: () => [
      { world: honest(), lie: { content: () => Buffer.from(forgedText) } },
      { world: honest() },
    ],
  },
  {
    name: "one server is a state behind, another one is not",
    must: "get",
    servers: () => {
      const behind = new World();
      behind.publish({ ...files, [file]: "an older version" });
      return [{ world: behind }, { world: honest() }];
    },
  },
  {
    name: "one server never answers, another one does",
    must: "get",
    servers: () => [{ world: honest(), lie: { all: () => undefined } }, { world: honest() }],
  },
  {
    name: "unknown signatures stand among those of the writers",
    must: "get",
    servers: () => {
      const world = honest();
      const note = world
        .note()
        .replace("\n\n", `\n\n— example.org/witness ${btoa("x".repeat(80))}\n`);
      return [{ world, lie: { head: world.prove(undefined, note) } }];
    },
  },
];

const bytes: readonly Case[] = [
  refuse("one byte is changed", () => ({
    content: (content) => Uint8Array.from(content, (byte, i) => (i === 0 ? byte ^ 1 : byte)),
  })),
  refuse("the end is missing", () => ({ content: (content) => content.subarray(0, -1) })),
  refuse("there are more bytes", () => ({
    content: (content) => Buffer.concat([content, content]),
  })),
  refuse("another published file", () => ({
    content: () => Buffer.from("another published file"),
  })),
  refuse("an older version of the file", () => ({
    content: () => Buffer.from("an older version"),
  })),
  refuse("an empty answer", () => ({ content: () => new Uint8Array(0) })),
];

const signatures: readonly Case[] = [
  forge("two of three signatures needed", (world) => world.note([0, 1])),
  forge("one writer signed three times", (world) => {
    const [body = "", lines = ""] = world.note([0]).split("\n\n");
    return `${body}\n\n${lines}${lines}${lines}`;
  }),
  forge("one writer signed for the others", (world) => {
    const [signature] = [world.log.signature(0, nowS())];
    const names = world.network.cosigners.map(({ name }) => name);
    return signedBy(
      world,
      names.map((name) => ({ ...signature, name })),
    );
  }),
  forge("the signatures of another checkpoint", (world, other) => {
    const [body = ""] = world.note().split("\n\n");
    const [, lines = ""] = other.note().split("\n\n");
    return `${body}\n\n${lines}`;
  }),
  {
    name: "another network whose writers have the same names",
    must: "refuse",
    servers: () => {
      const world = new World("other");
      world.publish({ ...files, [file]: forgedText });
      return [{ world }];
    },
  },
  {
    name: "another network that claims to be this one",
    must: "refuse",
    servers: () => {
      const [world, claimed] = [new World("other"), honest()];
      world.publish({ ...files, [file]: forgedText });
      const [own, other] = [claimed, world].map(({ network }) => network.group.slice(0, 16));
      const note = world.note().replaceAll(other ?? "", own ?? "");
      return [{ world, lie: { head: world.prove(undefined, note) } }];
    },
  },
];

/** A case in which a server presents a forged state under the checkpoint of the honest transparency log. */
const underHonestCheckpoint = (
  name: string,
  change: (forged: StateProof, honest: StateProof) => StateProof,
): Case => ({
  name,
  must: "refuse",
  servers: () => {
    const [world, other] = [forged(), honest()];
    return [{ world, lie: { head: change(world.prove(), other.prove()) } }];
  },
});

const log: readonly Case[] = [
  underHonestCheckpoint("a state that is not in the log", (fake, real) => ({
    ...fake,
    note: real.note,
  })),
  underHonestCheckpoint("another state than the log names", (fake, real) => ({
    ...real,
    body: fake.body,
  })),
  refuse("an older state under the newest checkpoint", (world) => ({ head: world.prove(1) })),
  refuse("an older state at the place of the newest", (world) => {
    const [old, { leafIndex, hashes }] = [world.prove(1), world.prove()];
    return { head: { ...old, leafIndex, hashes } };
  }),
  refuse("a proof that starts at another leaf", (world) => {
    const proof = world.prove();
    const hashes = inclusionProof(0, world.log.frontier.size, world.log.read);
    return { head: { ...proof, leafIndex: 0, hashes } };
  }),
];

const directories: readonly Case[] = [
  refuse("a directory that names another content", (world) => ({
    node: replaceBytes(fileDigest(world), fileDigest(forged())),
    content: () => Buffer.from(forgedText),
  })),
  refuse("a directory from which the name is missing", () => ({
    node: replaceBytes(Buffer.from(file), Buffer.from("readme.txu")),
  })),
  refuse("a directory that is missing", () => ({ node: () => new Uint8Array(0) })),
  refuse("a proof of another path, and its file", () => ({
    proofOf: `${tree}/other.txt`,
    content: () => Buffer.from("another published file"),
  })),
  refuse("“not found” without a proof", () => ({
    all: (_, response) => response.writeHead(404).end('{"code":"NOT_FOUND","message":"no"}'),
  })),
];

const age: readonly Case[] = [
  refuse("nobody confirmed the state for a week", (world) => ({
    head: world.prove(
      undefined,
      world.note([0, 1, 2], () => 7 * dayS),
    ),
  })),
  refuse("only one writer confirmed the state this week", (world) => ({
    head: world.prove(
      undefined,
      world.note([0, 1, 2], (writer) => (writer === 0 ? 0 : 7 * dayS)),
    ),
  })),
  refuse("the times of the signatures are changed", (world) => {
    const old = [0, 1, 2].map((writer) => world.log.signature(writer, nowS() - 7 * dayS));
    const note = signedBy(
      world,
      old.map((signature) => ({ ...signature, timeS: nowS() })),
    );
    return { head: world.prove(undefined, note) };
  }),
];

const epochs: readonly Case[] = [
  {
    name: "the committee has changed once",
    must: "get",
    servers: () => [{ world: honest(1) }],
  },
  {
    name: "the committee has changed five times",
    must: "get",
    servers: () => [{ world: honest(5) }],
  },
  {
    name: "the new committee has signed nothing yet",
    must: "get",
    servers: () => {
      const world = new World();
      world.publish(files);
      const before = world.network;
      // A client that knows the end of an epoch believes no later time from its committee.
      world.endEpoch(Date.now());
      const closing = world.noteBy((writer) => world.cosigner(writer, 0), before.cosigners, 0);
      return [{ world, lie: { head: world.prove(undefined, closing) } }];
    },
  },
  {
    name: "administrators named a new committee, since the old one was lost",
    must: "get",
    servers: () => {
      const world = new World();
      world.publish({ ...files, [file]: "an older version" });
      world.refound();
      world.publish(files);
      return [{ world }];
    },
  },
  {
    name: "one of two administrators needed named a new committee",
    must: "refuse",
    servers: () => {
      const world = new World();
      world.publish({ ...files, [file]: "an older version" });
      const hop = signRefounding(world.refounding, [world.administrator(0)]);
      world.refound();
      world.publish({ ...files, [file]: forgedText });
      return [{ world, lie: { hops: (from) => [hop].slice(from) } }];
    },
  },
  {
    name: "the former committee signs for the new one",
    must: "refuse",
    servers: () => {
      const world = forged(1);
      const note = world.noteBy((writer) => world.cosigner(writer, 0));
      return [{ world, lie: { head: world.prove(undefined, note) } }];
    },
  },
  {
    name: "the new committee is not the one in the log",
    must: "refuse",
    servers: () => {
      const [world, other] = [forged(1), new World("other")];
      const changes = [0, 1, 2].map((writer) =>
        replaceBytes(
          Buffer.from(world.cosigner(writer).publicKey, "hex"),
          Buffer.from(other.cosigner(writer).publicKey, "hex"),
        ),
      );
      const hops = world.hops.map((hop) => changes.reduce((bytes, change) => change(bytes), hop));
      const keys = world.network.cosigners.map(({ name }, writer) => {
        return { name, key: other.cosigner(writer).publicKey };
      });
      const note = world.noteBy((writer) => other.cosigner(writer), keys);
      const proof = world.prove(undefined, note);
      return [{ world, lie: { hops: (from) => hops.slice(from), head: proof } }];
    },
  },
  {
    name: "two of three signatures needed end an epoch",
    must: "refuse",
    servers: () => {
      const world = forged(1);
      const hops = world.hops.map((hop) => {
        const parts = decode(hop);
        const [version, group, epoch, note, ...others] = parts.ok ? (parts.value as Value[]) : [];
        const fewer = String(note).replace(/— .*\n$/, "");
        return encode([version ?? null, group ?? null, epoch ?? null, fewer, ...others]);
      });
      return [{ world, lie: { hops: (from) => hops.slice(from) } }];
    },
  },
  {
    name: "a change of the committee is missing",
    must: "refuse",
    servers: () => {
      const world = forged(2);
      return [{ world, lie: { hops: (from) => world.hops.slice(from + 1) } }];
    },
  },
  {
    name: "the way to the newest committee never ends",
    must: "refuse",
    servers: () => {
      const world = forged(3);
      return [{ world, lie: { hops: () => world.hops.slice(0, 1) } }];
    },
  },
];

const responses: readonly Case[] = [
  refuse("an answer without end", () => ({ all: (_, response) => writeForever(response) })),
  refuse("a byte a second", () => ({ all: (_, response) => trickle(response) })),
  refuse("headers without end", () => ({
    all: ({ socket }) => {
      socket.write("HTTP/1.1 200 OK\r\nx: ");
      const timer = setInterval(() => socket.write("x"), 1000);
      socket.on("close", () => clearInterval(timer));
    },
  })),
  refuse("bytes that are no proof", () => ({
    all: (_, response) => response.end(Buffer.from(`1c${"ff".repeat(16)}`, "hex")),
  })),
  refuse("redirections in a circle", () => ({
    all: ({ url }, response) => response.writeHead(302, { location: url ?? "/" }).end(),
  })),
  refuse("a page that asks for a login, whatever is requested", () => ({
    all: (_, response) => response.end("<!doctype html><title>Log in</title>"),
  })),
  refuse("errors only", () => ({ all: (_, response) => response.writeHead(500).end() })),
];

/** All cases, by subject. Their names are stable: `--only` selects by them, and they appear in the JSON output. */
export const cases: Readonly<Record<string, readonly Case[]>> = {
  "What is published": published,
  "Several servers": several,
  "Other bytes": bytes,
  "Signatures of a forged state": signatures,
  "The log": log,
  Directories: directories,
  "The age of the state": age,
  "Changes of the committee": epochs,
  "Other answers": responses,
};
