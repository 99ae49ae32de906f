/**
 * Keeps clients of 0.4.0 and earlier from changing a package repository that has the marker `guardPath`, since they lack the
 * checks that keep its indices right. This prevents accidents, and is no rule of execution: a publisher who claims to have
 * the checks can write whatever its grant allows. Start with `repository-guard.ts`.
 */

export { isOutdatedClient, RepositoryGuard } from "./repository-guard.ts";
export { RepositorySearch } from "./repository-search.ts";
