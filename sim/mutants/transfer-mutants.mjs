// Bugs in how a host reads, sends and receives large files.
export const transferMutants = [
  {
    file: "io/storage/verified-pieces.js",
    find: "crc32(buffer) === checksum",
    put: "true",
    says: "large files: a slice is sent unchecked",
    test: "io/storage/blob-store",
  },
  {
    file: "io/storage/receiving.js",
    find: "await this.#syncing;",
    put: "",
    says: "large files: a failed early sync is forgotten",
    test: "io/storage/blob-store",
  },
  {
    file: "io/storage/blocking-budget.js",
    find: "startMs < this.#pausedUntilMs",
    put: "false",
    says: "large files: a slow disk blocks the event loop",
    test: "io/storage/fast-reads",
  },
  {
    file: "app/host/gateway/files/proxy-redirect.js",
    find: "|| !isUnambiguous(request, status)",
    put: "",
    says: "large files: a proxy judges conditions by its own file",
    test: "clients/sendfile",
    isBundled: true,
  },
  {
    file: "io/storage/blob-store.js",
    find: "&& !deps.isShared",
    put: "",
    says: "large files: a proxy cannot send a new delta",
    test: "clients/sendfile",
    isBundled: true,
  },
];
