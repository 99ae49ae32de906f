import type { MirrorConfig, OrderedMessage } from "./execution.ts";
import type { Ledger } from "./ledger.ts";

/** Executes a writer's announcement of its share keys. */
export function onShareKeys({ author }: OrderedMessage, ledger: Ledger, _: MirrorConfig): void {
  ledger.ignore("UNKNOWN_MESSAGE", author);
}
