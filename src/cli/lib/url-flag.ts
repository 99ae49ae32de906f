import { ConfigError } from "../../app/shared/genesis/index.ts";

/** Checks the URL of a host's HTTP service. Throws USAGE. */
export function checkUrlFlag(url: string, flag: string): void {
  if (!URL.canParse(url) || !/^https?:$/.test(new URL(url).protocol) || /[?#]/.test(url))
    throw new ConfigError("USAGE", `${flag} takes a URL like http://host.example:8080, not ${url}`);
}
