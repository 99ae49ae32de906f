import { type Broadcast, type BroadcastOptions, Following } from "../../../core/broadcast/index.ts";
import { openStateStore } from "../../../io/storage/index.ts";
import { openLinks } from "../../../io/transport/index.ts";
import type { HostStoreParts } from "../store/index.ts";
import { openGateway } from "./http.ts";

/**
 * A host's connections to others, and how it opens its state. Tests and exercises put something in between and leave
 * the host unmodified.
 */
export interface Outside {
  readonly openGateway: typeof openGateway;
  readonly openLinks: typeof openLinks;
  /** Decides from which hosts a reader gets news. */
  readonly broadcast: (options: BroadcastOptions) => Broadcast;
  readonly openState: HostStoreParts["openState"];
}

/** The real ones. */
export const outside: Outside = {
  openGateway,
  openLinks,
  broadcast: (options) => new Following(options),
  openState: openStateStore,
};
