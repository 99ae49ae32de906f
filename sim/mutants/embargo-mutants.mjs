/** Planted bugs in embargoes and in the shares of their keys. */
export const embargoMutants = [
  {
    file: "core/mirror/embargo/embargoes.js",
    find: "if (!isShareProofValid(message, { holderKey, to: configuration }))",
    put: "if (false)",
    says: "embargo: a share of another secret counts",
  },
  {
    file: "core/mirror/embargo/embargoes.js",
    find: "embargo.untilMs <= tsMs",
    put: "embargo.untilMs <= Date.now()",
    says: "embargo: the local clock decides",
  },
  {
    file: "core/mirror/embargo/share-checks.js",
    find: 'return "TOO_EARLY";',
    put: "return undefined;",
    says: "embargo: a share counts before its time",
  },
  {
    file: "core/mirror/embargo/embargo-rules.js",
    find: "return isPvssDealingValid(sealed.dealing, embargoHolders(configuration, sealed.recipients), context);",
    put: "return true;",
    says: "embargo: nobody checks that the writers got shares",
  },
  {
    file: "core/mirror/embargo/embargoes.js",
    find: "...resharingsTo(seal, epoch, recipients), ",
    put: "",
    says: "embargo: only the last share for the next writers is kept",
  },
  {
    file: "core/mirror/embargo/embargo-terms.js",
    find: "encode([...owner, untilMs, epoch, body])",
    put: "encode([epoch])",
    says: "embargo: shares may be copied into an embargo that ends earlier",
  },
  {
    file: "core/mirror/embargo/embargo-terms.js",
    find: "threshold: f > 0 ? f + 1 : Math.min(2, n - c)",
    put: "threshold: 1",
    says: "embargo: one writer alone can open it",
  },
  {
    file: "core/mirror/embargo/embargo-terms.js",
    find: "return isForTree && record.publisher === publisher && isReleased(record);",
    put: "return isForTree;",
    says: "embargo: it releases updates of others",
  },
  {
    file: "core/mirror/execute.js",
    find: "if (this.#checks.isIssuedByExecution(update.record))",
    put: "if (isThresholdKey(this.#ledger.state, update.record.publisher))",
    says: "embargo: a writer that opens it first has its release refused",
  },
  {
    file: "core/secret/linear-proof.js",
    find: "return scalars.from(expected) === challenge;",
    put: "return true;",
    says: "shares: every proof holds",
  },
  {
    file: "core/secret/pvss.js",
    find: "return sha512Half(canonicalBytes(secret));",
    put: "return sha512Half(canonicalBytes(groupGenerator));",
    says: "shares: every secret is the same",
  },
  {
    file: "app/host/embargo/share-keeper.js",
    find: " && untilMs <= Date.now() + limits.clockAheadMs",
    put: "",
    test: "app/embargo/share-keeper",
    says: "embargo: a writer reveals its share by order time alone",
  },
];
