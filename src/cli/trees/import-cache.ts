import { access, constants, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../../core/base/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";

/** Runs an import with its directory for fetched files. Without `--cache` and a writable home, that is a temporary one. */
export async function withImportCache(
  flags: CommonOptions & { readonly cache?: string },
  work: (cache: string) => Promise<void>,
): Promise<void> {
  if (flags.cache !== undefined) return work(flags.cache);
  const cache = join(homeDirectory(flags), "import");
  try {
    await mkdir(cache, { recursive: true, mode: 0o700 });
    await access(cache, constants.W_OK);
  } catch (error) {
    printStderr(
      `smalti: cannot write ${cache} (${codeOf(error)}), so fetched files are not kept for the next import; choose a directory with --cache`,
    );
    return withTemporaryDirectory("the fetched files", work);
  }
  return work(cache);
}
