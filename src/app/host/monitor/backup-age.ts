import { readdir, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { codeOf, hasCode } from "../../../core/base/index.ts";
import { ignoreAbsent } from "../../../io/files/index.ts";
import type { Symptom } from "../../shared/health/index.ts";

/** Compares the time of `config/backed-up`, which the operator touches, with that of a writer's keys. */
export async function backupSymptoms(keysDirectory: string): Promise<readonly Symptom[]> {
  try {
    const { mtimeMs } = await stat(join(dirname(keysDirectory), "backed-up"));
    const names = (await readdir(keysDirectory)).filter((name) =>
      /(^|-)(node|block|cosign)\.json$/.test(name),
    );
    const keys = await Promise.all(
      names.map((name) => stat(join(keysDirectory, name)).catch(ignoreAbsent)),
    );
    if (keys.every((key) => (key?.mtimeMs ?? 0) <= mtimeMs)) return [];
    return [
      {
        code: "backup-outdated",
        evidence: `the backup of ${new Date(mtimeMs).toISOString()} is older than its keys, so it could not start from it`,
      },
    ];
  } catch (error) {
    const cause = hasCode(error, "ENOENT") ? "none is recorded" : codeOf(error);
    return [{ code: "backup-unknown", evidence: `the age of its backup is unknown (${cause})` }];
  }
}
