/** Percent-encodes a path for a URL. */
export const urlOfPath = (path: string): string =>
  path.split("/").map(encodeURIComponent).join("/");
