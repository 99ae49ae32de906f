export { whyUnsignable } from "./dry-run.ts";
export { keyTexts } from "./forms.ts";
export { JointKeyDesk, jointKeyRoutes } from "./joint-key-desk.ts";
export { certificateMessage, fingerprintOf, openpgpKey } from "./openpgp.ts";
export { signedCheckpointOf } from "./signed-log.ts";
export { JointSigner } from "./signer.ts";
