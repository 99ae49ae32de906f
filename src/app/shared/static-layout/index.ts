/**
 * The metadata with which a plain web server is a verifiable mirror (docs/spec/static-mirrors.md). It needs no Node API.
 *
 * Read `records.ts` first: the metadata is a tree of records in pack files. `lookups.ts` finds paths, tiles and lists in
 * that tree. The layout is not signed; it only locates data that the caller verifies.
 */

export { debianTrace } from "./debian-trace.ts";
export {
  findName,
  listFanOut,
  type NamedSlot,
  type ReadNode,
  readList,
  readNodeRecord,
  readTile,
  topTileLevel,
  walkPath,
} from "./lookups.ts";
export { nextHeadPath, nextHeadUrl } from "./next-head.ts";
export { lateError, PackReader } from "./pack-reader.ts";
export {
  decodeRecord,
  encodeRecord,
  type FileHistory,
  type Layout,
  layoutOf,
  metadataNames,
  type PackRecord,
  packBytesMax,
  type ReadRecord,
  type Ref,
} from "./records.ts";
export {
  cachingNodeReader,
  chunkListItemBytes,
  findPath,
  mayBeEarlier,
  provePath,
  readChunkList,
  type StaticState,
} from "./static-state.ts";
