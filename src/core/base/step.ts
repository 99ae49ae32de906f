/**
 * What a state machine's host must do after one input: make `records` durable, then perform `effects` in order.
 * Everything that must survive a crash is a record.
 */
export interface Step<Record, Effect> {
  readonly records: readonly Record[];
  readonly effects: readonly Effect[];
}

/** A step that a state machine is still building. */
export class StepBuilder<Record, Effect> implements Step<Record, Effect> {
  /** Bound: the records that one input causes. */
  readonly records: Record[] = [];
  /** Bound: the effects that one input causes. */
  readonly effects: Effect[] = [];
}
