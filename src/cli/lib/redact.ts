/** The secret fields of key files, shares and bucket credentials, also with escaped or without quotes. */
const secretField =
  /\b((?:seed|bytes(?=\\*")|secretAccessKey|sessionToken)\\*"?\s*:\s*\\*"?)[\w+/=-]{32,}/g;
/** A private key of OpenSSH, OpenPGP or PKCS #8, to its end or to the end of the text. */
const armouredKey = /-----BEGIN [A-Z ]*PRIVATE KEY[\s\S]*?(?:-----END [A-Z ]*-----|$)/g;
/** The 64 or more bytes in base64 of a secret key of nix, minisign or signify, after its name or comment. */
const base64Key = /(:|secret key(?:\n|\\n))[A-Za-z0-9+/]{86,}={0,2}(?![\w.+/-])/g;

/** Removes private keys from a diagnostic. Errors repeat arguments, and a script may pass a key to any option. */
export function redactSecrets(text: string): string {
  return text
    .replace(secretField, "$1(not shown)")
    .replace(armouredKey, "(a private key, not shown)")
    .replace(base64Key, "$1(not shown)");
}
