/**
 * Takedowns on a host (`docs/spec/takedowns.md`). Read `withheld-content.ts` first: it decides from the ordered notices
 * and the operator's choices (`operator-choices.ts`) which files the host neither serves nor fetches. `enforcer.ts`
 * hides their blobs unless something else needs them (`content-uses.ts`), and erases them later, once
 * `erasure-gate.ts` allows it. `notice-intake.ts` accepts new notices on a writer.
 */

export { TakedownEnforcer, takedownVerdict } from "./enforcer.ts";
export { ErasureGate } from "./erasure-gate.ts";
export { NoticeIntake, noticeRoutes } from "./notice-intake.ts";
export { OperatorChoices } from "./operator-choices.ts";
export { WithheldContent } from "./withheld-content.ts";
