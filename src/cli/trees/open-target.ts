import {
  isLink,
  KnownMirrors,
  type LinkedMirror,
  parseLink,
  resolveTarget,
} from "../../app/client/links/index.ts";
import { type EpochTrust, type MirrorClient, StaleError } from "../../app/client/verify/index.ts";
import { delayedHead } from "../../app/client/waiting-period/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { shellQuote } from "../../core/base/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { openClient, stateDirectory } from "../lib/context.ts";
import { parseDelayedTarget } from "./delayed-target.ts";
import { trustLink } from "./link-trust.ts";
import { fetchRequestedHead, type ReadOptions, splitTarget } from "./reading.ts";

/** What a reading command works on. */
export interface OpenedTarget {
  readonly trust: EpochTrust;
  readonly client: MirrorClient;
  readonly head: VerifiedHead;
  /** Returns `head` or, if a height was requested, the newest state of one server, however old it is. */
  readonly newest: () => Promise<VerifiedHead>;
  /** `TREE/PATH`; empty for the list of trees. */
  readonly target: string;
  /** The last name in the argument. It differs from that in `target` if a symbolic link was followed. */
  readonly lastName: string;
  /** The mirror, if the argument is a link. */
  readonly linked?: LinkedMirror;
}

const lastNameOf = (path: string): string => path.split("/").findLast(Boolean) ?? "";

/** Opens a client for `TREE/PATH` or for a download link, and verifies the requested state. */
export async function openTarget(argument: string, options: ReadOptions): Promise<OpenedTarget> {
  const delayed = parseDelayedTarget(argument);
  if (delayed !== undefined) return openDelayedTarget(delayed, options);
  if (!isLink(argument)) {
    const { trust, client } = await openClient(options);
    const head = await fetchRequestedHead(client, options, argument || undefined);
    const newest = async (): Promise<VerifiedHead> =>
      options.height === undefined ? head : client.head();
    return { trust, client, head, newest, target: argument, lastName: lastNameOf(argument) };
  }
  return openLinkTarget(argument, options);
}

async function openDelayedTarget(
  { periodMs, target }: { readonly periodMs: number; readonly target: string },
  options: ReadOptions,
): Promise<OpenedTarget> {
  if (options.height !== undefined)
    throw new ConfigError(
      "USAGE",
      "a waiting period and --height both select a height; remove one of them",
    );
  const { trust, client } = await openClient(options);
  const head = await delayedHead(client, splitTarget(target).tree, periodMs);
  return {
    trust,
    client,
    head,
    newest: () => client.newestHead(),
    target,
    lastName: lastNameOf(target),
  };
}

/** Like {@link openTarget}, for an argument that must be a link. */
export async function openLinkTarget(
  argument: string,
  options: ReadOptions,
): Promise<Required<OpenedTarget>> {
  const link = parseLink(argument);
  const mount = await trustLink(link, options);
  const { trust, client } = await openClient({ ...options, linked: mount });
  const { head, tree, path } = await resolveTarget(client, {
    link,
    mount,
    height: options.height,
  }).catch((error: unknown) => {
    throw withRememberedGenesis(error, mount.mirror, options);
  });
  const isPinned = options.height !== undefined || mount.names[0]?.startsWith("@") === true;
  const target = path === "" ? tree : `${tree}/${path}`;
  return {
    trust,
    client,
    head,
    target,
    newest: mount.names[0]?.startsWith("@-")
      ? () => client.newestHead()
      : async () => (isPinned ? client.head() : head),
    linked: mount,
    lastName: lastNameOf(mount.names.join("/")),
  };
}

/** Completes the command that accepts a refounding: the user of a link has no genesis of their own. */
function withRememberedGenesis(error: unknown, mirror: string, options: ReadOptions): unknown {
  if (!(error instanceof StaleError) || error.code !== "REFOUNDED") return error;
  const state = stateDirectory(options);
  const flags = Object.entries({
    genesis: new KnownMirrors(state).fileOf(mirror),
    state,
    from: mirror,
  }).map(([flag, value]) => `--${flag} ${shellQuote(value)}`);
  return new StaleError(error.code, [error.message, ...flags].join(" "));
}
