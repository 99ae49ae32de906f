const embargoes = "core/mirror/embargoes.js";

/** Planted bugs in embargoes and in the shares of their keys. */
export const embargoMutants = [
  {
    file: embargoes,
    find: "if (!isWordTrue(word, { by, to: configuration }))",
    put: "if (false)",
    says: "embargo: a share of another secret counts",
  },
  {
    file: embargoes,
    find: "embargo.untilMs <= tsMs",
    put: "embargo.untilMs <= Date.now()",
    says: "embargo: the local clock decides",
  },
  {
    file: embargoes,
    find: 'return "TOO_EARLY";',
    put: "return undefined;",
    says: "embargo: a share counts before its time",
  },
  {
    file: embargoes,
    find: "return isDealt(sealed.dealt, holdersOf(configuration, sealed.recipients), about);",
    put: "return true;",
    says: "embargo: nobody checks that the writers got shares",
  },
  {
    file: embargoes,
    find: "...resharedIn(seal, epoch, recipients), ",
    put: "",
    says: "embargo: only the last share for the next writers is kept",
  },
  {
    file: "core/mirror/embargo-terms.js",
    find: "encode([...whose, untilMs, epoch, body])",
    put: "encode([epoch])",
    says: "embargo: shares may be copied into an embargo that ends earlier",
  },
  {
    file: "core/mirror/embargo-terms.js",
    find: "needs: f > 0 ? f + 1 : Math.min(2, n - c)",
    put: "needs: 1",
    says: "embargo: one writer alone can open it",
  },
  {
    file: "core/mirror/execute.js",
    find: "return isForTree && record.publisher === publisher && isReleased(record);",
    put: "return isForTree;",
    says: "embargo: it releases updates of others",
  },
  {
    file: "core/mirror/execute.js",
    find: "isReleased(update.record) || ",
    put: "",
    says: "embargo: a writer that opens it first has its release refused",
  },
  {
    file: "core/secret/linear-proof.js",
    find: "return challenge(about, ...masked) === asked;",
    put: "return true;",
    says: "shares: every proof holds",
  },
  {
    file: "core/secret/dealing.js",
    find: "return sha512Half(writeElement(secret));",
    put: "return sha512Half(writeElement(groupGenerator));",
    says: "shares: every secret is the same",
  },
];
