import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, readdir, readFile, rm, symlink } from "node:fs/promises";
import { join, relative } from "node:path";
import { promisify } from "node:util";
import { endsWithUs } from "../children.ts";
import { main } from "../cli.ts";
import { put } from "../clients/ecosystem.ts";
import { debOf, npmOf, wheelOf } from "../clients/package-files.ts";
import { type Net, smalti, startNet } from "../hosts/net.ts";
import { serveStatic } from "../http/download-site.ts";

/** A command is ended after this time, or sooner if an option makes it go on; milliseconds. */
const runMsMax = { usual: 60_000, endless: 8000 };
const endless = /--(watch|follow|every|bwlimit|from|observers)\b/;

/** Loaded into each command: leaves a file if it reads `other-state` or the other genesis, or connects to the port 1. */
const touches = `
const [fs, { Socket }] = [require("fs"), require("net")];
const [{ readFile }, { connect }] = [fs.promises, Socket.prototype];
fs.promises.readFile = (...args) => {
  if (String(args[0]).includes("other-state")) fs.writeFileSync("touched-state", "");
  if (String(args[0]).includes("other/genesis")) fs.writeFileSync("touched-genesis", "");
  return readFile(...args);
};
Socket.prototype.connect = function (...args) {
  if (args.flat()[0]?.port == 1) fs.writeFileSync("touched-server", "");
  return connect.apply(this, args);
};
require("module").syncBuiltinESMExports();`;

/** What differs between two runs of one command. */
const noise: readonly (readonly [RegExp, string])[] = [
  [/\b(run|tree|name)-\d+/g, "$1"],
  [/\d{4}-\d\d-\d\d[T ][\d:.]+Z?|\w{3}, \d\d \w{3} \d{4} [\d:]{8}/g, "TIME"],
  [/(127\.0\.0\.\d)[:_]\d{4,5}/g, "$1"],
  [/[\w+/-]{40,}=*|\b(?!\d{8,12}\b)[0-9a-f]{8,}\b|\b[0-9A-F]{16,}\b/g, "ID"],
  [/[+−-]?[\d.]+ ?(ms|s|[kM]?B\/s)\b/g, "MEASURE"],
  [/(height|epoch|index|notice|leaves|commit|message|version)("?:? )\d+/gi, "$1$2N"],
  [/\d{13,}/g, "N"],
  [/\d+ downloads? from|"verified": \d+/g, "SAMPLE"],
  [/^\d+$/gm, "N"],
  [/ +/g, " "],
];
const steady = (text: string): string =>
  noise.reduce((result, [pattern, name]) => result.replace(pattern, name), text);

/** What happens around a command. The scripts are for a shell with the variables, and with `smalti`. */
export interface Situation {
  /** It runs first. Its output becomes `$ID`. */
  readonly before?: string | undefined;
  /** The output after which a command that keeps running is ended. */
  readonly until?: RegExp | undefined;
  /** It runs just before that, with the command's URL in `$SERVER`. */
  readonly during?: string | undefined;
  /** It runs last, and shows what the command has changed. */
  readonly after?: string | undefined;
}

/** All that a run has shown, written or published. */
export interface Outcome {
  readonly code: number | null;
  readonly isRefused: boolean;
  readonly text: string;
}

/** A sole writer with trees, a repository, a register and proofs, in its second epoch. */
export class OptionFixture {
  readonly #net: Net;
  readonly #variables: Record<string, string> = { DEAD: "http://127.0.0.1:1" };
  #stopStatic = async (): Promise<void> => undefined;
  #runs = 0;

  private constructor(net: Net) {
    this.#net = net;
  }

  static async start(): Promise<OptionFixture> {
    const fixture = new OptionFixture(
      await startNet({ writers: 1, readers: 0, logLevel: "error" }),
    );
    await fixture.#fill().catch(async (error: unknown) => {
      await fixture.stop();
      throw error;
    });
    return fixture;
  }

  async stop(): Promise<void> {
    await this.#stopStatic();
    await this.#net.stop();
  }

  #at(...names: string[]): string {
    return join(this.#net.directory, ...names);
  }

  async #must(line: string): Promise<string> {
    const { code, stdout, stderr } = await smalti(line.split(" "), {
      home: this.#at("w0"),
      cwd: this.#at(),
    });
    if (code !== 0) throw new Error(`${line}: ${stderr}`);
    return stdout;
  }

  async #fill(): Promise<void> {
    await cp(this.#at("keys"), this.#at("w0/config/keys"), { recursive: true });
    await this.#writeFiles();
    const keyOf = async (path: string): Promise<string> =>
      JSON.parse(await readFile(this.#at(path), "utf8")).publicKey;
    await this.#must("publish template/files base");
    const { id, height } = JSON.parse(
      await this.#must("publish base base --delete --receipt receipt -o json"),
    );
    for (const line of [
      "key create archive",
      "add repo demo_1.deb demo_2.deb demo-1.0-py3-none-any.whl demo-2.0-py3-none-any.whl",
      "repo promote repo stable other",
      "repo yank repo demo==2.0",
      "snapshot create first",
      "log append one two three",
      "ref set r value --receipt ref-receipt",
      "ref set s value",
      "proof make base/a --out proof",
      "keys gen publisher --out other.json",
      "keys split other.json --needs 2 --of 3",
      "testnet --writers 4 --readers 0 -o other",
      "blobs seed template/files",
      "epoch end",
      "export www --tree base",
    ])
      await this.#must(line);
    for (const i of [0, 1, 2, 3])
      await put(
        this.#at(`w${i}.json`),
        await this.#must(
          `init --home entry${i} --role writer --moniker w${i} --net 127.0.0.1:${i + 1} --listen 127.0.0.1:${i + 11} -o json`,
        ),
      );
    const www = await serveStatic(this.#at("www"));
    this.#stopStatic = async () => www.close();
    const { http } = this.#net.host("w0");
    const { group } = await this.#net.host("w0").status();
    await put(this.#at("witnesses"), `witness w ${await keyOf("other.json")}\nquorum w\n`);
    Object.assign(this.#variables, {
      URL: http,
      LINK: `${http}/base/#smalti=${group}`,
      STATIC: `${www.url}/base/#smalti=${group}`,
      UPDATE: id,
      HEIGHT: String(height),
      SOON: new Date(Date.now() + 86_400_000).toISOString(),
      KEY: await keyOf("keys/publisher.json"),
      ADMIN: await keyOf("keys/administrator.json"),
      OTHER: await keyOf("other.json"),
    });
  }

  /** `files` and `copy` differ from the tree `base` in every way. */
  async #writeFiles(): Promise<void> {
    const files: Record<string, string | Buffer> = {
      "base/a": "published",
      "template/files/a": "local",
      "template/files/.git/config": "",
      "template/copy/a": "local",
      "template/patterns": "a\n",
      "template/list": "a\nold\nlink\n",
      "touches.cjs": touches,
      "thing.tgz": npmOf("thing", "1.0.0"),
    };
    for (const version of ["1", "2", "3"]) {
      files[`demo_${version}.deb`] = debOf("demo", version);
      files[`demo-${version}.0-py3-none-any.whl`] = wheelOf("demo", `${version}.0`);
    }
    for (let i = 0; i < 14; i++)
      for (const path of [
        "base/new",
        "base/same",
        "base/old",
        "template/files/new",
        "template/files/same",
        "template/copy/new",
        "template/copy/same",
        "template/copy/extra",
      ])
        files[`${path}/${path.endsWith("new") ? `n${i || ""}`.replace(/^n$/, "a") : i}`] =
          path.replace(/.*\//, "");
    for (const [path, content] of Object.entries(files)) await put(this.#at(path), content);
    await symlink("same", this.#at("template/files/link"));
    await mkdir(this.#at("template/files/empty"));
  }

  /** Runs a command in a new working directory. */
  async run(line: string, { until, before, during, after }: Situation): Promise<Outcome> {
    const number = this.#runs++;
    const [cwd, tree] = [this.#at(`run-${number}`), `tree-${number}`];
    await cp(this.#at("template"), cwd, { recursive: true, verbatimSymlinks: true });
    const source = /\$T/.test(line) ? "base" : /\$R/.test(line) ? "repo" : undefined;
    if (source !== undefined) await this.#must(`cp ${source} ${tree}`);
    const variables = {
      ...this.#variables,
      T: tree,
      R: tree,
      N: `name-${number}`,
      NOW: new Date().toISOString(),
    };
    const env = {
      ...process.env,
      ...variables,
      NO_COLOR: "1",
      SMALTI_HOME: this.#at("w0"),
      SMALTI_STATE: "state",
    };
    const shell = async (script = "", more = {}): Promise<string> => {
      const prelude = `smalti() { "${process.execPath}" "${main}" "$@"; }; `;
      const options = { cwd, env: { ...env, ...more } };
      return script && (await promisify(execFile)("sh", ["-ec", prelude + script], options)).stdout;
    };
    const all: Record<string, string> = { ...variables, ID: (await shell(before)).trim() };
    const args = line
      .split(" ")
      .map((word) => word.replace(/\$([A-Z]+)/g, (_, name) => all[name] ?? ""));
    const child = spawn(process.execPath, ["--require", this.#at("touches.cjs"), main, ...args], {
      cwd,
      env,
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
    });
    const { code, output } = await observe(endsWithUs(child), until, (text) =>
      shell(during, { SERVER: /http:\/\/127[\d.:]+/.exec(text)?.[0] }),
    );
    const published = [source && (await this.#published(tree)), await shell(after)].join("\n");
    const text = steady([code, output, await written(cwd), published].join("\n"));
    await rm(cwd, { recursive: true, force: true });
    return { code, text, isRefused: code === 2 && /^error: |\[USAGE\]/m.test(output) };
  }

  /** The paths and texts of a tree. */
  async #published(tree: string): Promise<string> {
    const directory = this.#at(`published-${tree}`);
    await smalti(["get", tree, directory], { home: this.#at("w0") });
    const text = await written(directory).catch(() => "");
    await rm(directory, { recursive: true, force: true });
    return text;
  }
}

/** Collects the output of a command. Once that matches `until`, it adds what `look` sees, and ends the command. */
async function observe(
  child: ChildProcess,
  until: RegExp | undefined,
  look: (output: string) => Promise<string>,
): Promise<{ readonly code: number | null; readonly output: string }> {
  // It may have started hosts.
  const end = (): unknown =>
    child.exitCode ?? child.signalCode ?? process.kill(-Number(child.pid), "SIGKILL");
  const timer = setTimeout(
    end,
    runMsMax[endless.test(child.spawnargs.join(" ")) ? "endless" : "usual"],
  );
  const texts = ["", ""];
  let seen: Promise<string> | undefined;
  for (const [i, stream] of [child.stdout, child.stderr].entries())
    stream?.on("data", (piece: Buffer) => {
      if (seen !== undefined) return;
      texts[i] += piece.toString();
      const match = until?.exec(texts[i] ?? "");
      if (!match) return;
      texts[i] = texts[i]?.slice(0, match.index + match[0].length) ?? "";
      seen = look(texts.join("\n"))
        .catch(() => "failed")
        .finally(end);
    });
  const [code] = await once(child, "close");
  clearTimeout(timer);
  // A host logs as it goes.
  return {
    code,
    output: [...texts, await seen].join("\n").replace(/^.*\b(INFO|WARN)\b.*\n|^\{"level.*\n/gm, ""),
  };
}

/** The paths below a directory, and the texts of small files. It leaves out stores, and the records of clients. */
async function written(directory: string): Promise<string> {
  const lines: string[] = [];
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    const file = join(entry.parentPath, entry.name);
    const path = relative(directory, file);
    if (/(^|\/)(data|state|[._]smalti[\w-]*|cache)\/|^state$/.test(path)) continue;
    const bytes = entry.isFile() ? await readFile(file) : Buffer.alloc(0);
    const isText = bytes.length < 20_000 && !bytes.includes(0) && !/receipt|\.gz|share-/.test(path);
    lines.push(steady(`${path} ${entry.isSymbolicLink()} ${isText ? bytes : ""}`));
  }
  return lines.sort().join("\n");
}
