import type { HostObservation } from "../../app/shared/health/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import type { Json } from "./request.ts";
import type { Proof } from "./view.ts";

/** A host, and what it responded. */
export interface HostProbe {
  readonly url: string;
  readonly isWriter: boolean;
  /**
   * A reader reports its own key. The host that listed the reader could otherwise give it the key of a convicted host.
   */
  key: string | undefined;
  isQueried?: true;
  name: string;
  /** Set once it has responded. */
  status?: Json;
  observed?: HostObservation;
  head?: VerifiedHead;
  /** Why its newest state does not verify. */
  fault?: string;
  /** Why its newest state is unknown: it reports that there is none, it did not respond, or it is in another epoch. */
  lacks?: "state" | "answer" | "epoch";
  proof?: Proof;
  /** The path of a published file for which it sent wrong bytes. */
  alteredPath?: string;
}

/** The newest state that any of the hosts proved. */
export function newestHead(hosts: readonly HostProbe[]): VerifiedHead | undefined {
  const heads = hosts.flatMap(({ head }) => head ?? []);
  return heads.sort((a, b) => b.logSize - a.logSize || b.leaseS - a.leaseS)[0];
}

export const shortUrl = (url: string): string => url.replace(/^https?:\/\//, "");
