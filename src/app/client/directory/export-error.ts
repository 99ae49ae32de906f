import { CodedError } from "../../../core/base/index.ts";

/** A tree cannot be written to this directory safely. Nothing outside it was changed. */
export class ExportError extends CodedError {
  override readonly name = "ExportError";
}
