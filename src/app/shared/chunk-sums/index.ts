/**
 * The chunk list of a large file: the SHA-256 of each of its chunks. Publishers commit to it, and hosts and clients use
 * it to verify a part of the file by itself. `ChunkSums` computes it from a stream.
 */

export { ChunkSums } from "./chunk-sums.ts";
export { type Cut, cutBitsFor, cutContent, shortestCut } from "./content-cuts.ts";
