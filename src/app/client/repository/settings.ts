import * as v from "valibot";
import { CodedError } from "../../../core/base/index.ts";
import { foreignIndexError, type RepositoryView } from "../../shared/packages/index.ts";
import { type RepositorySettings, settingsPath } from "../../shared/repository-layout/index.ts";

const line = v.optional(
  v.pipe(
    v.string(),
    v.regex(/^(?!\s)\P{C}{0,200}(?<!\s)$/u, "must be one line of at most 200 characters"),
  ),
);
const architecture = v.pipe(
  v.string(),
  v.regex(/^[a-z0-9][a-z0-9-]{0,31}$/, "must be names such as amd64"),
);
const fingerprint = v.optional(v.pipe(v.string(), v.regex(/^[0-9A-F]{16,64}$/)));
const schema = v.strictObject({
  origin: line,
  label: line,
  description: line,
  architectures: v.optional(v.pipe(v.array(architecture), v.minLength(1), v.maxLength(64))),
  gpgKey: fingerprint,
  gpgSubkey: fingerprint,
  adoptedKey: fingerprint,
});

/** Returns the settings of a repository. Throws FOREIGN_INDEX. */
export async function readSettings(view: RepositoryView): Promise<RepositorySettings> {
  const text = (await view.read(settingsPath))?.toString() ?? "{}";
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  if (!parsed.success) throw foreignIndexError(settingsPath);
  return parsed.output;
}

/** Returns the content of their file. Throws USAGE. */
export function encodeSettings(settings: RepositorySettings): Buffer {
  const parsed = v.safeParse(schema, settings);
  if (parsed.success) return Buffer.from(`${JSON.stringify(parsed.output, null, 1)}\n`);
  const [issue] = parsed.issues;
  throw new CodedError("USAGE", `the setting ${String(issue.path?.[0].key)} ${issue.message}`);
}
