import { Author } from "../src/core/base/index.ts";
import { messageKinds, type OrderedMessage, signAppend } from "../src/core/mirror/index.ts";
import { fakeSigner } from "../test/support/consensus/dag-world.ts";
import { cpuMs } from "../test/support/cpu-time.ts";
import { group, held, noise, put, Replica, update } from "../test/support/mirror/mirror-replica.ts";
import { median } from "./median.ts";

/** Execution of one batch at protocol versions 1 and 2, without signatures, disk and network. */
export interface WriteCheckRow {
  readonly batch: string;
  /** CPU time, microseconds: the median over the rounds. */
  readonly version1Us: number;
  readonly version2Us: number;
  /** What the check of the writes adds: the median of the differences. */
  readonly checkUs: number;
}

const publisher = fakeSigner("publisher");
const clients = Array.from({ length: 16 }, (_, i) => fakeSigner(`client ${i}`));

function records({ state }: Replica, nth: number): readonly OrderedMessage[] {
  const messages = { lengths: Uint8Array.of(100, 0, 0, 0), data: new Uint8Array(100) };
  return clients.map((signer) => {
    const record = { ...messages, group, client: signer.publicKey, sequence: state.appends + nth };
    return { author: Author(0), kind: messageKinds.append, bytes: signAppend(record, signer).wire };
  });
}

function publication(replica: Replica): readonly OrderedMessage[] {
  const { height } = replica.state;
  const changes = Array.from({ length: 1000 }, (_, i) => put(`f${i}`, `${height} ${i}`));
  const { id, message } = update(replica, publisher, changes, { tree: `tree-${height}` });
  return [message, ...[0, 1, 2].map((author) => held(author, id))];
}

const tasks = [
  // Execution only counts plain messages, so any other message without effect costs the same.
  { batch: "plain messages", repeats: 500, make: () => [noise] },
  { batch: "16 signed records", repeats: 20, make: records },
  { batch: "an update of 1000 files", repeats: 1, make: publication },
] as const;

/** Measures both versions in turn. Unlike {@link benchProtocols}, it is precise on a busy machine. */
export function benchWriteCheck(rounds: number): readonly WriteCheckRow[] {
  return tasks.map(({ batch, repeats, make }) => {
    const replicas = [1, 2].map((protocol) => {
      const replica = new Replica(fakeSigner("administrator"), [publisher]);
      replica.state = { ...replica.state, protocol };
      return replica;
    });
    const usOf = (replica: Replica): number => {
      const batches = Array.from({ length: repeats }, (_, nth) => make(replica, nth));
      const startMs = cpuMs();
      for (const messages of batches) replica.run(messages);
      return (1000 * (cpuMs() - startMs)) / repeats;
    };
    // The first half warms up.
    const pairs = Array.from({ length: 2 * rounds }, () => replicas.map(usOf)).slice(rounds);
    return {
      batch,
      version1Us: median(pairs.map(([first = 0]) => first)),
      version2Us: median(pairs.map(([, second = 0]) => second)),
      checkUs: median(pairs.map(([first = 0, second = 0]) => second - first)),
    };
  });
}
