export { agreedInterval, type TimeInterval } from "./agreed-interval.ts";
export { chainBetween, type Deed, vectorClocks } from "./causality.ts";
export {
  answerTime,
  type Delegation,
  delegate,
  nextNonce,
  readTime,
  requestTime,
} from "./roughtime.ts";
export { stuckAmong, type Wait } from "./wait-graph.ts";
