// A lazy import of a whole module would put all of it into the bundle of `publish`.

export { checkPlan } from "../repository/index.ts";
