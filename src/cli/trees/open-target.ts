import {
  isLink,
  KnownMirrors,
  type LinkedMirror,
  parseLink,
  resolveTarget,
} from "../../app/client/links/index.ts";
import { type EpochTrust, StaleError } from "../../app/client/verify/index.ts";
import { openView, type VerifiedView } from "../../app/client/view/index.ts";
import { shellQuote } from "../../core/base/index.ts";
import { openClient, stateDirectory } from "../lib/context.ts";
import { trustLink } from "./link-trust.ts";
import type { ReadOptions } from "./reading.ts";

/** What a reading command works on. */
export interface OpenedTarget {
  readonly trust: EpochTrust;
  readonly view: VerifiedView;
  /** The mirror, if the argument is a link. */
  readonly linked?: LinkedMirror;
}

/** Opens a client for `TREE/PATH` or for a download link, and verifies the requested state. */
export async function openTarget(argument: string, options: ReadOptions): Promise<OpenedTarget> {
  if (isLink(argument)) return openLinkTarget(argument, options);
  const { trust, client } = await openClient(options);
  return { trust, view: await openView(client, argument, options) };
}

/** Like {@link openTarget}, for an argument that must be a link. */
export async function openLinkTarget(
  argument: string,
  options: ReadOptions & { readonly skipsDelay?: boolean },
): Promise<Required<OpenedTarget>> {
  const link = parseLink(argument);
  const mount = await trustLink(link, options);
  const { trust, client } = await openClient({ ...options, linked: mount });
  const view = await resolveTarget(client, { link, mount }, options).catch((error: unknown) => {
    throw withRememberedGenesis(error, mount.mirror, options);
  });
  return { trust, view, linked: mount };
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
