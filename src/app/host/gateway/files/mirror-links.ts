import type { FastifyReply, FastifyRequest } from "fastify";
import type { Digest } from "../../../../core/base/index.ts";
import type { FilePieces } from "../api/piece-hashes.ts";
import { memoise } from "../memoise.ts";
import { baseUrlFor, referenceTo } from "../references.ts";
import type { TreeHost } from "./tree-host.ts";

/** The number of mirrors in one `Link` header. */
const linkedMirrorsMax = 4;

/** A file that other mirrors serve too. */
interface MirroredFile {
  /** Path of its URL, as the client sent it. */
  readonly rawPath: string;
  readonly name: string;
  readonly digest: Digest;
  readonly size: number;
}

interface RequestContext {
  readonly host: Pick<TreeHost, "externalUrl">;
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
}

/** Escapes what a header cannot carry. The URL of a writer may have any character except white space. */
const headerUrl = memoise(64, (url: string) => url.replace(/[^!-~]+/g, encodeURIComponent));

/** Returns a `Link` header with other mirrors of a file (RFC 6249) and its metalink (RFC 5854). */
export function linkHeader(
  mirrors: readonly string[],
  { rawPath, host }: Pick<MirroredFile, "rawPath"> & Pick<RequestContext, "host">,
): string {
  const duplicates = mirrors
    .slice(0, linkedMirrorsMax)
    .map((mirror, i) => `<${headerUrl(mirror)}${rawPath}>; rel=duplicate; pri=${i + 1}`);
  const to = referenceTo(`${rawPath}.meta4`, { from: rawPath, host });
  const metalink = `<${to}>; rel=describedby; type="application/metalink4+xml"`;
  return [...duplicates, metalink].join(", ");
}

function escapeXml(text: string): string {
  return text
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replaceAll('"', "&quot;");
}

/** Returns the URLs of a file: first on this host, then on the other mirrors. */
function fileUrls(
  { host, request }: RequestContext,
  mirrors: readonly string[],
  rawPath: string,
): readonly string[] {
  const ownBase = baseUrlFor(host, request);
  const bases = [
    ...(ownBase === undefined ? [] : [ownBase]),
    ...mirrors.filter((mirror) => mirror !== ownBase),
  ];
  return bases.map((base) => `${base}${rawPath}`);
}

/** Sends the metalink of a file (RFC 5854): its digests and URLs. */
export function sendMetalink(
  context: RequestContext,
  mirrors: readonly string[],
  {
    rawPath,
    name,
    digest,
    size,
    pieces,
  }: MirroredFile & { readonly pieces: FilePieces | undefined },
): FastifyReply {
  const hashes = pieces?.sha256.map((hash) => `      <hash>${hash}</hash>`) ?? [];
  const parts =
    pieces === undefined
      ? []
      : [`    <pieces length="${pieces.length}" type="sha-256">`, ...hashes, "    </pieces>"];
  const urls = fileUrls(context, mirrors, rawPath).map(
    (url, i) => `    <url priority="${i + 1}">${escapeXml(url)}</url>`,
  );
  return context.reply
    .header("cache-control", "max-age=60")
    .type("application/metalink4+xml")
    .send(
      [
        '<?xml version="1.0" encoding="UTF-8"?>',
        '<metalink xmlns="urn:ietf:params:xml:ns:metalink">',
        "  <generator>smalti</generator>",
        `  <file name="${escapeXml(name)}">`,
        `    <size>${size}</size>`,
        `    <hash type="sha-256">${digest}</hash>`,
        ...parts,
        ...urls,
        "  </file>",
        "</metalink>",
        "",
      ].join("\n"),
    );
}

/** Responds to `?mirrorlist`: digest and URLs of a file as JSON, for people and scripts. */
export function sendMirrorList(
  context: RequestContext,
  mirrors: readonly string[],
  { rawPath, digest, size }: MirroredFile,
): FastifyReply {
  return context.reply
    .header("cache-control", "max-age=60")
    .send({ path: rawPath, size, sha256: digest, urls: fileUrls(context, mirrors, rawPath) });
}

/** Redirects the client to a random one of these mirrors. Returns `undefined` if there is none. */
export function redirectToMirror(
  { host, reply }: Pick<RequestContext, "host" | "reply">,
  mirrors: readonly string[],
  rawPath: string,
): FastifyReply | undefined {
  const mirror = mirrors[Math.floor(Math.random() * mirrors.length)];
  if (mirror === undefined) return undefined;
  return reply
    .header("cache-control", "private, no-cache")
    .header("link", linkHeader(mirrors, { rawPath, host }))
    .redirect(`${headerUrl(mirror)}${rawPath}`, 302);
}
