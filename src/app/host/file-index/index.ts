export { FileIndex } from "./file-index.ts";
export { filePlacesRoute } from "./file-places-route.ts";
