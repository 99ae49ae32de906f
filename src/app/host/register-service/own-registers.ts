import { access } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import {
  type Author,
  type Digest,
  defined,
  fail,
  ok,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { mayRegister } from "../../../core/mirror/index.ts";
import { decodeRequest, encodeReading, type RegisterRecord } from "../../../core/register/index.ts";
import { type LoadedKey, replaceFile } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { sodiumSigner } from "../../../io/signatures/index.ts";
import {
  decodeRequests,
  encodeAnswers,
  HttpWay,
  RegisterClient,
} from "../../client/registers/index.ts";
import { EpochTrust } from "../../client/trees/index.ts";
import type { Wait } from "../../shared/async/index.ts";
import { Aside, type Service } from "../../shared/async/index.ts";
import { keysNamedBy } from "../committee/index.ts";
import type { RegisterReport } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import { type ArrivalProgress, RegisterDesk, type RegisterSeat } from "../register-server/index.ts";
import type { HostStoreParts } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { FollowedNames } from "./followed-names.ts";

/** Registers in one answer. */
const listedMax = 1000;
/** Interval at which a former writer checks whether others have the registers that it keeps, milliseconds. */
const lookEveryMs = 5000;

/** A host in one epoch, as far as its registers need it. */
interface RegisterParts {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly dataDirectory: string;
  readonly role: Pick<Role, "state">;
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
}

/** The registers of a host, kept from the first epoch in which it is a writer until later writers have them. */
export class OwnRegisters implements Service {
  readonly #openState: HostStoreParts["openState"];
  readonly #long = new Aside();
  #parts: RegisterParts | undefined;
  #store: StateStore | undefined;
  #desk: RegisterDesk | undefined;
  #way: HttpWay | undefined;
  #client: RegisterClient | undefined;
  #timer: NodeJS.Timeout | undefined;
  readonly #followed = new FollowedNames(async (name) => (await this.#reader.read(name)).record);

  constructor(openState: HostStoreParts["openState"]) {
    this.#openState = openState;
  }

  /** Whether nothing of the registers of earlier epochs is left to fetch. */
  get isWhole(): boolean {
    return this.#desk?.isWhole ?? true;
  }

  /** Progress of fetching them from earlier writers. */
  get progress(): ArrivalProgress | undefined {
    return this.#desk?.progress;
  }

  /**
   * Enters an epoch, before the host signs anything in it. `self`: its place among the writers, if it is one.
   * `isWhole`: no data were lost.
   */
  async enter(
    parts: RegisterParts,
    { self, isWhole }: { readonly self: Author | undefined; readonly isWhole: boolean },
  ): Promise<void> {
    const { network, newest, verifier, keysDirectory, dataDirectory, nodeKey } = parts;
    // A group that split from another one has registers of its own.
    if (this.#parts !== undefined && this.#parts.network.group !== network.group)
      await this.#close();
    this.#parts = parts;
    this.#way = new HttpWay(new EpochTrust({ network: newest, verifier }));
    this.#client = new RegisterClient({ way: this.#way, verifier });
    const directory = join(dataDirectory, "registers", network.group.slice(0, 16));
    // Outside that directory: if an operator removes a damaged one, the mark shows that this host had registers.
    const mark = join(dataDirectory, `registers-${network.group.slice(0, 16)}`);
    const isMember = network.writers.some((one) => one.nodeKey === nodeKey.publicKey);
    if (!isMember && !(await isFile(mark)) && !(await isFile(directory))) return;
    this.#desk ??= await this.#open(parts, directory);
    const isLost = !this.#desk.isKnown && (await isFile(mark));
    const seat = self === undefined ? undefined : await seatOf(network, self, keysDirectory);
    await this.#desk.enter(network, { seat, isWhole: isWhole && !isLost });
    if (!(await isFile(mark))) await replaceFile(mark, "");
  }

  async #open({ verifier, nodeKey }: RegisterParts, directory: string): Promise<RegisterDesk> {
    const now = (): RegisterParts => defined(this.#parts, "the host is in an epoch");
    const store = await this.#openState(directory);
    this.#store = store;
    this.#timer = setInterval(() => this.#look(), lookEveryMs);
    this.#timer.unref();
    // Requests to others always belong to the present epoch.
    const way = (): HttpWay => defined(this.#way, "the host is in an epoch");
    return new RegisterDesk({
      store: orFatal(store, (error) => now().fatal(error)),
      verifier,
      node: nodeKey.signer,
      way: {
        get network(): Network {
          return way().network;
        },
        ask: (server, request, how) => way().ask(server, request, how),
        advance: (server) => way().advance(server),
        later: (ms, run) => way().later(ms, run),
        nonce: () => way().nonce(),
        below: (n) => way().below(n),
      },
      nowMs: () => performance.now(),
      aside: (work) => this.#long.run(work),
      mayWrite: (publisher, name) => {
        const { policy, tsMs } = now().role.state;
        // The order's clock stands still while nothing is ordered, but rights expire all the same.
        return mayRegister(policy, { publisher, name }, Math.max(tsMs, Date.now()));
      },
    });
  }

  /**
   * Drops the registers of a host that left the committee, once a quorum of the present writers reported in the order
   * that they lack nothing.
   */
  #look(): void {
    const { role, network, nodeKey, log } = defined(this.#parts, "the host is in an epoch");
    const isMember = network.writers.some((one) => one.nodeKey === nodeKey.publicKey);
    const { transferred } = role.state.membership;
    if (isMember || transferred.size < network.quorum) return;
    void this.#desk?.giveUp().catch((error: unknown) => {
      log.error({ reason: String(error) }, "cannot remove registers that later writers have");
    });
  }

  async #close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#desk?.stop();
    await this.#store?.close();
    this.#desk = undefined;
    this.#store = undefined;
  }

  async stop(): Promise<void> {
    await this.#close();
  }

  // ── for others ──

  async answer(
    request: Uint8Array,
    wait: Wait & { readonly known?: Digest },
  ): Promise<Result<Uint8Array>> {
    if (this.#desk === undefined) {
      const asked = decodeRequest(request);
      const { epoch } = defined(this.#parts, "the host is in an epoch").network;
      return asked.ok && asked.value.epoch < epoch
        ? fail("OTHER_EPOCH", `the network is in epoch ${epoch}`)
        : fail("NOT_A_WRITER", "this host is not a writer of the network; ask one that is");
    }
    return this.#desk.answer(request, wait.ms === 0 ? undefined : wait);
  }

  async answerMany(requests: Uint8Array): Promise<Result<Uint8Array>> {
    const all = decodeRequests(requests);
    if (!all.ok) return all;
    const said = await this.#desk?.answerMany(all.value);
    if (said === undefined) return this.answer(all.value[0] ?? requests, { ms: 0 });
    return ok(
      encodeAnswers(
        said.map((one) =>
          one.ok ? one.value : { code: one.error.code, message: one.error.detail },
        ),
      ),
    );
  }

  get #reader(): RegisterClient {
    return defined(this.#client, "the host is in an epoch");
  }

  async read(name: string, nonce?: Digest): Promise<RegisterReport> {
    const { record, ...reading } = await this.#reader.read(
      name,
      nonce === undefined ? {} : { nonce },
    );
    return { ...reportOf(name, record), reading: toBase64(encodeReading(reading)) };
  }

  /** Returns the height that a register names. If it is above `served`, the one that it named before counts, if any. */
  heightOf(name: string, served: number): Promise<number | undefined> {
    return this.#followed.heightOf(name, served);
  }

  async list(prefix: string): Promise<readonly Omit<RegisterReport, "reading">[]> {
    const rows: Omit<RegisterReport, "reading">[] = [];
    for await (const record of this.#reader.list(prefix, { namesMax: 4 * listedMax })) {
      rows.push(reportOf(record.name, record));
      // Answers of this host itself arrive without any pause.
      if (rows.length % rowsAtOnce === 0) await setImmediate();
      if (rows.length >= listedMax) break;
    }
    return rows;
  }
}

/** Rows of a list that are made without a pause. */
const rowsAtOnce = 128;

const isFile = (path: string): Promise<boolean> =>
  access(path).then(
    () => true,
    () => false,
  );

async function seatOf(
  { configuration }: Network,
  self: Author,
  keysDirectory: string,
): Promise<RegisterSeat> {
  const member = defined(configuration.members[self], "a writer is a member");
  const { cosign } = await keysNamedBy(member, keysDirectory);
  return { author: self, signer: sodiumSigner(cosign) };
}

/** Wraps a store so that a failed read or write ends the host. Answers after that could be wrong. */
function orFatal(store: StateStore, fatal: (error: unknown) => void): StateStore {
  const told = (error: unknown): never => {
    fatal(error);
    throw error;
  };
  const tried = <T>(work: () => T): T => {
    try {
      return work();
    } catch (error) {
      return told(error);
    }
  };
  return {
    get: (key) => tried(() => store.get(key)),
    range: (range) => store.range(range),
    keys: (range) => tried(() => store.keys(range)),
    write: (...parts) => tried(() => store.write(...parts)),
    flushed: () => store.flushed().catch(told),
    frozen: () => store.frozen(),
    close: () => store.close(),
  };
}

function reportOf(
  name: string,
  record: RegisterRecord | undefined,
): Omit<RegisterReport, "reading"> {
  const value = record?.value === undefined ? null : toBase64(record.value);
  return { name, value, n: record?.at.n ?? 0, by: record?.at.client };
}
