// The worker module of `inspectInThread`.

import { codeOf, messageOf } from "../../../core/base/index.ts";
import { inspectPackage } from "./formats.ts";
import type { InspectedPackage } from "./package-format.ts";

/** An error from a thread would lose its code. */
export type Inspection =
  | { readonly found: InspectedPackage | undefined }
  | { readonly code: string; readonly message: string };

/** Runs {@link inspectPackage}. */
export function inspect(args: Parameters<typeof inspectPackage>): Promise<Inspection> {
  return inspectPackage(...args).then(
    (found) => ({ found }),
    (error: unknown) => ({ code: codeOf(error), message: messageOf(error) }),
  );
}
