import type { Command } from "commander";

/** Section → what programs can use there, one thing a line. `(required)`: they must give it. */
export type Surface = Readonly<Record<string, readonly string[]>>;

/** A line of the record: what, since which release, and why it is gone. */
interface Row {
  readonly thing: string;
  readonly since: string;
  readonly isRequired: boolean;
  readonly gone: string | undefined;
}

/** The release of what was not released yet. */
const next = "next";
const required = " (required)";

/** How a record and the present differ. */
export interface Compared {
  /** What earlier programs use and no longer find, in words. */
  readonly broken: readonly string[];
  /** The record with everything that is new. */
  readonly updated: string;
}

/** Compares the present surface with a record, and adds to the record what is new. */
export function compareSurface(record: string, present: Surface): Compared {
  const [header = ""] = record.split("\n[");
  const recorded = rowsIn(record);
  const broken: string[] = [];
  const names = new Set([...Object.keys(present), ...recorded.keys()]);
  const sections = [...names].map((section) => {
    const before = recorded.get(section) ?? new Map<string, Row>();
    const lines = present[section] ?? [];
    const now = new Map(lines.map((line) => [line.replace(required, ""), line.endsWith(required)]));
    broken.push(...breaksIn(before, now).map((what) => `[${section}] ${what}`));
    return [`[${section}]`, ...updatedRows(before, now).map(textOf)].join("\n");
  });
  return { broken, updated: `${[header.trimEnd(), ...sections].join("\n\n")}\n` };
}

type Rows = ReadonlyMap<string, Row>;

function isReleased(row: Row | undefined): boolean {
  return row !== undefined && row.since !== next;
}

/** Whether earlier programs do not give what is required now. It may be, only where all around it is new too. */
function isNewDuty(before: Rows, thing: string): boolean {
  const known = before.get(thing);
  if (known?.isRequired === true) return false;
  const owner = /^(.*)[ .]/.exec(thing)?.[1];
  const around = owner === undefined ? [...before.values()] : [known, before.get(owner)];
  return around.some(isReleased);
}

function breaksIn(before: Rows, now: ReadonlyMap<string, boolean>): readonly string[] {
  const missing = [...before.values()]
    .filter((row) => isReleased(row) && row.gone === undefined && !now.has(row.thing))
    .map(({ thing, since }) => `${thing} was removed; programs use it since ${since}`);
  const duties = [...now]
    .filter(([thing, isRequired]) => isRequired && isNewDuty(before, thing))
    .map(([thing]) => `${thing} is required now; earlier programs do not give it`);
  return [...missing, ...duties];
}

function updatedRows(before: Rows, now: ReadonlyMap<string, boolean>): readonly Row[] {
  const kept = [...before.values()].filter((row) => isReleased(row) && !now.has(row.thing));
  const there = [...now].map(([thing, isRequired]) => ({
    thing,
    since: before.get(thing)?.since ?? next,
    // An update must not hide a break: only people accept a new duty.
    isRequired: isRequired && !isNewDuty(before, thing),
    gone: undefined,
  }));
  return [...kept, ...there].sort((a, b) => (a.thing < b.thing ? -1 : 1));
}

function textOf({ thing, since, isRequired, gone }: Row): string {
  return `${since} ${thing}${isRequired ? required : ""}${gone === undefined ? "" : ` # gone: ${gone}`}`;
}

/** Skips what is no row, so that a merge of two branches can keep the lines of both, marks of the conflict included. */
function rowsIn(record: string): ReadonlyMap<string, ReadonlyMap<string, Row>> {
  const sections = new Map<string, Map<string, Row>>();
  let rows = new Map<string, Row>();
  for (const line of record.split("\n")) {
    const [, section] = /^\[(.+)\]$/.exec(line) ?? [];
    if (section !== undefined) {
      rows = sections.get(section) ?? new Map<string, Row>();
      sections.set(section, rows);
      continue;
    }
    const [, since, what, gone] = /^([\w.]+) (.+?)(?: # gone: (.+))?$/.exec(line) ?? [];
    if (since === undefined || what === undefined || sections.size === 0) continue;
    const [thing, isRequired] = [what.replace(required, ""), what.endsWith(required)];
    rows.set(thing, { thing, since, isRequired, gone });
  }
  return sections;
}

/** Commands with the number of their arguments, and their flags. */
export function commandSurface(program: Command): readonly string[] {
  return program.commands.flatMap((command) => [
    ...definitionOf(command),
    ...commandSurface(command),
  ]);
}

function definitionOf(command: Command): readonly string[] {
  const name = pathOf(command);
  const given = command.registeredArguments;
  const needed = given.filter((one) => one.required).length;
  const calls = Array.from({ length: given.length - needed + 1 }, (_, i) =>
    [name, ...Array<string>(needed + i).fill("_")].join(" "),
  );
  const flags = command.options.flatMap((option) => {
    const value = option.required ? "=…" : option.optional ? "[=…]" : "";
    const long = `${name} ${option.long}${value}${option.mandatory ? required : ""}`;
    return option.short === undefined ? [long] : [long, `${name} ${option.short}`];
  });
  const variadic = given.at(-1)?.variadic === true ? [`${name} …`] : [];
  return [name, ...calls, ...variadic, ...flags];
}

function pathOf(command: Command): string {
  const { parent } = command;
  return parent === null || parent.parent === null
    ? command.name()
    : `${pathOf(parent)} ${command.name()}`;
}

/** As far as the keys of a config need it, a schema of valibot. */
interface Schema {
  readonly type: string;
  readonly wrapped?: Schema;
  readonly entries?: Readonly<Record<string, Schema>>;
  readonly item?: Schema;
}

/** The keys of a config file, such as `http.listen`. */
export function configSurface({ type, wrapped, entries, item }: Schema): readonly string[] {
  if (type === "optional" && wrapped !== undefined) return configSurface(wrapped);
  if (type === "array" && item !== undefined) return configSurface(item);
  return Object.entries(entries ?? {}).flatMap(([key, value]) => [
    `${key}${value.type === "optional" ? "" : required}`,
    ...configSurface(value).map((below) => `${key}.${below}`),
  ]);
}

/** The routes in what `printRoutes` of a server returns. */
export function routeSurface(printed: string): readonly string[] {
  const routes: string[] = [];
  const above: string[] = [];
  for (const line of printed.split("\n")) {
    const [, indent = "", path, methods] =
      /^([│ ]*)[├└]── (\S*)(?: \(([A-Z, ]+)\))?/.exec(line) ?? [];
    if (path === undefined) continue;
    above.length = indent.length / 4;
    above.push(path);
    for (const method of methods?.split(", ") ?? [])
      if (method !== "HEAD") routes.push(`${method} ${above.join("").replace(/:\w+/g, "*")}`);
  }
  return routes;
}

/** The members of a JSON value, such as `writers[].name`. */
export function jsonSurface(value: unknown, at = ""): readonly string[] {
  if (Array.isArray(value)) return value.flatMap((one) => jsonSurface(one, `${at}[]`));
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, below]) => {
    const path = at === "" ? name : `${at}.${name}`;
    return [path, ...jsonSurface(below, path)];
  });
}
