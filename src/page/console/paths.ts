/** Returns the base URL of the host that served a page. A proxy may mount the host below a path. */
export const hostOfPage = ({
  origin,
  pathname,
}: {
  readonly origin: string;
  readonly pathname: string;
}): string => `${origin}${/^(.*?)\/\.smalti\//.exec(pathname)?.[1] ?? ""}`;
