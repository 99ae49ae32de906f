import { readdirSync } from "node:fs";
import { join } from "node:path";
import ts from "typescript";
import type { Surface } from "./surface.ts";

/** Calls whose last argument a command prints as JSON. */
const printers = /^(sayJson|sayEvent|printJson|printJsonStream|printEvent)\(/;
/** Calls whose last argument, or the value of that `Result`, a route sends as JSON. */
const senders = /^reply\.send\(|^(answer|sendResult)\(reply$/;
/** Nested objects are listed down to this depth. */
const depthMax = 4;

/**
 * Lists the JSON fields that each route sends and each command prints, such as `status [].height`. They come from the
 * static types of the serialised values, so the list includes fields that only rare states produce.
 */
export function jsonOutputSurface(root: string): Surface {
  const files = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" })
    .filter((name) => /^(app|cli)\/.*\.ts$/.test(name))
    .map((name) => join(root, "src", name));
  const options: ts.CompilerOptions = {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2025,
    lib: ["lib.es2025.d.ts"],
    types: [],
    strict: true,
  };
  const host = ts.createCompilerHost(options);
  // A function declared to return `object` hides its fields, so let the compiler infer them.
  host.readFile = (file) =>
    ts.sys.readFile(file)?.replaceAll(/\): (?:object|Promise<object>) (\{|=>)/g, ") $1");
  host.jsDocParsingMode = ts.JSDocParsingMode.ParseNone;
  const program = ts.createProgram(files, options, host);
  const index = new SourceIndex(
    program.getTypeChecker(),
    files.flatMap((file) => program.getSourceFile(file) ?? []),
  );
  return {
    "JSON fields of routes": index.fields(senders, (call) => index.routeOf(call)),
    "JSON fields of commands": index.fields(printers, (call) => index.commandOf(call)),
  };
}

/** Names the route or command that a call defines, if it defines one. */
type Definition = (call: ts.CallExpression) => string | undefined;

class SourceIndex {
  readonly #checker: ts.TypeChecker;
  readonly #calls: ts.CallExpression[] = [];
  readonly #identifiers = new Map<string, ts.Identifier[]>();

  constructor(checker: ts.TypeChecker, files: readonly ts.SourceFile[]) {
    this.#checker = checker;
    const visit = (node: ts.Node): void => {
      if (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) return;
      if (ts.isCallExpression(node)) this.#calls.push(node);
      if (ts.isIdentifier(node)) {
        if (!this.#identifiers.has(node.text)) this.#identifiers.set(node.text, []);
        this.#identifiers.get(node.text)?.push(node);
      }
      ts.forEachChild(node, visit);
    };
    for (const file of files) visit(file);
  }

  /** Lists `OWNER FIELD` for the values passed in the calls that `sinks` matches. */
  fields(sinks: RegExp, definition: Definition): readonly string[] {
    const lines = this.#calls.flatMap((call) => {
      const value = call.arguments.at(-1);
      if (value === undefined || !sinks.test(openingOf(call))) return [];
      const type = this.#checker.getTypeAtLocation(value);
      const paths = this.#paths(calleeName(call) === "send" ? [type] : this.#unwrap(type), "", 0);
      const owners = this.#owners(call, definition, new Set());
      return owners.flatMap((owner) => paths.map((path) => `${owner} ${path}`));
    });
    return [...new Set(lines)];
  }

  /** `server.get("/path", handler)`, or the same with the `route` of an endpoint. */
  routeOf(call: ts.CallExpression): string | undefined {
    const [first, second] = call.arguments;
    const method = calleeName(call);
    if (first === undefined || second === undefined || !/^(get|post|put)$/.test(method)) return;
    const path = this.#text(first);
    if (path?.startsWith("/") !== true) return undefined;
    return `${method.toUpperCase()} ${path.replace(/:\w+/g, "*")}`;
  }

  /** `parent.command("name")….action(handler)`. */
  commandOf(call: ts.CallExpression): string | undefined {
    if (calleeName(call) !== "action") return undefined;
    return this.#commandPath(call).join(" ") || undefined;
  }

  #commandPath(node: ts.Node | undefined): readonly string[] {
    if (node === undefined) return [];
    if (ts.isIdentifier(node))
      return this.#commandPath(this.#initializer(node) ?? this.#argument(node));
    if (!ts.isCallExpression(node)) return [];
    const { expression: callee, arguments: args } = node;
    // A function that adds options returns the command that it was given.
    if (!ts.isPropertyAccessExpression(callee)) return this.#commandPath(args[0]);
    const above = this.#commandPath(callee.expression);
    const name = callee.name.text === "command" && args[0] ? this.#text(args[0]) : undefined;
    return name === undefined ? above : [...above, name.replace(/ .*/, "")];
  }

  /** Evaluates a constant string. */
  #text(node: ts.Node | undefined): string | undefined {
    if (node === undefined || ts.isStringLiteralLike(node)) return node?.text;
    if (ts.isIdentifier(node)) return this.#text(this.#initializer(node));
    if (ts.isTemplateExpression(node)) {
      const spans = node.templateSpans.map(
        (s) => (this.#text(s.expression) ?? "*") + s.literal.text,
      );
      return node.head.text + spans.join("");
    }
    if (!ts.isPropertyAccessExpression(node) || node.name.text !== "route") return undefined;
    const endpoint = this.#declaration(node.expression)?.getText() ?? "";
    return /\broute: "([^"]+)"/.exec(endpoint)?.[1];
  }

  #declaration(node: ts.Node): ts.Declaration | undefined {
    const symbol = this.#checker.getSymbolAtLocation(node);
    const isAlias = symbol !== undefined && (symbol.flags & ts.SymbolFlags.Alias) !== 0;
    return (isAlias ? this.#checker.getAliasedSymbol(symbol) : symbol)?.valueDeclaration;
  }

  #initializer(name: ts.Identifier): ts.Expression | undefined {
    const declaration = this.#declaration(name);
    return declaration && ts.isVariableDeclaration(declaration)
      ? declaration.initializer
      : undefined;
  }

  /** Returns what the first caller passes for a parameter. */
  #argument(name: ts.Identifier): ts.Expression | undefined {
    const parameter = this.#declaration(name);
    if (parameter === undefined || !ts.isParameter(parameter)) return undefined;
    const { parent } = parameter;
    const call = (this.#identifiers.get(functionName(parent)?.text ?? "") ?? [])
      .filter((use) => this.#declaration(use) === parent)
      .map((use) => use.parent)
      .find(ts.isCallExpression);
    return call?.arguments[parent.parameters.indexOf(parameter)];
  }

  /** Finds the definitions from which a node is reached, through any number of named functions. */
  #owners(node: ts.Node, definition: Definition, visited: Set<ts.Node>): readonly string[] {
    for (let outer = node.parent; !ts.isSourceFile(outer); outer = outer.parent) {
      const owner = ts.isCallExpression(outer) ? definition(outer) : undefined;
      if (owner !== undefined) return [owner];
      const name = functionName(outer);
      if (name === undefined) continue;
      if (visited.has(outer)) return [];
      visited.add(outer);
      return (this.#identifiers.get(name.text) ?? [])
        .filter((use) => use !== name && this.#declaration(use) === outer)
        .flatMap((use) => this.#owners(use, definition, visited));
    }
    return [];
  }

  /** Replaces a `Result` by its value. */
  #unwrap(type: ts.Type): readonly ts.Type[] {
    const members = type.isUnion() ? type.types : [type];
    if (!members.some((member) => member.getProperty("ok") && member.getProperty("value")))
      return members;
    const values = members.flatMap((member) => member.getProperty("value") ?? []);
    return values.map((value) => this.#checker.getTypeOfSymbol(value));
  }

  #paths(types: readonly ts.Type[], prefix: string, depth: number): readonly string[] {
    const checker = this.#checker;
    return types.flatMap((type) => {
      if (type.isUnion()) return this.#paths(type.types, prefix, depth);
      if (depth > depthMax || !isPlainObject(type)) return [];
      const items =
        type.symbol?.name === "Spool"
          ? checker.getTypeArguments(type as ts.TypeReference)[0]
          : type.getNumberIndexType();
      if (items !== undefined) return this.#paths([items], `${prefix}[]`, depth + 1);
      return type.getProperties().flatMap((field) => {
        const value = checker.getTypeOfSymbol(field);
        if (value.getCallSignatures().length > 0 || !/^[a-z]/i.test(field.name)) return [];
        if ((value.flags & ts.TypeFlags.Undefined) !== 0) return [];
        const path = prefix === "" ? field.name : `${prefix}.${field.name}`;
        return [path, ...this.#paths([value], path, depth + 1)];
      });
    });
  }
}

/** The callee's root and name, and the first argument if it is a name: `reply.send(` or `answer(reply`. */
function openingOf(call: ts.CallExpression): string {
  const root = ts.isPropertyAccessExpression(call.expression)
    ? `${call.getFirstToken()?.getText()}.`
    : "";
  const [first] = call.arguments;
  return `${root}${calleeName(call)}(${first && ts.isIdentifier(first) ? first.text : ""}`;
}

function calleeName({ expression }: ts.CallExpression): string {
  return (ts.isPropertyAccessExpression(expression) ? expression.name : expression).getText();
}

function functionName(node: ts.Node): ts.Identifier | undefined {
  const isFunction =
    ts.isFunctionDeclaration(node) ||
    ts.isMethodDeclaration(node) ||
    (ts.isVariableDeclaration(node) && ts.isFunctionLike(node.initializer));
  return isFunction && node.name && ts.isIdentifier(node.name) ? node.name : undefined;
}

/** Excludes branded primitives, and built-in classes such as `Map` and `Uint8Array`. */
function isPlainObject(type: ts.Type): boolean {
  if (type.isIntersection()) return type.types.every(isPlainObject);
  const name = type.symbol?.name ?? "";
  const isBuiltIn = /^(Readonly)?(Map|Set)$|^(Uint8Array|Buffer|Promise|Readable\w*)$/.test(name);
  return (type.flags & ts.TypeFlags.Object) !== 0 && !isBuiltIn;
}
