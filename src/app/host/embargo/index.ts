export { Unsealer } from "./embargo-decryptor.ts";
export { ShareKeeper } from "./share-keeper.ts";
export { ShareDesk, shareRoutes } from "./share-service.ts";
