import { InvalidArgumentError } from "commander";

/** Parses `host:port` for commander. Throws InvalidArgumentError. */
export function endpointFlag(text: string): string {
  if (!/^(\[[0-9a-fA-F:]+\]|[^:\s]+):\d{1,5}$/.test(text))
    throw new InvalidArgumentError("Expected host:port, for example 127.0.0.1:8888.");
  return text;
}

/** Parses a whole number for commander. Throws InvalidArgumentError. */
export function natural(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError("Expected a whole number.");
  return Number(text);
}
