// Bugs in package repositories.
export const repositoryMutants = [
  {
    file: "app/client/repository/repository-edit.js",
    find: "await refuseOtherBytes(path, leaf.digest, this.files);",
    put: "",
    says: "a repository: a version changes its bytes",
  },
  {
    file: "app/client/repository/repository-edit.js",
    find: "await this.write(removedPath(path), removalRecord(leaf.digest));",
    put: ";",
    says: "a repository: a removed version is forgotten",
  },
  {
    file: "app/client/repository/repository-edit.js",
    find: "this.#changes.guardsUnchanged = true;",
    put: "",
    says: "a repository: a removal misses a suite that was added meanwhile",
  },
  {
    file: "app/client/repository/rollback.js",
    find: "await this.#edit.isTakenDown(path, leaf)",
    put: "false",
    says: "a repository: a rollback lists what was taken down",
  },
  {
    file: "app/client/repository/follow-folder.js",
    find: "!pass.skipped.has(source)",
    put: "true",
    says: "a repository: half a file removes its package",
  },
  {
    file: "app/client/repository/release-dates.js",
    find: "!(willBe < was)",
    put: "true",
    says: "a repository: a rollback restores an earlier date",
  },
].map((mutant) => ({ ...mutant, test: "system/trees/repository", isBundled: true }));
