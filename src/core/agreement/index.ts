/**
 * Synchronous Byzantine agreement for ceremonies that have no running network yet, such as the genesis ceremony
 * (`docs/spec/genesis.md`). All participants agree on the value of each of them, in rounds of signed messages
 * (interactive consistency, after Dolev and Strong).
 *
 * Read `participant.ts` first. `messages.ts` has the message formats and their signatures.
 */

export { bundleBytesMax, type Ceremony, type SignedValue, valueBytesMax } from "./messages.ts";
export { type CeremonyDecision, CeremonyParticipant } from "./participant.ts";
