/**
 * What a reader sees of a target: the state that its height, waiting period and witness policy select, and the takedown
 * notices that apply to it. Start with `view.ts`.
 */

export { checkTree, parseDelayedTarget, splitTarget } from "./parse-target.ts";
export { openView, selectState, VerifiedView, type ViewOptions, viewOfState } from "./view.ts";
