import { codeOf } from "../../../core/base/index.ts";
import { ConfigError } from "../genesis/index.ts";

/** Throws CONFIG_UNREADABLE unless an error says that a file does not exist. */
export function throwUnlessMissing(path: string, error: unknown): void {
  const code = codeOf(error);
  if (code !== "ENOENT" && code !== "ENOTDIR")
    throw new ConfigError(
      "CONFIG_UNREADABLE",
      `${path} cannot be read (${code}); fix its permissions, or run as its owner`,
    );
}
