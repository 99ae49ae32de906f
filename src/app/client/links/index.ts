/**
 * Download links: `https://mirror.example/TREE/PATH#smalti=ID`. The mirror supplies the genesis, and the identity in the
 * link authenticates it. Start with `open-link.ts`, which takes the three steps: `parse-link.ts`, `find-mirror.ts` and
 * `link-target.ts`. `known-mirrors.ts` remembers each mirror's network, for links without an identity.
 */

export { findMirror, type LinkedMirror, serversFor } from "./find-mirror.ts";
export { KnownMirrors } from "./known-mirrors.ts";
export { resolveTarget, writableTarget } from "./link-target.ts";
export {
  type LinkOptions,
  type OpenedLink,
  openLink,
  openLinkView,
  readLink,
} from "./open-link.ts";
export { isLink, type Link, parseLink } from "./parse-link.ts";
