import { type Author, assert } from "../base/index.ts";
import type { DagConfig } from "./block.ts";
import type { DagMachine } from "./machine.ts";
import type { DagMessage } from "./messages.ts";

/**
 * Returns the handshake, the first message on every link: this host's progress, and the newest blocks that it has of
 * the peer and of itself (`dag.md` §12).
 */
export function createHello(
  dag: DagMachine,
  { group, epoch }: DagConfig,
  { self, peer }: { readonly self: Author; readonly peer: Author },
): Extract<DagMessage, { type: "hello" }> {
  assert(peer !== self, "a writer has no link to itself");
  assert(
    (dag.blocks.newestOf(self)?.ref.round ?? 0) <= dag.signedRound,
    "a writer remembers the rounds that it signed",
  );
  const newest = dag.blocks.newestOf(peer);
  return {
    type: "hello",
    group,
    epoch,
    fromRound: newest?.ref.round ?? 0,
    lastCommit: dag.lastCommit.index,
    recipientNewest: newest?.signed,
    senderNewest: dag.blocks.newestOf(self)?.signed,
  };
}
