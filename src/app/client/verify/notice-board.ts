import { CodedError, type Digest } from "../../../core/base/index.ts";
import {
  type ChangeList,
  type Entry,
  isInForce,
  lookup,
  type Notice,
  noticeCovers,
  noticesTree,
  readNotices,
} from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { MirrorClient } from "./read/mirror-client.ts";
import { internalsOf } from "./read/mirror-client.ts";
import { NoHonestServerError } from "./read/server-pool.ts";
import { fetchDescents } from "./read/tree-queries.ts";
import { walkRemoteChanges } from "./read/walk-remote-changes.ts";
import { StaleError } from "./trust/high-water.ts";

/** Finds the takedowns of many files. It fetches only the notices about their content. */
export interface TakedownLookup {
  load(entries: Iterable<Entry | undefined>): Promise<void>;
  /** Returns the notice in force that covers an entry at a path. The entry must have been loaded. */
  find(path: string, entry: Entry | undefined): Notice | undefined;
}

function locationOf(treePath: string): { readonly tree: string; readonly path: string } {
  const [tree = "", ...names] = treePath.split("/").filter((name) => name !== "");
  return { tree, path: names.join("/") };
}

function finderOf(
  inForce: ReadonlyMap<Digest, readonly Notice[]>,
  treePath: string,
): TakedownLookup["find"] {
  return (path, entry) => {
    const notices = entry?.kind === "file" ? inForce.get(entry.digest) : undefined;
    return notices?.find((one) => noticeCovers(one, locationOf(`${treePath}/${path}`)));
  };
}

/** The takedown notices of a verified state. No server can add one or leave one out. */
export class NoticeBoard {
  /** The root of their tree; `undefined` if there is no notice. */
  readonly root: Digest | undefined;
  readonly #client: MirrorClient;

  private constructor(client: MirrorClient, root: Digest | undefined) {
    this.#client = client;
    this.root = root;
  }

  /**
   * Notices apply to all heights, so `head` should be the newest. Without one, the board is empty. It is never older
   * than one that the client has opened before. Throws ROLLED_BACK if no server has that one.
   */
  static async open(client: MirrorClient, head: VerifiedHead | undefined): Promise<NoticeBoard> {
    const own = await client.rootOf(head, noticesTree);
    const root = head && (await internalsOf(client).heads.latestNotices(head, own));
    if (root !== undefined && root !== own)
      await client.fetchNodes([root]).catch((error: unknown) => {
        if (!(error instanceof NoHonestServerError)) throw error;
        throw new StaleError(
          "ROLLED_BACK",
          `the servers show height ${head?.height}, but this client has seen later takedown notices; add a current server with --from, or read an old copy with another --state`,
        );
      });
    return new NoticeBoard(client, root);
  }

  /** Returns all notices, oldest first. */
  async all(): Promise<readonly Notice[]> {
    const notices: Notice[] = [];
    if (this.root === undefined) return notices;
    for await (const { after } of walkRemoteChanges(this.#client, {
      before: undefined,
      after: this.root,
    }))
      notices.push(...readNotices([...after].map(([name, entry]) => ({ name, entry }))));
    return notices.sort((a, b) => a.number - b.number);
  }

  /** Returns a lookup for the files below `TREE/path`; `undefined` if there is no notice. */
  async lookupBelow(treePath: string): Promise<TakedownLookup | undefined> {
    if (this.root === undefined) return undefined;
    const unread = new Set((await this.#client.list(this.root)).map(({ name }) => name));
    const inForce = new Map<Digest, readonly Notice[]>();
    return {
      load: async (entries) => {
        for (const entry of entries)
          if (entry?.kind === "file" && unread.delete(entry.digest))
            inForce.set(entry.digest, (await this.about(entry.digest)).filter(isInForce));
      },
      find: finderOf(inForce, treePath),
    };
  }

  /** As {@link lookupBelow}, but fetches all notices at once, so that no request reveals which content is looked up. */
  async privateLookupBelow(treePath: string): Promise<TakedownLookup["find"] | undefined> {
    const inForce = new Map<Digest, readonly Notice[]>();
    for (const notice of (await this.all()).filter(isInForce))
      inForce.set(notice.content, [...(inForce.get(notice.content) ?? []), notice]);
    return inForce.size === 0 ? undefined : finderOf(inForce, treePath);
  }

  /** Returns the first path of a change list whose new content is taken down. */
  async firstTakenDown({
    tree,
    changes,
  }: Pick<ChangeList, "tree" | "changes">): Promise<string | undefined> {
    const lookup = await this.lookupBelow(tree);
    await lookup?.load(changes.map(({ leaf }) => leaf));
    return changes.find(({ path, leaf }) => lookup?.find(path, leaf))?.path;
  }

  /** Returns the notices about some content, oldest first. */
  async about(content: Digest): Promise<readonly Notice[]> {
    const found = this.root && (await fetchDescents(this.#client, this.root, [content]));
    const entry = found?.get(content)?.entry;
    return entry?.kind === "directory" ? readNotices(await this.#client.list(entry.root)) : [];
  }

  /** As {@link about}, from the nodes that the client has fetched. Throws `MissingNodeError`. */
  aboutFetched(content: Digest): readonly Notice[] {
    const { directories } = this.#client;
    const entry = lookup(directories, this.root, [content]);
    return entry?.kind === "directory" ? readNotices(directories.list(entry.root)) : [];
  }

  /** Returns the takedowns, lifted or not, of the file with this content at `TREE/path`. */
  async covering(treePath: string, content: Digest): Promise<readonly Notice[]> {
    const at = locationOf(treePath);
    return (await this.about(content)).filter((notice) => noticeCovers(notice, at));
  }

  /** Throws TAKEN_DOWN if a notice in force covers the file with this content at `TREE/path`. */
  async refuseTakenDown(treePath: string, content: Digest): Promise<void> {
    const notice = (await this.covering(treePath, content)).find(isInForce);
    if (notice === undefined) return;
    throw new CodedError(
      "TAKEN_DOWN",
      `${treePath} was taken down by notice ${notice.number}: ${JSON.stringify(notice.reason)}; see: smalti takedown ls`,
    );
  }
}
