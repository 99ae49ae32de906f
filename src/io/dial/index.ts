/**
 * Opens TCP connections to host names that have several addresses, some of which may be unreachable.
 * `dial` races them as RFC 8305 (Happy Eyeballs) describes. The HTTP client and the links between
 * writers both use it. `resolver` looks up names. `originOf` groups the addresses of incoming connections.
 * `trustedAuthorities` has the certificates against which HTTPS servers are verified.
 */

export { authorityAdvice, trustedAuthorities } from "./authorities.ts";
export { chooseAddress, type DialOptions, dial } from "./dial.ts";
export { originOf } from "./origin.ts";
export { type Resolve, resolver, toLookupFunction } from "./resolver.ts";
