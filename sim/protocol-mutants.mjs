/** Planted bugs in protocol versions, and in the guard of execution. */
export const protocolMutants = [
  {
    file: "core/committee/upgrade.js",
    find: "writers.delete(nodeKey)",
    put: "writers.has(nodeKey)",
    says: "a repeated announcement counts twice",
    test: "core/protocol-upgrade",
  },
  {
    file: "core/committee/upgrade.js",
    find: "encode([fromHex(group), version])",
    put: "encode([version])",
    says: "an announcement counts in every network",
    test: "core/protocol-upgrade",
  },
  {
    file: "core/committee/approve.js",
    find: "change.version <= protocol",
    put: "false",
    says: "an upgrade may lower the version",
    test: "core/protocol-upgrade",
  },
  {
    file: "core/replica/succession.js",
    find: "upgrade?.version ?? protocol",
    put: "upgrade?.version ?? 1",
    says: "an epoch without an upgrade returns to version 1",
    test: "core/protocol-upgrade",
  },
  {
    file: "core/base/protocol-version.js",
    find: "protocol > protocolVersions.oldest || ",
    put: "",
    says: "version 2 waits for the dates",
    test: "core/protocol-upgrade",
  },
];
