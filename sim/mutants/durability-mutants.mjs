const durability = "core/durability";

/** Planted bugs in how copies are audited and counted. */
export const durabilityMutants = [
  {
    file: `${durability}/report.js`,
    find: "encode([fromHex(group), ...valuesOf(report)])",
    put: "encode([...valuesOf(report)])",
    says: "copies: a report is valid in every network",
  },
  {
    file: `${durability}/report.js`,
    find: "return verifier.verify(report.by, signedBytes(group, report), signature)",
    put: "return true",
    says: "copies: signatures of reports are not checked",
  },
  {
    file: `${durability}/copies.js`,
    find: "isHeld: vouchers > network.faults.f",
    put: "isHeld: vouchers >= network.faults.f",
    says: "copies: f writers are enough to vouch for a mirror",
  },
  {
    file: `${durability}/copies.js`,
    find: "if (keys.has(report.by) && ",
    put: "if (",
    says: "copies: reports by hosts that are no writers count",
  },
  {
    file: `${durability}/copies.js`,
    find: "new Set(records.map(({ url }) => placeOf(url))).size",
    put: "records.length",
    says: "copies: mirrors at one place count as several",
  },
  {
    file: `${durability}/take-on.js`,
    find: "if (before.length >= lacks)",
    put: "if (false)",
    says: "copies: all mirrors with room take on the same trees",
  },
  {
    file: `${durability}/take-on.js`,
    find: "if (bytes > left)",
    put: "if (false)",
    says: "copies: a mirror takes on more than it has room for",
  },
  {
    file: `${durability}/audit-roll.js`,
    find: "if (rightS === 0 && isAsked)",
    put: "if (false)",
    says: "copies: mirrors that do not exist keep others out",
  },
  {
    file: `${durability}/audit-roll.js`,
    find: "isHeld: rightS > 0 && misses < missesMax",
    put: "isHeld: misses < missesMax",
    says: "copies: a mirror counts before it passed an audit",
  },
  {
    file: "core/mirror/directory.js",
    find: "return this.nth(child.root, index - before);",
    put: "return this.nth(child.root, 0);",
    says: "copies: some files of a large directory are never audited",
  },
];
