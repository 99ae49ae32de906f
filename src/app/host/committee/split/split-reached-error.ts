import { CodedError } from "../../../../core/base/index.ts";

/** This host continues in a group that split off. It must be restarted with the same home directory. */
export class SplitReachedError extends CodedError {
  override readonly name = "SplitReachedError";
  declare readonly code: "SPLIT_REACHED";
  constructor() {
    super(
      "SPLIT_REACHED",
      "the network has split, and this host continues in the group that its operator chose",
    );
  }
}
