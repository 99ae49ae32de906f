import { chmod, mkdir, readFile, rename } from "node:fs/promises";
import { dirname, join } from "node:path";
import { CodedError, type Digest, isDigest } from "../../../core/base/index.ts";
import { isInForce, type Notice } from "../../../core/mirror/index.ts";
import {
  listIfPresent,
  replaceFile,
  syncDirectory,
  unlessAbsent,
} from "../../../io/files/index.ts";
import type { Config, Home } from "../config/index.ts";

type Mode = Config["takedowns"]["notices"];

/**
 * What the operator of a host has decided. Each choice is a file in `config/takedowns`, so it outlives the host's data:
 * `SHA256.local` has the reason of a local takedown, `SHA256.lifted` that of an earlier one, and
 * `ID.accepted` marks a reviewed notice.
 */
export class OperatorChoices {
  readonly mode: Mode;
  readonly #directory: string;
  /** Content → reason. Bound: the operator's files. */
  #local: ReadonlyMap<Digest, string> = new Map();
  /** Bound: the operator's files. */
  #accepted: ReadonlySet<Digest> = new Set();
  /** Content that was taken down locally before. Bound: the operator's files. */
  lifted: ReadonlySet<Digest> = new Set();
  /** Rises whenever the choices are read again. */
  revision = 0;

  private constructor(directory: string, mode: Mode) {
    this.#directory = directory;
    this.mode = mode;
  }

  /** Throws CONFIG_UNREADABLE if the files cannot be read. */
  static async load(home: Home, config: Pick<Config, "takedowns">): Promise<OperatorChoices> {
    const directory = join(dirname(home.configFile), "takedowns");
    const choices = new OperatorChoices(directory, config.takedowns.notices);
    await choices.reload();
    return choices;
  }

  get local(): ReadonlyMap<Digest, string> {
    return this.#local;
  }

  /** Whether this host withholds what a notice covers. */
  follows(notice: Notice): boolean {
    if (!isInForce(notice) || this.mode === "ignore") return false;
    return this.mode === "follow" || this.#accepted.has(notice.id);
  }

  async reload(): Promise<void> {
    const local = new Map<Digest, string>();
    const [accepted, lifted] = [new Set<Digest>(), new Set<Digest>()];
    for (const name of await listIfPresent(this.#directory).catch(refuse)) {
      const digest = name.slice(0, 64);
      if (!isDigest(digest)) continue;
      if (name === `${digest}.accepted`) accepted.add(digest);
      if (name === `${digest}.lifted`) lifted.add(digest);
      if (name !== `${digest}.local`) continue;
      const reason = await unlessAbsent(join(this.#directory, name), (path) =>
        readFile(path, "utf8"),
      ).catch(refuse);
      if (reason !== undefined) local.set(digest, reason.trim());
    }
    [this.#local, this.#accepted, this.lifted] = [local, accepted, lifted];
    this.revision++;
  }

  takeDown(content: Digest, reason: string): Promise<void> {
    return this.#write(`${content}.local`, `${reason}\n`);
  }

  async lift(content: Digest): Promise<void> {
    const stem = join(this.#directory, content);
    await rename(`${stem}.local`, `${stem}.lifted`);
    await syncDirectory(this.#directory);
  }

  accept({ id }: Notice): Promise<void> {
    return this.#write(`${id}.accepted`, "");
  }

  /** The host may run as another user than this command, so the files are readable whatever the umask is. */
  async #write(name: string, text: string): Promise<void> {
    if ((await mkdir(this.#directory, { recursive: true })) !== undefined) {
      await chmod(this.#directory, 0o755);
      await syncDirectory(dirname(this.#directory));
    }
    await replaceFile(join(this.#directory, name), text);
    await chmod(join(this.#directory, name), 0o644);
  }
}

function refuse({ code, path }: NodeJS.ErrnoException): never {
  throw new CodedError(
    "CONFIG_UNREADABLE",
    `cannot read the local takedowns in ${path} (${code}); let the host's user read them`,
  );
}
