import type { PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";
import type { Notifier } from "../../shared/async/index.ts";
import type { ChangeLists } from "../content/index.ts";
import type { Role, WriterRole } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

/** What signing needs from its host. */
export interface SignerDeps {
  readonly network: Network;
  readonly nodeKey: { readonly publicKey: PublicKey; readonly signer: Signer };
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly role: Role;
  /** `role`, if this host is a writer. Other hosts sign nothing, and at most reshare a share from an earlier epoch. */
  readonly writer: WriterRole | undefined;
  readonly store: { readonly state: StateStore; readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly fetcher: { readonly lists: ChangeLists };
  readonly notifier: Notifier;
  readonly keysDirectory: string;
  readonly log: Log;
}
