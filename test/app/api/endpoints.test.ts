// Tier: quick
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import * as fc from "fast-check";
import { openAdmin } from "../../../src/app/host/node/admin.ts";
import { openGateway } from "../../../src/app/host/node/http.ts";
import * as api from "../../../src/app/shared/api/index.ts";
import { tier } from "../../support/scope.ts";
import { routeSurface } from "../../support/surface.ts";

const routes = Object.entries(api).filter(([name]) => /(Route|Endpoint)$/.test(name)) as [
  string,
  api.Route<unknown> | api.Endpoint<unknown, unknown>,
][];

const digest = "ab".repeat(32);

/** A value for every parameter of every route. Free text has the characters that a URL must escape. */
const params = {
  mode: "probe",
  ...Object.fromEntries(
    ["digest", "changes", "group", "nonce", "sha256", "client", "writer"].map((name) => [
      name,
      digest,
    ]),
  ),
  ...Object.fromEntries(
    ["size", "height", "from", "tsMs", "limit", "start", "end", "bytes", "after", "sequence"].map(
      (name) => [name, 7],
    ),
  ),
  ...Object.fromEntries(
    ["id", "host", "name", "path", "tree", "by", "prefix"].map((name) => [name, "a b/c?d#e&f=%"]),
  ),
  via: ["0123abcd"],
};

test("the URL of each request matches its route", () => {
  assert.ok(routes.length > 80);
  for (const [name, { route, url }] of routes) {
    const text = url(name === "uploadLargeRoute" ? { ...params, position: { offset: 7 } } : params);
    const { pathname, search, searchParams } = new URL(text, "http://host.invalid");
    assert.equal(pathname + search, text, `${name} escapes its parameters`);
    assert.ok(!searchParams.has("f") && !text.includes("undefined"), `${name}: ${text}`);
    const pattern = route.replaceAll(".", "\\.").replace(/:\w+/g, "[^/]+").replace("*", ".+");
    assert.match(pathname, new RegExp(`^${pattern}$`), name);
  }
});

test("URLs are spelled as released clients spell them", () => {
  const nonce = digest as never;
  const table = [
    [api.headEndpoint.url({}), "/.smalti/head"],
    [
      api.heightsEndpoint.url({ below: 9, tree: "a b", limit: 2 }),
      "/.smalti/v1/heights?limit=2&tree=a%20b&below=9",
    ],
    [
      api.commitsEndpoint.url({ after: 1, wait: 0, tell: undefined }),
      "/.smalti/v1/commits?after=1&wait=0",
    ],
    [api.registersEndpoint.url({ isBatch: true }), "/.smalti/v1/registers?many"],
    [api.registersEndpoint.url({ waitS: 0.5, known: "" }), "/.smalti/v1/registers?wait=0.5&known="],
    [api.registerEndpoint.url({ name: "c++/x", nonce }), `/.smalti/register/c++/x?nonce=${nonce}`],
    [
      api.possessionEndpoint.url({
        digest: nonce,
        nonce,
        part: [1, 2],
        at: { height: 3, path: "t/a b" },
      }),
      `/.smalti/v1/possession/${nonce}?nonce=${nonce}&bytes=1-2&at=3%2Ft%2Fa+b`,
    ],
  ];
  for (const [actual, expected] of table) assert.equal(actual, expected);
});

test("the servers register exactly the declared routes", async () => {
  const gateway = await openGateway(() => ({}) as never, { host: "127.0.0.1", port: 0 });
  await gateway.server.close();
  const context = { config: { admin: { listen: "127.0.0.1:0", hosts: [] } }, metrics: {} };
  const admin = await openAdmin(context as never, () => ({}) as never);
  await admin.server.close();
  const registered = [gateway, admin].flatMap(({ server }) => routeSurface(server.printRoutes()));
  // The proxy starts only beside a network; system/trees/light.test.ts requests its route.
  const declared = routes
    .filter(([, route]) => route !== api.lightStatusRoute)
    .map(([, { method, route }]) => `${method} ${route.replace(/:\w+/g, "*")}`);
  assert.deepEqual([...new Set(declared)].sort(), registered.sort());
});

const folder = new URL("../../../../src/app/shared/api/", import.meta.url);
const source = readdirSync(folder)
  .map((name) => readFileSync(new URL(name, folder), "utf8"))
  .join("");

test("each declaration has a doc comment", () => {
  for (const [name] of routes) assert.ok(source.includes(`*/\nexport const ${name}:`), name);
});

const bytesOf = (json: unknown): Uint8Array => Buffer.from(JSON.stringify(json));

/** Random keys would never reach the code behind a field, so objects have the fields that parsers read. */
const fieldNames =
  `size chunkBytes sums splice digest height heights update places named path until missing state witness
  updates steps pending index count reading reasons evidence id key keys signature embargoes tree name publishers groups
  wire support mirrors neighbours configuration`.split(/\s+/);
const leaf = fc.oneof(
  fc.jsonValue({ maxDepth: 1 }),
  fc.constantFrom(null, 0, 4096, -1, 1e300, "", "AAAA", digest, "pending"),
);
const objectOf = (value: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> =>
  fc
    .array(value, { minLength: 1, maxLength: 7 })
    .map((values) =>
      Object.fromEntries(fieldNames.map((name, i) => [name, values[i % values.length]])),
    );
const rows = fc.array(fc.oneof(leaf, objectOf(leaf)), { maxLength: 2 });
const bodies = fc.oneof(
  fc.uint8Array(),
  fc.jsonValue().map(bytesOf),
  objectOf(leaf).map(bytesOf),
  objectOf(fc.oneof(leaf, rows)).map(bytesOf),
);

test("no parser throws, whatever a server sends", tier("ci"), async () => {
  const nested = Buffer.from(`{"configuration":${"[".repeat(100_000)}${"]".repeat(100_000)}}`);
  const survives = (body: Uint8Array): void => {
    for (const [name, endpoint] of routes) {
      if (!("parse" in endpoint)) continue;
      const reply = endpoint.parse(body);
      if (!reply.ok) assert.match(reply.error.code, /^(NOT_JSON|MALFORMED)$/, name);
    }
  };
  survives(nested);
  await fc.assert(fc.property(bodies, survives), { numRuns: 100 });
});

function parsed<Reply>(endpoint: Pick<api.Endpoint<never, Reply>, "parse">, json: unknown): Reply {
  const reply = endpoint.parse(bytesOf(json));
  assert.ok(reply.ok);
  return reply.value;
}

test("an epoch report that is nested too deeply to be compared is rejected", () => {
  const reportWith = (parameters: unknown): Uint8Array => {
    const configuration = {
      epoch: 0,
      faults: { n: 1, f: 0, c: 0, k: 0 },
      consensus: { algorithm: "dag", parameters },
      members: [],
      administrators: [],
      threshold: 1,
      lengthMs: 0,
    };
    const lists = "planned proposals joining convictedKept announced erased warnings".split(" ");
    return bytesOf({
      ...Object.fromEntries(lists.map((name) => [name, []])),
      version: 1,
      host: "w0",
      network: digest,
      configuration,
      sinceMs: 0,
      sinceSize: 0,
      nowMs: 0,
      next: { fault: "" },
      isEnding: false,
    });
  };
  assert.equal(api.epochEndpoint.parse(reportWith([[]])).ok, true);
  const deep = JSON.parse("[".repeat(100) + "]".repeat(100));
  assert.equal(api.epochEndpoint.parse(reportWith(deep)).ok, false);
});

test("a client gets the part of a reply that it can use", () => {
  assert.equal(parsed(api.statusEndpoint, { height: 3, moniker: 5 }).height, 3);
  assert.equal(api.statusReportEndpoint.parse(bytesOf({ height: 3 })).ok, false);
  const blob = { digest, size: 1 };
  assert.deepEqual(parsed(api.missingBlobsEndpoint, { missing: [null, { size: 1 }, blob] }), [
    blob,
  ]);
});

test("reports that commands print keep unknown fields", () => {
  const status = {
    moniker: "w0",
    role: "writer",
    stateDigest: "",
    peers: [],
    height: 1,
    commit: 2,
  };
  assert.deepEqual(parsed(api.statusReportEndpoint, { ...status, later: 1 }), {
    ...status,
    later: 1,
  });
});
