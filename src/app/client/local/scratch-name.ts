import { sha256Text } from "../../../core/crypto/index.ts";

/** No tree can have a name with DEL, but file systems allow it, even FAT and NTFS. */
const prefix = ".smalti-part\x7f";

/** Returns a name for unfinished files, which differs for each `purpose`. */
export function scratchName(purpose = ""): string {
  return purpose === "" ? prefix : prefix + sha256Text(purpose).slice(0, 16);
}

/** Whether {@link scratchName} may have made a name. */
export function isScratchName(name: string): boolean {
  return name.startsWith(prefix);
}
