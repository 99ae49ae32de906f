/**
 * Encrypts and decrypts the content of an embargo, as one AES-256-CTR stream; see `cipher.ts`. The publisher calls
 * `encryptEmbargo`. Hosts decrypt with `DecryptingReader` (see `app/host/embargo`) once enough writers have revealed
 * their shares of the key. The secret sharing of that key is in `core/secret`.
 */

export { ciphertextBytes, DecryptingReader, type EmbargoBlob, encryptEmbargo } from "./cipher.ts";
