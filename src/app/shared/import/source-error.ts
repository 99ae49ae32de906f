import { CodedError } from "../../../core/base/index.ts";

/** An external archive cannot be read, or contradicts its own index. */
export class SourceError extends CodedError {
  override readonly name = "SourceError";
  declare readonly code: "SOURCE";
  constructor(message = "", options?: ErrorOptions) {
    super("SOURCE", message, options);
  }
}

/** A registry responds, but with other bytes than its index or a lock file names. */
export class OtherBytesError extends SourceError {}

/** A failure that a retry may overcome. */
export class TransientError extends SourceError {
  /** The server's `Retry-After`, milliseconds. */
  readonly waitMs: number | undefined;

  constructor(message: string, waitMs?: number) {
    super(message);
    this.waitMs = waitMs;
  }
}
