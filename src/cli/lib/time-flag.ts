import { ConfigError } from "../../app/shared/genesis/index.ts";

/** Reads a time in the future with its zone, such as `2027-01-05T14:00Z`, into POSIX milliseconds. */
export function futureTime(
  flag: string,
  { withinMs, within }: { readonly withinMs: number; readonly within: string },
): (text: string) => number {
  return (text) => {
    const hasZone = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text);
    const day = text.slice(0, 10);
    const midnight = Date.parse(`${day}T00:00Z`);
    // JavaScript parses 30 February as a day in March.
    const isDay = midnight > 0 && new Date(midnight).toISOString().startsWith(day);
    const ms = hasZone && isDay ? Date.parse(text) : Number.NaN;
    if (ms > Date.now() && ms < Date.now() + withinMs) return ms;
    throw new ConfigError(
      "USAGE",
      `${flag} takes a time within the next ${within}, with a time zone, such as ${new Date(Date.now() + 600_000).toISOString()}; not ${text}`,
    );
  };
}
