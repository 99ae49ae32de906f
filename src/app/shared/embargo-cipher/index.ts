export { type Content, SealedReader, sealedBytes, sealing } from "./cipher.ts";
