/**
 * Keeps a retry loop from submitting a message again before the next commit. A writer keeps a submission until it is
 * ordered, so copies would only pile up while consensus is stalled.
 */
export class OncePerCommit {
  #commitIndex = -1;
  /** Bound: one per share message that is due, for each embargo or key and shareholder; cleared at the next commit. */
  readonly #submitted = new Set<string>();

  /** Calls `submit` unless it succeeded for this `name` since the last commit. Returns whether the message is submitted. */
  submit(name: string, commitIndex: number, submit: () => boolean): boolean {
    if (commitIndex !== this.#commitIndex) this.#submitted.clear();
    this.#commitIndex = commitIndex;
    if (!this.#submitted.has(name) && submit()) this.#submitted.add(name);
    return this.#submitted.has(name);
  }
}
