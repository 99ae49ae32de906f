import { readFile } from "node:fs/promises";
import { savedText } from "../../core/base/index.ts";

/**
 * Reads a text file that a user wrote or saved with an editor. Throws BAD_ENCODING, and the errors of the file system.
 */
export async function readSaved(path: string): Promise<string> {
  return savedText(await readFile(path), path);
}

/** Reads signed text, and converts CRLF back to LF in case an editor changed it. Errors as for {@link readUserText}. */
export async function readLines(path: string): Promise<string> {
  return (await readSaved(path)).replaceAll("\r\n", "\n");
}
