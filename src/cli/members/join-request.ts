import { parseJoinRequest } from "../../app/shared/genesis/index.ts";
import { jsonPart } from "../../core/base/index.ts";
import type { JoinRequest } from "../../core/committee/index.ts";
import { readSaved } from "../../io/files/index.ts";

/** Reads a host's request to become a writer from a file. The file may have other lines around it, as an email does. */
export async function requestIn(file: string): Promise<JoinRequest> {
  return parseJoinRequest(jsonPart(await readSaved(file)), file);
}
