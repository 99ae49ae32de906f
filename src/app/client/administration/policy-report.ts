import type { Policy } from "../../../core/mirror/index.ts";
import { call, policyReportEndpoint } from "../../shared/api/index.ts";
import { requestAny } from "../verify/index.ts";
import type { Sources } from "./sources.ts";

/** Requests the policy from any server. It is not verified. */
export async function fetchPolicy(sources: Sources): Promise<Policy> {
  const { response } = await requestAny(sources.servers, (server, signal) =>
    call(server, policyReportEndpoint, {}, { signal }),
  );
  return response;
}
