import { encodePath } from "../../../core/base/index.ts";

/** What a download link names. */
export interface LinkParts {
  /** Base URL of a mirror. It may have a path prefix. */
  readonly mirror: string;
  /** Identity of the network: `network.group`. */
  readonly identity: string;
  /** `TREE` or `TREE/PATH`, not percent-encoded. Default: the list of trees. */
  readonly target?: string | undefined;
  /** Default: whichever height is the newest when the link is used. */
  readonly height?: number | undefined;
}

/**
 * Returns a download link, `https://mirror.example/TREE/PATH#smalti=ID`. It contains no credentials and no quotes, so it
 * is safe between single quotes in a shell. Throws TypeError if `mirror` is not a URL.
 */
export function formatLink({ mirror, identity, target = "", height }: LinkParts): string {
  const { origin, pathname } = new URL(mirror);
  const prefix = pathname.replace(/\/+$/, "").replaceAll("&", "%26");
  const pin = height === undefined ? "" : `/@${height}`;
  const path = encodePath(target).replace(/^%40/, "@");
  // Otherwise the mirror would decide where its prefix ends and the name of the tree begins.
  const base = prefix === "" ? "" : `&base=${prefix}`;
  return `${origin}${prefix}${pin}/${path}#smalti=${identity}${base}`.replaceAll("'", "%27");
}
