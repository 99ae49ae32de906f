/** A failure with an external cause. `code` is stable (`docs/reference/errors.md`); `message` is for humans. */
export class CodedError extends Error {
  override readonly name: string = "CodedError";
  readonly code: string;

  constructor(code: string, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/** Returns the code of any thrown value; empty if it has none. */
export function codeOf(error: unknown): string {
  const code = (error as { readonly code?: unknown } | undefined)?.code;
  return typeof code === "string" ? code : "";
}

/** Whether a thrown value has one of these codes. The code of a `ServerError` is a server's own word. */
export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes(codeOf(error));
}

/** Returns the message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
