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
const scripted = (says, find, put, file) => ({
  ...explored(says, find, put, file),
  test: "core/pbft/rules",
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
    "this.#measured.get(peer)?.tookMs ?? 0",
    "0",
    "fetcher",
  ),
  scripted(
    "an own request starts the timer",
    "(request) => requests.isOffered(request)",
    "() => true",
    "voter",
  ),
  scripted(
    "f+1 writers start the timer of a later round",
    "roundEnteredBy(config.quorum, this.#received)",
    "roundEnteredBy(config.f + 1, this.#received)",
    "voter",
  ),
  scripted(
    "one writer pulls the others to a later round",
    "roundEnteredBy(config.f + 1, this.#received)",
    "roundEnteredBy(1, this.#received)",
    "voter",
  ),
  scripted(
    "a recovering leader gets the whole timeout",
    "(leader !== self && !isPresent)",
    "false",
    "voter",
  ),
  scripted("a deserted round gets the whole timeout", " || this.#isDeserted", "", "voter"),
  scripted(
    "one writer ends a round early",
    " && linked.length - left < config.quorum",
    "",
    "voter",
  ),
  scripted(
    "f leaders double the timeout",
    "this.#failed.size > this.#f",
    "this.#failed.size >= this.#f",
    "round-timer",
  ),
  scripted(
    "f leaders halve the timeout",
    "this.#quick.add(leader).size > this.#f",
    "this.#quick.add(leader).size >= this.#f",
    "round-timer",
  ),
  scripted(
    "the leaders of skipped rounds do not count",
    "Math.min(next - round, config.f + 1)",
    "1",
    "voter",
  ),
  {
    ...explored(
      "short rounds double the timeout",
      " && this.#failedMs >= this.timeoutMs",
      "",
      "round-timer",
    ),
    test: "core/pbft/latency",
  },
  {
    ...explored("a long outage earns a long timeout", "Max = 5", "Max = 12", "round-timer"),
    test: "core/pbft/latency",
  },
  tested("a slow source stays last for ever", "nowMs >= atMs + measuredForMs", "false", "fetcher"),
  scripted(
    "bytes are ordered at any rate while a writer lags",
    "isSlow ? request.wire.length : 0",
    "0",
    "dissemination",
  ),
  scripted("a vote does not move the guard", "this.#moveGuard(guardOf(action.vote));", "", "voter"),
  scripted(
    "a writer prepares without the requests",
    "return this.#deps.requests.table.requestsOf(header);",
    "return this.#deps.requests.table.requestsOf(header) ?? [];",
    "voter",
  ),
  scripted("a header may name a writer twice", "authors.size === parts.length &&", "", "header"),
  scripted("time may decrease", "tsMs >= last.tsMs &&", "", "header"),
  scripted("a header may be from the future", "tsMs <= latestMs && ", "", "order-time"),
  scripted(
    "a header may be backdated",
    " && tsMs >= low - toleranceMs.behind - timeoutMs",
    "",
    "order-time",
  ),
  scripted("one clock moves the latest time", "sorted.at(-1 - f)", "sorted.at(-1)", "order-time"),
  scripted(
    "a backlogged writer sends its submissions",
    "input.isBacklogged === true",
    "false",
    "participant",
  ),
  {
    ...explored(
      "early requests of any number are kept",
      "number > row.number + earlyMax.count",
      "(row.early = row.early.slice(-1)) && false",
      "request-table",
    ),
    test: "core/pbft/amplification",
  },
  {
    file: "core/broadcast/frame-relay.js",
    find: "atMs + this.#round() * relayEveryMs, bytes)",
    put: "atMs, 0)",
    says: "sequential pbft: frames are relayed without a budget",
    test: "core/pbft/amplification",
  },
  scripted("requests are pushed without a window", ">= windowBytes", ">= Infinity", "push-window"),
  scripted("requests are never confirmed", "number > received", "true", "push-window"),
  scripted("a leader keeps its fast clock", "Math.min(ownMs, earlierMs)", "ownMs", "order-time"),
  scripted(
    "a wrong clock and f liars move the time years ahead",
    "Math.min(offsetMs, limits.clockAheadMs)",
    "offsetMs",
    "order-time",
  ),
  scripted("one clock moves the earliest time", "sorted[f]", "sorted[0]", "order-time"),
  scripted(
    "a leader names a large request that few have",
    ".length + 1 >= this.#deps.config.quorum",
    ".length >= 0",
    "dissemination",
  ),
  scripted("a writer orders checks at any rate", "checks * this.#msPerCheck", "0", "rate-limit"),
  scripted(
    "two votes in a round do not convict",
    "second.round === round && second.digest !== digest",
    "false",
    "misbehaviour",
  ),
  scripted(
    "a denied commit vote does not convict",
    'first.phase === "commit" && isDenied',
    "false",
    "misbehaviour",
  ),
  scripted(
    "a forged vote starts a recovery",
    " || !isVoteSigned(vote, this.#context)",
    "",
    "participant",
  ),
  scripted(
    "a forgotten vote starts no recovery",
    "!this.#recovery.mayBegin ||",
    "true ||",
    "participant",
  ),
  {
    ...explored(
      "a dead leader is not demoted",
      "leadersAfter(last).slice(0, round)",
      "[]",
      "header",
    ),
    test: "core/pbft/faulty-leader",
  },
];
