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

/**
 * A moment of an epoch change at one host. It executes the `last batch`, is `leaving` the epoch once it has the hop, is
 * `opening` the next one, and begins its `snapshot`, which a quorum then names. A host that is far behind instead stores
 * each `piece` of a snapshot, and is then `installing` it.
 */
export type EpochPoint =
  "last batch" | "leaving" | "opening" | "snapshot" | "snapshot named" | "piece" | "installing";

/** Access to the inside of running hosts, for adversaries and checks. */
export interface Tap {
  /** Replaces the listener. */
  listen(listener: TapListener): void;
  /** Has a host submit a message without telling the listener. A host that is no writer sends it to `writers` by HTTP. */
  submit(submission: Submission, writers: readonly string[]): void;
  /** Makes a writer act as if it had never paused, so that its first blocks have messages and votes. */
  hidePauses(host: string): void;
  /** Reports the points that hosts reach, outside those hosts, until the returned function is called. */
  watch(onPoint: (host: string, point: EpochPoint) => void): () => void;
  /** Runs work after a delay, outside all hosts, so that it survives them. */
  later(ms: number, work: () => Promise<void> | void): void;
  /** The replicated state of a running host, and its store. */
  replica(host: { readonly name: string; readonly home: string }): Replica | undefined;
}

export interface Replica {
  readonly state: MirrorState;
  readonly get: (key: string) => Uint8Array | undefined;
}
