import { isIP } from "node:net";
import * as v from "valibot";
import { messageOf } from "../../../core/base/index.ts";
import { excludedBy } from "../../client/local/index.ts";
import { parseRate } from "../../shared/http/index.ts";

export const endpoint = v.pipe(
  v.string(),
  v.regex(/^(\[[0-9a-fA-F:]+\]|[^:\s]+):\d{1,5}$/, "expected host:port, e.g. 127.0.0.1:8080"),
  v.check((text) => Number(text.slice(text.lastIndexOf(":") + 1)) < 65536, "a port is below 65536"),
);
export const url = v.pipe(v.string(), v.url("expected a URL, e.g. http://mirror.example:8080"));
/** A base URL that this host publishes. */
export const publicUrl = v.pipe(
  url,
  v.regex(
    /^https?:\/\/[^/@?#\s]+(\/[^?#\s]*)?$/,
    "expected an http or https URL without a password, query or fragment",
  ),
);
export const addresses = v.pipe(
  v.string(),
  v.check(isNetwork, "expected an address or a network, e.g. 127.0.0.1 or 10.0.0.0/8"),
);

/** A pattern in the syntax of `--exclude`. */
export const pathPattern = v.pipe(
  v.string(),
  v.nonEmpty('expected a pattern, e.g. "pool/**"'),
  v.rawCheck(({ dataset, addIssue }) => {
    try {
      if (dataset.typed) excludedBy([{ action: "exclude", pattern: dataset.value }]);
    } catch (error) {
      addIssue({ message: messageOf(error) });
    }
  }),
);

const unitBytes = { "": 1, k: 1e3, M: 1e6, G: 1e9, T: 1e12 } as const;
/** Bytes, as a number or with a unit: "500GB". */
export const size = v.pipe(
  v.union([v.string(), v.number()], 'expected a size, e.g. "500GB"'),
  v.transform(String),
  v.regex(/^\d{1,15}(\.\d{1,3})? ?([kMGT]?B)?$/, 'expected a size, e.g. "500GB"'),
  v.transform((text) => {
    const [, count, unit = ""] = /^([\d.]+) ?([kMGT]?)/.exec(text) ?? [];
    return Math.round(Number(count) * unitBytes[unit as keyof typeof unitBytes]);
  }),
);
const rateMessage = 'expected 0, or a rate of at least "0.5K", e.g. "10M"';
/** Bytes per second, from a rate in the syntax of `--bwlimit`. */
export const rate = v.pipe(
  v.union([v.string(), v.number()], rateMessage),
  v.transform((value) => parseRate(String(value))),
  v.number(rateMessage),
);
export const rounds = v.pipe(v.number(), v.integer(), v.minValue(2), v.maxValue(1_000_000));
export const milliseconds = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(60_000));

/** Whether the text is an IP address, or a network in CIDR notation. */
function isNetwork(text: string): boolean {
  const [address = "", bits, ...rest] = text.split("/");
  const family = isIP(address);
  const isValidPrefix =
    bits === undefined || (/^\d{1,3}$/.test(bits) && Number(bits) <= (family === 6 ? 128 : 32));
  return family !== 0 && isValidPrefix && rest.length === 0;
}
