// Bugs in PBFT with one height at a time. The format is that of mutants.mjs.
const explored = (says, find, put, file = "agreement") => ({
  file: `core/pbft/${file}.js`,
  find,
  put,
  says: `sequential pbft: ${says}`,
  test: "core/pbft/explore",
});
const sampled = (says, find, put, file) => ({
  ...explored(says, find, put, file),
  test: "core/pbft/random",
});
const tested = (says, find, put, file) => ({
  ...explored(says, find, put, file),
  test: `core/pbft/${file}`,
});

export const pbftMutants = [
  explored("a round change hides the prepared header", "state.commit?.prepared ?? null", "null"),
  explored("a later round forgets the prepared header", "...(commit && { commit })", "...{}"),
  explored(
    "a leader takes the lowest prepared round",
    "preparedRound(b.vote) - preparedRound(a.vote)",
    "preparedRound(a.vote) - preparedRound(b.vote)",
  ),
  explored(
    "voters ignore what is prepared",
    "Math.max(-1, ...roundChanges.map(preparedRound))",
    "-1",
  ),
  explored(
    "voters accept any prepared round",
    "prepared?.round === highest && prepared.digest",
    "prepared?.digest",
  ),
  explored(
    "a proof of a prepared header is not verified",
    "isCertificateSigned(certificate, context))",
    "true)",
  ),
  explored(
    "a proposal needs no quorum of round changes",
    "isQuorum(roundChanges, context.config) &&",
    "",
  ),
  explored(
    "round changes of an earlier round justify a proposal",
    "height === vote.height && round === vote.round",
    "height === vote.height",
  ),
  explored(
    "votes of different rounds make a quorum",
    "vote.round === round && vote.digest === digest",
    "vote.digest === digest",
  ),
  explored(
    "one writer can sign twice in a certificate",
    " && new Set(signed.map(({ author }) => author)).size === quorum",
    "",
    "vote",
  ),
  sampled("a writer that lost its disk votes at once", " || !this.#isNonceOrdered", "", "recovery"),
  sampled(
    "any former request ends a recovery",
    " && equalBytes(nonce, this.#nonce)",
    "",
    "recovery",
  ),
  sampled(
    "a restart ends a recovery",
    "!parts.maySign || restored.isRecovering",
    "!parts.maySign && restored.decisions.length === 0",
    "participant",
  ),
  sampled("an action is not logged", "outbox.log(actionRecord(action));", "", "voter"),
  sampled(
    "a displaced request loses its submissions",
    "this.#queue.unshift(pending.submissions);",
    "",
    "own-requests",
  ),
  sampled(
    "no writer follows others to a later round",
    "roundEnteredBy(config.f + 1, this.#received)",
    "0",
    "voter",
  ),
  tested(
    "a recovering writer seconds one intact writer alone",
    "digests.every((digest) => digest === digests[0])",
    "true",
    "seconding",
  ),
  tested(
    "an author that sits on a fetch delays the fetch for a header",
    "`${request.isNamed} ${request.digest}`",
    "request.digest",
    "fetcher",
  ),
  tested(
    "a slow source is asked as early as a fast one",
    "this.#tookMs.get(peer) ?? 0",
    "0",
    "fetcher",
  ),
];
