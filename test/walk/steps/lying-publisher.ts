import { frameOf, writeItemHeader } from "../../../src/app/shared/http/index.ts";
import { type Digest, type Prng, toHex } from "../../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import {
  encodeChanges,
  messageKinds,
  type SignedUpdate,
  signFetchRequest,
  signUpdate,
} from "../../../src/core/mirror/index.ts";
import { trees } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addOffer } from "../rights.ts";
import type { World } from "../world.ts";
import { newPath } from "./builders.ts";

/** Well-formed, correctly signed updates whose claims may be false, at every entrance of a host. */

interface Item {
  readonly digest: Digest;
  /** As claimed. */
  readonly size: number;
  readonly bytes: Uint8Array;
}

interface Claims {
  readonly update: SignedUpdate;
  /** What the record names as its change list, and the file that the real list adds. */
  readonly list: Item;
  readonly file: Item;
  /** Signs a ticket for a relay or a fetch. */
  readonly ticket: (item: Item, from?: string) => Uint8Array;
}

export const itemOf = (bytes: Uint8Array): Item => ({
  digest: sha256(bytes),
  size: bytes.length,
  bytes,
});

interface Author {
  readonly signer: Signer;
  readonly tree: string;
}

export function listOf(world: World, tree: string, { digest, size }: Item): Item {
  const leaf = { kind: "file", digest, size, executable: false } as const;
  const changes = [{ path: newPath(world), leaf, expect: "absent" }] as const;
  return itemOf(encodeChanges({ tree, baseHeight: 0, changes }));
}

export function signClaims(
  world: World,
  { signer, tree, list, file }: Author & Pick<Claims, "list" | "file">,
  random: Prng,
): Claims {
  const owner = { group: world.net.trust.network.group, publisher: signer.publicKey, tree };
  const nonce = toHex(Uint8Array.from({ length: 16 }, () => random.below(256)));
  const changes = { digest: list.digest, bytes: list.size };
  return {
    update: signUpdate({ ...owner, changes, nonce }, signer),
    list,
    file,
    ticket: ({ digest, size }, from = "") =>
      signFetchRequest({ ...owner, digest, size, atMs: Date.now(), from }, signer),
  };
}

/** Draws an update of a text. Each of its claims is false at times. */
export function drawClaims(
  world: World,
  { text, ...author }: Author & { readonly text: string },
  random: Prng,
): Claims {
  const { pool } = world;
  const orElse = <T>(truth: T, lie: () => T, oneIn = 6): T =>
    random.below(oneIn) === 0 ? lie() : truth;
  const misstated = (item: Item): Item => ({
    ...item,
    size: orElse(item.size, () => pool.pick([10, item.size + 1])),
    bytes: orElse(item.bytes, () => Buffer.alloc(item.size)),
  });
  const file = misstated(itemOf(Buffer.from(text)));
  const real = listOf(
    world,
    orElse(author.tree, () => pool.pick(trees)),
    file,
  );
  const list = orElse(misstated(real), () => misstated(itemOf(Buffer.from(text))), 3);
  return signClaims(world, { ...author, list, file }, random);
}

/** Sends a request that a host may refuse, or never answer. Returns whether it succeeded. */
export async function send(
  url: string,
  parts: readonly Uint8Array[],
  method: "GET" | "POST" | "PUT" = "POST",
): Promise<boolean> {
  const isStream = method === "PUT" || /\/(uploads|relays)/.test(url);
  const headers = {
    "content-type": isStream ? "application/vnd.smalti.stream" : "application/octet-stream",
  };
  const request = method === "GET" ? {} : { method, headers, body: Buffer.concat(parts) };
  return fetch(url, { ...request, signal: AbortSignal.timeout(5000) })
    .then((response) => response.arrayBuffer().then(() => response.ok))
    .catch(() => false);
}

const streamOf = (...items: readonly Item[]): readonly Uint8Array[] =>
  items.flatMap((item) => [writeItemHeader({ ...item, start: 0 }), item.bytes]);

type Entrance = (claims: Claims, api: string, world: World) => Promise<boolean>;

export const entrances: Readonly<Record<string, Entrance>> = {
  "one upload": ({ update, list, file, ticket }, api) =>
    send(`${api}/uploads`, [frameOf(update.wire), frameOf(ticket(list)), ...streamOf(list, file)]),
  "the requests of an upload": async ({ update, list, file }, api, { pool }) => {
    const url = `${api}/updates/${update.id}`;
    const requests = [
      () => send(`${api}/updates`, [update.wire]),
      () => send(`${url}/changes`, [list.bytes], "PUT"),
      () => send(`${url}/missing`, [], "GET"),
      () => send(`${url}/blobs/${file.digest}`, [file.bytes], "PUT"),
      () => send(`${url}/submit`, []),
    ];
    const results: boolean[] = [];
    for (const request of requests.slice(0, pool.pick([3, 4, 5, 5]))) results.push(await request());
    return results.every(Boolean);
  },
  "a relay": ({ list, file, ticket }, api) =>
    send(`${api}/relays?via=00000000`, [frameOf(ticket(list)), ...streamOf(list, file)]),
  "a request to fetch": ({ file, ticket }, api, { honestHosts, model, pool }) => {
    const target = honestHosts.find(({ url }) => api.startsWith(`${url}/`))?.name;
    const source = pool.pick(model.writers.filter((name) => name !== target));
    return send(`${api}/fetches`, [ticket(file, source)]);
  },
  "the block of a faulty writer": async ({ update }, _, { model, ground }) => {
    for (const host of model.writers.filter((name) => model.liars.has(name)))
      ground.tap?.submit({ host, kind: messageKinds.update, bytes: update.wire }, []);
    return true;
  },
};

async function lie(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const publisher = pool.pick([...model.rights.keys(), pool.pick(pool.publishers)]);
  const tree = pool.tree("lie", model.rights.get(publisher)?.trees ?? trees);
  const text = pool.anyText(tree);
  // Their records often name the same list, and differ in what they claim about it.
  const twins = [0, 1].map(() =>
    drawClaims(world, { signer: publisher.signer, tree, text }, random),
  );
  addOffer(model, publisher, { tree, files: new Map([[newPath(world), text]]) });
  for (let i = random.below(4); i >= 0; i--) {
    const claims = pool.pick(twins);
    const [name, entrance] = pool.pick(Object.entries(entrances));
    const { name: host, url } = pool.pick(world.honestHosts);
    world.typed.push(
      `# update ${claims.update.id.slice(0, 8)} of ${tree} goes to ${host}: ${name}`,
    );
    await entrance(claims, `${url}/.smalti/v1`, world);
  }
}

/** Publishers who do not use the commands. */
export const lyingPublishers = {
  "a publisher signs claims that may be false": { weight: 16, run: lie },
} as const satisfies Record<string, Operation>;
