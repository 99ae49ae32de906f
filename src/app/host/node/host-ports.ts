import {
  type Broadcast,
  type BroadcastOptions,
  PlumtreeBroadcast,
} from "../../../core/broadcast/index.ts";
import { openStateStore } from "../../../io/storage/index.ts";
import { openLinks } from "../../../io/transport/index.ts";
import type { StorageBackend } from "../store/index.ts";
import { openGateway } from "./http.ts";

/**
 * A host's connections to other hosts, and how it opens its state store. Tests and fault injection wrap these, and
 * leave the host unmodified.
 */
export interface HostPorts {
  readonly openGateway: typeof openGateway;
  readonly openLinks: typeof openLinks;
  /** Decides from which hosts a reader gets new commits. */
  readonly broadcast: (options: BroadcastOptions) => Broadcast;
  readonly openState: StorageBackend["openState"];
}

/** The real implementations. */
export const defaultPorts: HostPorts = {
  openGateway,
  openLinks,
  broadcast: (options) => new PlumtreeBroadcast(options),
  openState: openStateStore,
};
