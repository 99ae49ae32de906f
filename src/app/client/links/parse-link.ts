import { type Digest, isDigest } from "../../../core/base/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { extractCredentials } from "../../shared/http/index.ts";

/** One way to divide the URL of a link into a mirror and a path on it. */
export interface Mount {
  /** Base URL, without a trailing slash. */
  readonly mirror: string;
  /** The decoded names in the path of `mirror`, and those after it. */
  readonly prefix: readonly string[];
  readonly names: readonly string[];
}

/** A parsed download link. */
export interface Link {
  readonly origin: string;
  readonly identity: Digest | undefined;
  /** Shortest prefix first. There is only one if the link states its prefix. */
  readonly mounts: readonly Mount[];
}

/** Longest path prefix that is searched for a mirror, in names. Each costs a request. */
const prefixNamesMax = 8;

/** Whether an argument is meant as a link. No tree has a colon in its name. */
export function isLink(text: string): boolean {
  return /^\s*[a-z][a-z0-9+.-]*:\/\//i.test(text);
}

/** The message omits the link, which may contain a password. */
const invalid = (reason: string): ConfigError =>
  new ConfigError(
    "USAGE",
    `${reason}; a link has the form 'https://mirror.example/TREE/PATH#smalti=ID'`,
  );

/** Parses a link. Credentials in it are sent with all later requests to its origin. Throws USAGE. */
export function parseLink(text: string): Link {
  if (!/^\s*https?:\/\//i.test(text) || !URL.canParse(text))
    throw invalid("the link is not an HTTP or HTTPS URL");
  // Mail programs encode the fragment.
  const url = new URL(
    text.replace(
      /%23smalti(?:=|%3D)([0-9a-f]{64})(?=$|[&%#])([^#]*)$/i,
      (_, id: string, rest: string) => `#smalti=${id}${rest.replace(/^%26base(=|%3D)/i, "&base=")}`,
    ),
  );
  if (url.search !== "") throw invalid("the link has a query (write a ? in a name as %3F)");
  const { identity, base } = parseFragment(url.hash);
  extractCredentials(new URL("/", url).href);
  const segments = url.pathname.split("/").filter(Boolean);
  const names = segments.map(decodeName);
  if (names.some((name) => name.includes("/")))
    throw invalid("a name in the link contains %2F (write it as /)");
  const mountAt = (depth: number): Mount => ({
    mirror: [url.origin, ...segments.slice(0, depth)].join("/"),
    prefix: names.slice(0, depth),
    names: names.slice(depth),
  });
  if (base?.some((name, i) => name !== names[i]))
    throw invalid("the path of the link does not begin with its base");
  // A mirror must not be able to drop a pinned height by claiming it as its prefix.
  const pinAt = names.findIndex((name) => name.startsWith("@"));
  const length = 1 + Math.min(pinAt < 0 ? names.length : pinAt, prefixNamesMax);
  const mounts = base ? [mountAt(base.length)] : Array.from({ length }, (_, i) => mountAt(i));
  return { origin: url.origin, identity, mounts };
}

function parseFragment(hash: string): {
  readonly identity: Digest | undefined;
  readonly base: readonly string[] | undefined;
} {
  if (hash === "") return { identity: undefined, base: undefined };
  const [, digits, base] = /^#smalti=([^&]*)(?:&base=([^&]*))?$/.exec(hash) ?? [];
  if (digits === undefined)
    throw invalid("the link has an unknown fragment (write a # in a name as %23)");
  const identity = digits.toLowerCase();
  if (!isDigest(identity))
    throw invalid("the identity in the link is not 64 hex digits: copy the whole link");
  return { identity, base: base?.split("/").filter(Boolean).map(decodeName) };
}

function decodeName(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid("the path of the link is not percent-encoded UTF-8 (write a % in a name as %25)");
  }
}
