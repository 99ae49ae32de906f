import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import type { Login } from "./login.ts";

/** Returns the login for a host from a text in the format of `.netrc`; with `user`, only one of this user. */
export function loginIn(text: string, host: string, user = ""): Login | undefined {
  const found = parseLogins(text).find(
    (entry) =>
      (entry.host === anyHost || entry.host.toLowerCase() === host.toLowerCase()) &&
      (user === "" || entry.user === "" || entry.user === user),
  );
  if (found === undefined || found.user + found.password === "") return undefined;
  return { user: found.user === "" ? user : found.user, password: found.password };
}

function parseLogins(text: string): readonly (Login & { readonly host: string })[] {
  const logins: { host: string; user: string; password: string }[] = [];
  for (const [key, value] of pairTokens(tokenise(text))) {
    const last = logins.at(-1);
    if (key === "machine") logins.push({ host: value, user: "", password: "" });
    else if (key === "login" && last?.user === "") last.user = value;
    else if (key === "password" && last?.password === "") last.password = value;
  }
  return logins;
}

type Pair = readonly [key: string, value: string];
const anyHost = "";

/** Pairs each keyword with the token after it. `default` has no value, and matches any machine. */
function pairTokens(tokens: readonly string[]): readonly Pair[] {
  const pairs: Pair[] = [];
  for (let i = 0; i < tokens.length; i += 2) {
    if (tokens[i] === "default") pairs.push(["machine", anyHost]);
    else pairs.push([tokens[i] ?? "", tokens[i + 1] ?? ""]);
    if (tokens[i] === "default") i--;
  }
  return pairs;
}

/** Splits at white space. A token may be quoted. Skips comments, and macros, which end at an empty line. */
function tokenise(text: string): readonly string[] {
  const stripped = text
    .replace(/\r\n?/g, "\n")
    .replace(/^[ \t]*#.*$/gm, "")
    .replace(/^[ \t]*macdef[\s\S]*?(\n[ \t]*\n|$(?![\s\S]))/gm, "\n");
  return [...stripped.matchAll(/"((?:\\.|[^"\\])*)"|(\S+)/g)].map(
    ([, quoted, plain]) => plain ?? (quoted ?? "").replace(/\\(.)/g, "$1"),
  );
}

/** Reads the login for a URL from `$NETRC` or `~/.netrc`, as curl, git and pip do. */
export async function savedLogin(url: string, user?: string): Promise<Login | undefined> {
  if (!/^https?:$/.test(URL.canParse(url) ? new URL(url).protocol : "")) return undefined;
  const file = process.env["NETRC"] ?? join(homedir(), ".netrc");
  const text = await readFile(file, "utf8").catch(() => "");
  return loginIn(text.replace(/^\uFEFF/, ""), new URL(url).hostname, user);
}
