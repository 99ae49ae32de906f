import type { BlobStore } from "../../../io/ports/index.ts";
import { SeedStore } from "../../../io/storage/index.ts";
import { PlainCopies, StaticDownloader, StaticMirrors } from "../copies/index.ts";
import type { Archive } from "../store/index.ts";
import type { HostContext } from "./host-context.ts";

/** Opens the seeds and static mirrors of a host for one epoch. */
export function openCopies(
  { config, home, bandwidth, log }: HostContext,
  {
    archive,
    blobs,
    hosts,
    servedHeight,
    onBytes,
  }: {
    readonly archive: Archive;
    readonly blobs: BlobStore;
    readonly hosts: () => readonly string[];
    readonly servedHeight: () => number;
    readonly onBytes: (source: string, bytes: number) => void;
  },
): PlainCopies {
  const lagMaxS = config.durability.audit_every_s;
  const mirrors = new StaticMirrors({
    urls: config.http.static_mirrors,
    archive,
    servedHeight,
    lagMaxS,
  });
  const source = new StaticDownloader({ mirrors, hosts, blobs, bandwidth, onBytes, log });
  return new PlainCopies({ blobs, seeds: new SeedStore(home.dataDirectory), mirrors, source });
}
