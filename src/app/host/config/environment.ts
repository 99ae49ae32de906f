import { parse } from "smol-toml";
import * as v from "valibot";
import { ConfigError, issueText } from "../../shared/genesis/index.ts";

/** Maps each table of the config to the schemas of its settings. */
export type ConfigTables = ReadonlyMap<string, Readonly<Record<string, v.GenericSchema>>>;

/**
 * Returns the first reading of a variable that its setting accepts: TOML, the plain text (a directory may be named 2026),
 * or a list with commas. An empty one that the setting cannot take counts as unset.
 */
function parseSetting(name: string, text: string, setting: v.GenericSchema): readonly unknown[] {
  const toml = parseToml(text);
  const list = /^\s*\[.*"/.test(text) ? [] : [text.split(/[,\s]+/).filter(Boolean)];
  const value = [...toml, text, ...list].find((reading) => v.is(setting, reading));
  if (value !== undefined) return [value];
  if (text.trim() === "") return [];
  const { issues = [] } = v.safeParse(
    setting,
    [...toml, ...(v.is(setting, []) ? list : []), text][0],
  );
  throw new ConfigError(
    "CONFIG_MALFORMED",
    `the environment variable ${name}: ${issueText(issues)}`,
  );
}

function parseToml(text: string): readonly unknown[] {
  try {
    return [parse(`value = ${text}`)["value"]];
  } catch {
    return [];
  }
}

/** Whether Kubernetes injects this variable for a service, such as SMALTI_HTTP_PORT=tcp://… for `smalti-http`. */
function isKubernetesVariable(key: string, value: string): boolean {
  if (/(^|_)port$/.test(key) && /^(tcp|udp|sctp):\/\//.test(value)) return true;
  return /(^|_)(service_(host|port(_\w+)?)|port_\d+_(tcp|udp|sctp)(_(proto|port|addr))?)$/.test(
    key,
  );
}

/** Overrides settings with environment variables `SMALTI_<TABLE>_<KEY>`, e.g. SMALTI_HTTP_LISTEN. */
export function withEnvironment(
  input: Record<string, unknown>,
  {
    environment,
    tables,
  }: { readonly environment: NodeJS.ProcessEnv; readonly tables: ConfigTables },
): Record<string, unknown> {
  const merged = structuredClone(input);
  for (const [name, text] of Object.entries(environment)) {
    // `log_witnesses` also begins with the table `log`.
    const table =
      [...tables.keys()]
        .sort()
        .findLast((one) => name.toLowerCase().startsWith(`smalti_${one}_`)) ?? "";
    const key = name.toLowerCase().slice(`smalti_${table}_`.length);
    const settings = tables.get(table);
    if (settings === undefined || text === undefined) continue;
    const setting = Object.hasOwn(settings, key) ? settings[key] : undefined;
    if (setting === undefined && isKubernetesVariable(key, text)) continue;
    if (setting === undefined)
      throw new ConfigError(
        "CONFIG_MALFORMED",
        `the environment sets ${name}, but there is no setting ${table}.${key}`,
      );
    const entries = parseSetting(`${name} (${table}.${key})`, text, setting).map((value) => [
      key,
      value,
    ]);
    merged[table] = { ...(merged[table] as object | undefined), ...Object.fromEntries(entries) };
  }
  return merged;
}
