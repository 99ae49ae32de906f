import { limits } from "./limits.ts";

const pattern = /^[A-Za-z0-9][A-Za-z0-9._+-]*(\/[A-Za-z0-9][A-Za-z0-9._+-]*)*$/;

/** Whether this is a valid register name: components like tree names, joined by slashes, at most 200 characters. */
export function isRegisterName(name: string): boolean {
  return name.length <= limits.registerNameBytesMax && pattern.test(name);
}

/** Whether the name of some register can begin with this text. */
export function isRegisterPrefix(prefix: string): boolean {
  return isRegisterName(prefix) || isRegisterName(`${prefix}0`);
}
