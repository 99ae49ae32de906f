import { access } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import type { PublicKey } from "../../../core/base/index.ts";
import { readSecret } from "../../../io/files/index.ts";
import {
  type BlobStoreOptions,
  openS3Bucket,
  type S3Credentials,
} from "../../../io/storage/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { Config, Home } from "../config/index.ts";

const keysFile = v.object({
  accessKeyId: v.string(),
  secretAccessKey: v.string(),
  sessionToken: v.optional(v.string()),
});

/**
 * Returns where the configuration stores a host's content: on disk, or in an S3 bucket with a cache on disk. Throws
 * CONFIG_MALFORMED, KEY_UNSAFE.
 */
export async function blobStoreOptions(
  { blobs, http }: Config,
  home: Home,
  nodeKey: PublicKey,
): Promise<BlobStoreOptions> {
  const { s3, cache: cacheBytes, recipes: hasRecipes } = blobs;
  if (s3 === undefined) return { hasRecipes, isShared: http.sendfile };
  if (http.sendfile)
    throw new ConfigError(
      "CONFIG_MALFORMED",
      "a proxy cannot send files from the cache of a bucket; remove [http] sendfile or [blobs.s3]",
    );
  const keys = (): Promise<S3Credentials> => loadCredentials(home);
  // Reports missing credentials at startup.
  await keys();
  const { prefix = `${nodeKey.slice(0, 16)}/` } = s3;
  return { hasRecipes, cacheBytes, owner: nodeKey, bucket: openS3Bucket({ ...s3, prefix, keys }) };
}

/**
 * Reads the bucket's credentials from the usual environment variables, or else from a file of the host. Another program
 * may replace the file when temporary credentials expire.
 */
async function loadCredentials({ keysDirectory }: Home): Promise<S3Credentials> {
  const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = process.env;
  if (accessKey && secretKey)
    return { accessKey, secretKey, sessionToken: process.env["AWS_SESSION_TOKEN"] || undefined };
  const path = join(keysDirectory, "s3.json");
  const exists = await access(path).then(
    () => true,
    () => false,
  );
  if (!exists)
    throw new ConfigError(
      "CONFIG_MALFORMED",
      `[blobs] s3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment, or ${path} with {"accessKeyId": "…", "secretAccessKey": "…"}`,
    );
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), keysFile), await readSecret(path));
  if (parsed.success) {
    const { accessKeyId, secretAccessKey, sessionToken } = parsed.output;
    return { accessKey: accessKeyId, secretKey: secretAccessKey, sessionToken };
  }
  // The parser's error details would quote the secret.
  throw new ConfigError(
    "CONFIG_MALFORMED",
    `${path} must be JSON of the form {"accessKeyId": "…", "secretAccessKey": "…"}, optionally with "sessionToken"`,
  );
}
