/** Planted bugs in how copies are audited and counted. */
export const durabilityMutants = [
  {
    file: "core/durability/report.js",
    find: "encode([fromHex(group), ...reportValues(report)])",
    put: "encode([...reportValues(report)])",
    says: "copies: a report is valid in every network",
  },
  {
    file: "core/durability/report.js",
    find: "return verifier.verify(report.by, signedBytes(group, report), signature)",
    put: "return true",
    says: "copies: signatures of reports are not checked",
  },
  {
    file: "core/durability/copies.js",
    find: "isHeld: vouchers > network.faults.f",
    put: "isHeld: vouchers >= network.faults.f",
    says: "copies: f writers are enough to vouch for a mirror",
  },
  {
    file: "core/durability/copies.js",
    find: "if (keys.has(report.by) && ",
    put: "if (",
    says: "copies: reports by hosts that are no writers count",
  },
  {
    file: "core/durability/copies.js",
    find: "new Set(records.map(({ url }) => networkLocation(url))).size",
    put: "records.length",
    says: "copies: mirrors at one place count as several",
  },
  {
    file: "core/durability/under-replicated.js",
    find: "if (rankedHigher.length >= missingCopies)",
    put: "if (false)",
    says: "copies: all mirrors with room take on the same trees",
  },
  {
    file: "core/durability/under-replicated.js",
    find: "if (bytes > bytesLeft)",
    put: "if (false)",
    says: "copies: a mirror takes on more than it has room for",
  },
  {
    file: "core/durability/audit-schedule.js",
    find: "if (rightS === 0 && wasAudited)",
    put: "if (false)",
    says: "copies: mirrors that do not exist keep others out",
  },
  {
    file: "core/durability/audit-schedule.js",
    find: "isHeld: rightS > sinceS && misses < missesMax",
    put: "isHeld: misses < missesMax",
    says: "copies: a mirror counts before it passed an audit",
  },
  {
    file: "core/mirror/tree/directory.js",
    find: "return this.nth(child.root, index - before);",
    put: "return this.nth(child.root, 0);",
    says: "copies: some files of a large directory are never audited",
    test: "core/durability/durability",
  },
];
