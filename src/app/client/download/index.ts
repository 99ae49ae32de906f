/**
 * The operation behind `smalti get` and the library's `download`. Start with `download.ts`.
 */

export {
  type DownloadOptions,
  type DownloadResult,
  type DownloadSource,
  download,
  downloadView,
} from "./download.ts";
