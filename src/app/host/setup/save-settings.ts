import { stat } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import { stringify } from "smol-toml";
import { readUserText, replaceFile } from "../../../io/files/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { parseConfig } from "../config/index.ts";

/** An address in a config file. */
export interface Setting {
  readonly table: "http" | "net" | "admin";
  readonly key: "listen" | "external";
  readonly value: string;
}

/** Changes settings in a config file, and keeps its other lines and its comments. Throws CONFIG_MALFORMED. */
export async function saveSettings(file: string, settings: readonly Setting[]): Promise<void> {
  let text = await readUserText(file);
  for (const setting of settings) {
    const { table, key, value } = setting;
    const before = parseConfig(text, file);
    text = withSetting(text, setting);
    if (!parsesTo(text, { ...before, [table]: { ...before[table], [key]: value } }))
      throw new ConfigError(
        "CONFIG_MALFORMED",
        `cannot edit ${file} automatically; set [${table}] ${key} = ${JSON.stringify(value)} there yourself`,
      );
  }
  await replaceFile(file, text, { mode: (await stat(file)).mode & 0o777 });
}

/** Handles tables with a header line. The caller detects other forms of TOML by checking the result. */
function withSetting(text: string, { table, key, value }: Setting): string {
  const assignment = stringify({ [key]: value }).trim();
  const header = new RegExp(`^[ \\t]*\\[${table}\\].*`, "m").exec(text);
  if (header === null) return `${text}\n[${table}]\n${assignment}\n`;
  const start = header.index + header[0].length;
  const [body = ""] = text.slice(start).split(/^[ \t]*\[/m);
  const old = new RegExp(`^[ \\t]*${key}\\s*=\\s*("[^"]*"|'[^']*')`, "m");
  const edited = old.test(body) ? body.replace(old, () => assignment) : `\n${assignment}${body}`;
  return text.slice(0, start) + edited + text.slice(start + body.length);
}

function parsesTo(text: string, expected: object): boolean {
  try {
    return isDeepStrictEqual(parseConfig(text, ""), expected);
  } catch {
    return false;
  }
}
