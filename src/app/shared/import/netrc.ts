import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import type { Login } from "./login.ts";

/** Returns the login for a host from a text in the format of `.netrc`; with `user`, only one of this user. */
export function loginIn(text: string, host: string, user = ""): Login | undefined {
  const found = parseLogins(text).find(
    (entry) =>
      (entry.host === undefined || entry.host.toLowerCase() === host.toLowerCase()) &&
      (user === "" || entry.user === "" || entry.user === user),
  );
  if (found === undefined || found.user + found.password === "") return undefined;
  return { user: found.user === "" ? user : found.user, password: found.password };
}

/** One token: a comment, a macro, which ends at an empty line, `default`, a keyword with its value, or any other word. */
const tokens =
  /#.*|macdef\s[\s\S]*?(?:\n[ \t]*\n|$)|(default)(?!\S)|(machine|login|password|account)\s+(?:"((?:\\.|[^"\\])*)"|(\S+))|\S+/gi;

/** The entry for any machine has no host. */
function parseLogins(text: string): readonly (Login & { readonly host?: string })[] {
  const logins: { host?: string; user: string; password: string }[] = [];
  for (const [, any, word, quoted = "", plain] of text.replace(/\r\n?/g, "\n").matchAll(tokens)) {
    const [key, last] = [(any ?? word)?.toLowerCase(), logins.at(-1) ?? { ...noLogin }];
    const value = plain ?? quoted.replace(/\\(.)/g, "$1");
    if (key === "default") logins.push({ ...noLogin });
    else if (key === "machine") logins.push({ ...noLogin, host: value });
    else if (key === "login") last.user ||= value;
    else if (key === "password") last.password ||= value;
  }
  return logins;
}

const noLogin: Login = { user: "", password: "" };

/** Reads the login for a URL from `$NETRC` or `~/.netrc`, as curl, git and pip do. */
export async function savedLogin(url: string, user?: string): Promise<Login | undefined> {
  if (!/^https?:$/.test(URL.canParse(url) ? new URL(url).protocol : "")) return undefined;
  const file = process.env["NETRC"] ?? join(homedir(), ".netrc");
  const text = await readFile(file, "utf8").catch(() => "");
  return loginIn(text.replace(/^\uFEFF/, ""), new URL(url).hostname, user);
}
