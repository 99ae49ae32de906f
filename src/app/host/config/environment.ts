import { parse } from "smol-toml";
import * as v from "valibot";
import { ConfigError } from "../../shared/genesis/index.ts";

/** Maps each table of the config to the schemas of its settings. */
export type ConfigTables = ReadonlyMap<string, Readonly<Record<string, v.GenericSchema>>>;

/**
 * Parses a value as TOML. Falls back to the plain text if it is not TOML, or if the setting accepts only the text: a
 * directory may be named 2026.
 */
function parseSetting(text: string, setting: v.GenericSchema | undefined): unknown {
  let value: unknown;
  try {
    value = parse(`value = ${text}`)["value"];
  } catch {
    return text;
  }
  return setting !== undefined && !v.is(setting, value) && v.is(setting, text) ? text : value;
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
    const [, table = "", key = ""] =
      /^smalti_([a-z]+)_([a-z0-9_]+)$/.exec(name.toLowerCase()) ?? [];
    const settings = tables.get(table);
    if (settings === undefined || text === undefined) continue;
    if (!(key in settings) && isKubernetesVariable(key, text)) continue;
    if (!(key in settings))
      throw new ConfigError(
        "CONFIG_MALFORMED",
        `the environment sets ${name}, but there is no setting ${table}.${key}`,
      );
    merged[table] = {
      ...(merged[table] as object | undefined),
      [key]: parseSetting(text, settings[key]),
    };
  }
  return merged;
}
