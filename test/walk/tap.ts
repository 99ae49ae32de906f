import type { MirrorEvent, MirrorState } from "../../src/core/mirror/index.ts";

/** A message that a host submits to consensus. */
export interface Submission {
  readonly host: string;
  readonly kind: number;
  readonly bytes: Uint8Array;
}

/** What an observer of all hosts is told. */
export interface TapListener {
  /** Returns true if the listener takes the message over. The host then believes that it is submitted. */
  onSubmit(submission: Submission): boolean;
  onEvent(host: string, event: MirrorEvent): void;
}

/** Access to the inside of running hosts, for adversaries and checks. */
export interface Tap {
  /** Replaces the listener. */
  listen(listener: TapListener): void;
  /** Has a host submit a message without telling the listener. A host that is no writer sends it to `writers` by HTTP. */
  submit(submission: Submission, writers: readonly string[]): void;
  /** Makes a writer act as if it had never paused, so that its first blocks have messages and votes. */
  hidePauses(host: string): void;
  /** Runs work after a delay, outside all hosts, so that it survives them. */
  later(ms: number, work: () => Promise<void> | void): void;
  /** The replicated state of a running host, and its store. */
  replica(host: { readonly name: string; readonly home: string }): Replica | undefined;
}

export interface Replica {
  readonly state: MirrorState;
  readonly get: (key: string) => Uint8Array | undefined;
}
