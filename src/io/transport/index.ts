/**
 * The links between writers: mutually authenticated TLS 1.3 connections that carry length-prefixed
 * frames, with back-pressure and reconnection. Read `links.ts` (`Links`) first. `frames.ts` has the
 * framing, `liveness.ts` detects dead links, and `certificate.ts` creates the self-signed certificate
 * for a host's key.
 */

export { Links, openLinks } from "./links.ts";
