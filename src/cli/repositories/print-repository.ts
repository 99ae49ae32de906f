import type { ListedPackage } from "../../app/client/repository/index.ts";
import { listPackages, repositorySettings } from "../../app/client/update/index.ts";
import { type CommonOptions, openClient } from "../lib/context.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { repositoryTarget } from "./repository-target.ts";

const columns: Readonly<Record<string, (row: ListedPackage) => string | null | undefined>> = {
  name: ({ name }) => name,
  version: ({ version }) => version,
  format: ({ format }) => format,
  suite: ({ suite, component }) => suite && `${suite}/${component}`,
  build: ({ format, architecture, path }) =>
    format === "python"
      ? (/(?:[^-]+-){2}[^-]+(?=\.whl$)/.exec(path)?.[0] ?? "source")
      : architecture,
  date: ({ time }) => time?.slice(0, 10),
  marks: ({ marks }) => marks.join(" "),
};

/** `smalti repo ls`. */
export async function printPackages(
  argument: string,
  packages: readonly string[],
  given: CommonOptions & { readonly suite?: string },
): Promise<void> {
  const [target, flags] = await repositoryTarget(argument, given);
  const { client } = await openClient(flags);
  const rows = await listPackages(client, target, { packages, suite: flags.suite });
  if (flags.output === "json") return printJson({ packages: rows });
  if (rows.length === 0) return printLine("there are no packages");
  const shown = Object.entries(columns).filter(([, cell]) => rows.some(cell));
  printTable(
    shown.map(([title]) => title),
    rows.map((row) => shown.map(([, cell]) => cell(row) ?? "")),
  );
}

/** `smalti repo set` without a setting. */
export async function printSettings(argument: string, given: CommonOptions): Promise<void> {
  const [target, flags] = await repositoryTarget(argument, given);
  const settings = await repositorySettings((await openClient(flags)).client, target);
  if (flags.output === "json") return printJson(settings);
  const rows = Object.entries(settings).map(([name, value]) => [name, String(value)]);
  if (rows.length === 0) return printLine("the repository has no settings");
  printTable(["setting", "value"], rows);
}
