import type { Entry } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import {
  AbsentError,
  internalsOf,
  isNewNetwork,
  type MirrorClient,
  NoHonestServerError,
  NoticeBoard,
  NotKeptError,
} from "../verify/index.ts";
import { delayedHead } from "../waiting-period/index.ts";
import { parseDelayedTarget, splitTarget } from "./parse-target.ts";

/** Which state to read, and how. */
export interface ViewOptions {
  /** An earlier height. Default: the newest. */
  readonly height?: number | undefined;
  /** Whether to request files that are taken down too. A mirror that ignores notices may have them. */
  readonly ignoreTakedowns?: boolean | undefined;
}

/** A state, and the newest one if it was needed to select it. */
export interface SelectedState {
  readonly head: VerifiedHead;
  readonly newest?: VerifiedHead | undefined;
}

interface ViewFields extends SelectedState, Pick<ViewOptions, "ignoreTakedowns"> {
  readonly target: string;
  /** The target as the user wrote it, if symbolic links in it were followed. */
  readonly requested?: string;
}

/** A target in a verified state. Its client enforces the age limit and the witness policy. */
export class VerifiedView {
  readonly client: MirrorClient;
  readonly head: VerifiedHead;
  /** `TREE/PATH`; empty for the list of trees. */
  readonly target: string;
  readonly tree: string;
  readonly path: string;
  /** The last name in what the user wrote. */
  readonly name: string;
  readonly #ignoresTakedowns: boolean;
  #newest: VerifiedHead | undefined;
  #notices: NoticeBoard | undefined;

  constructor(
    client: MirrorClient,
    { head, newest, target, requested = target, ignoreTakedowns }: ViewFields,
  ) {
    this.client = client;
    this.head = head;
    this.target = target;
    const { tree, path } = splitTarget(target.replace(/\/+$/, ""));
    this.tree = tree;
    this.path = path;
    this.name = requested.split("/").findLast(Boolean) ?? "";
    this.#ignoresTakedowns = ignoreTakedowns === true;
    this.#newest = newest;
  }

  /** Returns the newest state. For a pinned height it may be of any age, so that a network that has ended stays readable. */
  async newest(): Promise<VerifiedHead> {
    this.#newest ??= await internalsOf(this.client).heads.latest();
    return this.#newest.height < this.head.height ? this.head : this.#newest;
  }

  /** Returns the notices that a download follows: those of the newest state, whichever height it reads. */
  async notices(): Promise<NoticeBoard> {
    this.#notices ??= await NoticeBoard.open(
      this.client,
      this.#ignoresTakedowns ? undefined : await this.newest(),
    );
    return this.#notices;
  }

  /** Returns the target's entry, for a listing or a comparison: a takedown hides no name or digest. Throws NOT_FOUND. */
  describe(): Promise<Entry> {
    return this.client.entry(this.head, this.tree, this.path);
  }

  /** Returns the target's entry, in order to fetch its content. Throws NOT_FOUND, TAKEN_DOWN. */
  async open(): Promise<Entry> {
    const entry = await this.describe();
    if (entry.kind === "file")
      await (await this.notices()).refuseTakenDown(this.target, entry.digest);
    return entry;
  }

  /** Like {@link open}, for a target that must be a file. */
  async openFile(): Promise<Extract<Entry, { kind: "file" }>> {
    const entry = await this.open();
    if (entry.kind !== "file")
      throw new AbsentError(`${this.target} is a ${entry.kind}, not a file`);
    return entry;
  }
}

/** Returns the view of all trees at a state. `newest` is the state whose notices apply. */
export function viewOfState(
  client: MirrorClient,
  head: VerifiedHead,
  newest: VerifiedHead = head,
): VerifiedView {
  return new VerifiedView(client, { head, newest, target: "" });
}

/** Opens `TREE/PATH`, or `@-7d/TREE/PATH` with a waiting period. */
export async function openView(
  client: MirrorClient,
  argument: string,
  { height, ignoreTakedowns }: ViewOptions,
): Promise<VerifiedView> {
  const { target = argument, periodMs } = parseDelayedTarget(argument) ?? {};
  if (periodMs !== undefined && height !== undefined)
    throw new ConfigError(
      "USAGE",
      "a waiting period and --height both select a height; remove one of them",
    );
  const state = await selectState(client, target, { height, periodMs });
  return new VerifiedView(client, { ...state, target, ignoreTakedowns });
}

/** Verifies the state at a height, or the one that a waiting period selects for a target, or else the newest. */
export async function selectState(
  client: MirrorClient,
  target: string,
  {
    height,
    periodMs,
  }: { readonly height?: number | undefined; readonly periodMs?: number | undefined },
): Promise<SelectedState> {
  if (height !== undefined) {
    // This comes first, because it may reveal an epoch in which that height names another state.
    const latest = await internalsOf(client)
      .heads.latest()
      .catch(() => undefined);
    return { head: await client.head(height), ...(latest && { newest: latest }) };
  }
  const newest = await client
    .newestHead(periodMs === undefined && target !== "" ? { prefetch: target } : {})
    .catch(async (error: unknown) => {
      // No signature proves this, so it keeps the code of a failure.
      const isEmpty =
        error instanceof NotKeptError && error.lies.length === 0 && (await isNewNetwork(client));
      throw isEmpty
        ? new NoHonestServerError(
            "a state: they report that nothing is published yet",
            [],
            ["to begin: smalti publish DIR TREE"],
          )
        : error;
    });
  if (periodMs === undefined) return { head: newest, newest };
  return {
    head: await delayedHead(client, splitTarget(target).tree, { newest, periodMs }),
    newest,
  };
}
