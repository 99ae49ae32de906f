// Bugs in package repositories.
export const repositoryMutants = [
  {
    file: "app/host/repository-guard/repository-guard.js",
    find: "ancestors.length = firstOther;",
    put: ";",
    says: "a repository: an old client's change is judged by the directories of the one before",
    test: "app/repository-guard/repository-guard",
  },
  {
    file: "app/shared/packages/permanence.js",
    find: "throw versionExistsError(other.path, other.how);",
    put: ";",
    says: "a repository: a version changes its bytes",
  },
  {
    file: "app/client/repository/removals.js",
    find: "await edit.write(removedPath(path), removalRecord(leaf.digest));",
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
  {
    file: "app/client/update/update-tree.js",
    find: "plan.total > 0 && changes.repository === undefined",
    put: "false",
    says: "a repository: a copy damages an index",
  },
  {
    file: "app/client/repository/admission.js",
    find: "if (recorded !== undefined)",
    put: "if (false)",
    says: "a repository: a suite forgets the bytes of a version",
    test: "system/trees/repository-model",
  },
  {
    file: "app/host/gateway/repositories/fallback-registry.js",
    find: "[...paths, ...paths.map(removedPath)]",
    put: "paths",
    says: "a repository: a removed name leads to another registry",
    test: "system/trees/package-page",
  },
  {
    file: "app/client/upload-registry/registry-server.js",
    find: "isTrusted: hasToken(request, token)",
    put: "isTrusted: true",
    says: "a repository: an upload needs no token",
    test: "clients/upload-tools",
  },
].map((mutant) => ({ test: "system/trees/repository", ...mutant, isBundled: true }));
