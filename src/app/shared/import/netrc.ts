import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import type { Login } from "./login.ts";

/** Returns the login for a host from a text in the format of `.netrc`; with `user`, only one of this user. */
export function loginIn(text: string, host: string, user = ""): Login | undefined {
  const found = loginsIn(text).find(
    (one) =>
      (one.host === anyHost || one.host.toLowerCase() === host.toLowerCase()) &&
      (user === "" || one.user === "" || one.user === user),
  );
  if (found === undefined || found.user + found.password === "") return undefined;
  return { user: found.user === "" ? user : found.user, password: found.password };
}

function loginsIn(text: string): readonly (Login & { readonly host: string })[] {
  const logins: { host: string; user: string; password: string }[] = [];
  for (const [key, value] of pairsOf(wordsOf(text))) {
    const last = logins.at(-1);
    if (key === "machine") logins.push({ host: value, user: "", password: "" });
    else if (key === "login" && last?.user === "") last.user = value;
    else if (key === "password" && last?.password === "") last.password = value;
  }
  return logins;
}

type Pair = readonly [key: string, value: string];
const anyHost = "";

/** Pairs each keyword with the word after it. `default`, which stands alone, is a machine of any name. */
function pairsOf(words: readonly string[]): readonly Pair[] {
  const pairs: Pair[] = [];
  for (let i = 0; i < words.length; i += 2) {
    if (words[i] === "default") pairs.push(["machine", anyHost]);
    else pairs.push([words[i] ?? "", words[i + 1] ?? ""]);
    if (words[i] === "default") i--;
  }
  return pairs;
}

/** Splits at blanks. A word may be quoted. Comments and macros, which end at an empty line, are left out. */
function wordsOf(text: string): readonly string[] {
  const bare = text
    .replace(/\r\n?/g, "\n")
    .replace(/^[ \t]*#.*$/gm, "")
    .replace(/^[ \t]*macdef[\s\S]*?(\n[ \t]*\n|$(?![\s\S]))/gm, "\n");
  return [...bare.matchAll(/"((?:\\.|[^"\\])*)"|(\S+)/g)].map(
    ([, quoted, plain]) => plain ?? (quoted ?? "").replace(/\\(.)/g, "$1"),
  );
}

/** Reads the login for an address from `$NETRC` or `~/.netrc`, as curl, git and pip do. */
export async function savedLogin(url: string, user?: string): Promise<Login | undefined> {
  if (!/^https?:$/.test(URL.canParse(url) ? new URL(url).protocol : "")) return undefined;
  const file = process.env["NETRC"] ?? join(homedir(), ".netrc");
  const text = await readFile(file, "utf8").catch(() => "");
  return loginIn(text.replace(/^\uFEFF/, ""), new URL(url).hostname, user);
}
