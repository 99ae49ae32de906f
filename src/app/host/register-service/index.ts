export { OwnRegisters } from "./own-registers.ts";
export { registerRoutes } from "./register-routes.ts";
