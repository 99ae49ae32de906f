import { parseJoinRequest } from "../../app/shared/genesis/index.ts";
import { extractJsonObject } from "../../core/base/index.ts";
import type { JoinRequest } from "../../core/committee/index.ts";
import { readUserText } from "../../io/files/index.ts";

/** Reads a host's request to become a writer from a file. The file may have other lines around it, as an email does. */
export async function readJoinRequestFile(file: string): Promise<JoinRequest> {
  return parseJoinRequest(extractJsonObject(await readUserText(file)), file);
}
