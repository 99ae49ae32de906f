import { parseJoinRequest } from "../../app/shared/genesis/index.ts";
import { jsonPart } from "../../core/base/index.ts";
import type { JoinRequest } from "../../core/committee/index.ts";
import { readSaved } from "../../io/files/index.ts";

/** Reads the request of a host that is to become a writer, from a file or a mail that may have other lines around it. */
export async function requestIn(file: string): Promise<JoinRequest> {
  return parseJoinRequest(jsonPart(await readSaved(file)), file);
}
