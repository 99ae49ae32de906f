import { BlockList, isIP } from "node:net";
import { withoutPorts } from "../forwarded-for.ts";
import type { LoggedRequest } from "./observer.ts";

/** Longest fields after escaping, bytes. GoAccess splits lines of more than 4096 bytes, which would let clients forge one. */
const fieldBytesMax = { line: 2048, header: 900 };

/** Formats requests in the combined log format of Apache and nginx. */
export class CombinedFormat {
  readonly #proxies = new BlockList();
  #time = { second: Number.NaN, text: "" };

  /** `proxies`: the addresses and networks whose `X-Forwarded-For` is trusted. */
  constructor(proxies: readonly string[]) {
    for (const proxy of proxies) {
      const [address = "", bits] = proxy.split("/");
      if (bits === undefined) this.#proxies.addAddress(address, familyOf(address));
      else this.#proxies.addSubnet(address, Number(bits), familyOf(address));
    }
  }

  line(request: LoggedRequest, status: number, bytes: number): string {
    const { line, referer, userAgent } = request;
    return `${this.#client(request)} - - [${this.#now()}] "${requestField(line)}" ${status} ${bytes} "${headerField(referer)}" "${headerField(userAgent)}"\n`;
  }

  /** The nearest address that is not a trusted proxy. */
  #client({ peer = "0.0.0.0", forwardedFor }: LoggedRequest): string {
    let client = peer;
    for (const hop of withoutPorts(forwardedFor ?? "")
      .split(",")
      .reverse()) {
      if (isIP(hop) === 0 || !this.#proxies.check(client, familyOf(client))) break;
      client = hop;
    }
    return client.replace(/^::ffff:(?=\d+\.)|%.*/g, "");
  }

  #now(): string {
    const second = Math.floor(Date.now() / 1000);
    if (second !== this.#time.second) {
      const [, day, month, year, time] = new Date(second * 1000).toUTCString().split(" ");
      this.#time = { second, text: `${day}/${month}/${year}:${time} +0000` };
    }
    return this.#time.text;
  }
}

const familyOf = (address: string): "ipv4" | "ipv6" => (address.includes(":") ? "ipv6" : "ipv4");

function requestField(line: string): string {
  const text = escaped(line);
  if (text.length <= fieldBytesMax.line) return text;
  return (
    truncated(text.slice(0, text.lastIndexOf(" ")), fieldBytesMax.line) +
    text.slice(text.lastIndexOf(" "))
  );
}

const headerField = (value: string | undefined): string =>
  truncated(escaped(value || "-"), fieldBytesMax.header);

/** Escapes as nginx does. Node gives each byte of a header as one character. */
const escaped = (text: string): string =>
  text.replace(
    /[^ -~]|["\\]/g,
    (byte) => `\\x${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`,
  );

const truncated = (text: string, max: number): string =>
  text.length <= max ? text : `${text.slice(0, max).replace(/\\(x.?)?$/, "")}...`;
