import type { FastifyInstance, FastifyReply } from "fastify";
import { type Digest, isDigest, isRegisterName, limits } from "../../../core/base/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { answer, bodyOf, clientOf, refuseCode, Waiters } from "../gateway/index.ts";
import type { OwnRegisters } from "./own-registers.ts";

/** Requests that this host relays to a quorum at once. Others wait for their turn. */
const relayedAtOnce = 32;

/** Lists that this host relays at once: they are long. */
const listsAtOnce = 1;

/** Serves registers: requests to this writer, and those that any host relays to a quorum. */
export function registerRoutes(server: FastifyInstance, now: () => OwnRegisters): void {
  const waiters = new Waiters();
  const short = { bodyLimit: limits.registerAnswerBytesMax };
  server.post("/.smalti/v1/registers", short, (request, reply) =>
    waiters.run(request, reply, async (wait) => {
      const { known, many } = request.query as { known?: string; many?: string };
      const of = isDigest(known) ? { ...wait, known } : wait;
      const body = bodyOf(request);
      const said = await (many === undefined ? now().answer(body, of) : now().answerMany(body));
      if (!said.ok) return answer(reply, said);
      const { buffer, byteOffset, byteLength } = said.value;
      return reply
        .header("cache-control", "no-store")
        .type("application/cbor")
        .send(Buffer.from(buffer, byteOffset, byteLength));
    }),
  );
  const relay = new FairLimiter(relayedAtOnce);
  const lists = new FairLimiter(listsAtOnce);
  const told = (reply: FastifyReply, work: () => Promise<object>): Promise<FastifyReply> =>
    relay.run(clientOf(reply.request), async () => {
      try {
        return reply.header("cache-control", "no-store").send(await work());
      } catch (error) {
        const { code, message } = error as { code?: unknown; message?: unknown };
        if (typeof code !== "string") throw error;
        return refuseCode(reply, code, String(message));
      }
    });
  server.get("/.smalti/registers.json", (request, reply) => {
    const { prefix = "" } = request.query as { prefix?: unknown };
    if (typeof prefix !== "string") return refuseCode(reply, "BAD_REQUEST", "give one prefix only");
    return lists.run(clientOf(request), () =>
      told(reply, async () => ({ registers: await now().list(prefix) })),
    );
  });
  server.get("/.smalti/register/*", async (request, reply) => {
    const name = (request.params as { "*": string })["*"];
    const { nonce } = request.query as { nonce?: string };
    if (!isRegisterName(name) || (nonce !== undefined && !isDigest(nonce)))
      return refuseCode(reply, "BAD_REQUEST", "invalid register name, or nonce not 64 hex digits");
    return told(reply, () => now().read(name, nonce as Digest | undefined));
  });
}
