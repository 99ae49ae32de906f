import { readFile } from "node:fs/promises";
import { decodeTextFile } from "../../core/base/index.ts";

/**
 * Reads a text file that a user wrote or saved with an editor. Throws BAD_ENCODING, and the errors of the file system.
 */
export async function readUserText(path: string): Promise<string> {
  return decodeTextFile(await readFile(path), path);
}

/** Reads signed text, and converts CRLF back to LF in case an editor changed it. Errors as for {@link readUserText}. */
export async function readSignedText(path: string): Promise<string> {
  return (await readUserText(path)).replaceAll("\r\n", "\n");
}
