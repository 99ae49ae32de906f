import type { FastifyReply } from "fastify";

/** Refuses a request with a status, a stable code and a message. */
export function refuse(
  reply: FastifyReply,
  status: number,
  code: string,
  message: string,
): FastifyReply {
  return reply
    .code(status)
    .header("cache-control", "no-store")
    .type("application/json")
    .send({ code, message });
}

/** Why a path cannot be served. */
export interface Refusal {
  readonly status: number;
  readonly code: string;
  readonly message: string;
  /** Whether nothing is at the path and no symbolic link was followed. */
  readonly isAbsent?: boolean;
  /** URL reference of the notice by which the file is withheld. */
  readonly notice?: string;
}

/** For a request that lacked a directory of a height: returns the refusal, unless this host should have it. */
export function refusalIfDropped(
  { directoriesFrom = 0 }: { readonly directoriesFrom?: number },
  height: number,
): Refusal | undefined {
  const message = `this host no longer keeps height ${height}; try another mirror`;
  return height < directoriesFrom ? { status: 410, code: "NOT_KEPT", message } : undefined;
}
