/** Removes the ports from `X-Forwarded-For`. Some proxies add them, and each would count as another client. */
export function withoutPorts(forwardedFor: string): string {
  return forwardedFor
    .split(",")
    .map((hop) => hop.trim().replace(/^(?:\[(.*)\]|([\d.]+))(?::\d+)?$/, "$1$2"))
    .join();
}
