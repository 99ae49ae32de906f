// Rules that hold at every entrance, and facts that end with their reason. Each bug removes all guards of one rule.
const storeAdmitsAll = [
  "app/host/node/epoch-storage.js",
  "takedowns.isWithheldEverywhere(digest) && !fetcher.isRequiredList(digest)",
  "false",
];

export const gateMutants = [
  {
    file: "app/host/store/read-change-list.js",
    find: "isRead ? await",
    put: "true ? await",
    says: "any blob that a record names as its change list is read whole",
    test: "app/store/read-change-list",
  },
  {
    file: "app/host/retention/live-set.js",
    find: "const list = await this.#deps.fetcher.lists.decode(digest);",
    put: "this.#mark(digest);\n        const list = await this.#deps.fetcher.lists.decode(digest);",
    also: [
      ...["app/host/retention/live-set.js", "if (isNeeded ||", "if (true ||"],
      ...[
        "app/host/publishing/upload-service.js",
        "if (blobs !== undefined && (update",
        "if ((update",
      ],
      ...[
        "app/host/publishing/upload-service.js",
        "|| blobs.has(digest)))",
        "|| blobs?.has(digest)))",
      ],
      ...[
        "app/host/publishing/upload-service.js",
        "if (upload.blobs !== undefined)\n            this.#c",
        "this.#c",
      ],
      ...["app/host/takedown/enforcer.js", "!takedowns.isWithheldEverywhere(digest) ||", "true ||"],
    ],
    says: "a file that a record names as its change list survives its takedown",
    by: "walk",
  },
  {
    file: "app/host/publishing/receive-changes.js",
    find: "await takedownRefusal(decoded.value, takedowns);",
    put: "undefined;",
    also: storeAdmitsAll,
    says: "a relay stores content that is taken down",
    by: "walk",
  },
  {
    file: "core/mirror/takedown/execute-takedown.js",
    find: "pending.onNotice(ledger.state.height + 1);",
    put: "return;",
    says: "votes for an update outlast the erasure of its content",
    test: "core/mirror/current-facts",
  },
  {
    file: "core/mirror/update/policy.js",
    find: '!hasRule("approverRights", at)',
    put: "true",
    says: "a removed builder counts again after any other grant",
    test: "core/mirror/current-facts",
  },
  {
    file: "app/host/content/change-lists.js",
    find: "this.#blobs.size(changes.digest) !== changes.bytes",
    put: "false",
    says: "a writer votes for a record that misstates the size of its list",
    test: "app/publishing/held-updates",
  },
  {
    file: "core/dag/proposer.js",
    find: "state.decidedRound - stalledRounds",
    put: "Infinity",
    says: "a writer that always abstains stops the order while another one is distant",
    test: "core/dag/abstention",
  },
  {
    file: "core/mirror/threshold/dkg-v2.js",
    find: 'hasRule("keptOldestFallback", this.#records.ledger.state)',
    put: "false",
    says: "faulty writers can evict the last good sharing of a key",
    test: "core/mirror/fallback-eviction",
  },
  {
    file: "core/pbft/agreement.js",
    find: "isBackdated(batch, this.#examined.time)",
    put: "false",
    says: "a primary can backdate a batch by the timeouts of failed views",
    test: "core/pbft/agreement",
  },
  {
    file: "core/mirror/governance/share-faults.js",
    find: "!isAboutShare(record.misbehaviourCode)",
    put: "true",
    says: "a framed writer stays convicted in version 5",
    test: "core/mirror/share-faults",
  },
  {
    file: "core/replica/writer-options.js",
    find: 'hasRule("attestedTime", recovery.state)',
    put: "false",
    says: "a writer can backdate a message by the length of a pause",
    by: "walk",
  },
];
