/**
 * What a machine asks its host to do after one input: make `records` durable, then perform `effects` in order. Whatever
 * must survive a crash is a record.
 */
export interface Step<Record, Effect> {
  readonly records: readonly Record[];
  readonly effects: readonly Effect[];
}

/** A step to which a machine still adds. */
export class StepBuilder<Record, Effect> implements Step<Record, Effect> {
  /** Bound: one input: the records that it causes. */
  readonly records: Record[] = [];
  /** Bound: one input: the effects that it causes. */
  readonly effects: Effect[] = [];
}
