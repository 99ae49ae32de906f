// Tier: ci
// Random commands of `add --run`. A run adds all that its requests say, or nothing.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { codeOf, Prng } from "../../../src/core/base/index.ts";
import { addUploads, listPackages } from "../../../src/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import type { UploadRequest } from "../../support/clients/uploader.ts";
import { useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { draws } from "../../support/scope.ts";

const uploader = fileURLToPath(new URL("../../support/clients/uploader.js", import.meta.url));
const versions = ["1.0.0", "2.0.0-rc.1", "2.0.0", "10.0.0"];

interface Model {
  /** `NAME VERSION` → its build. */
  readonly builds: Map<string, string>;
  readonly tags: Map<string, string>;
  readonly deprecations: Map<string, string>;
}

function drawRequest(random: Prng): UploadRequest {
  const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
  const [version, build, tag] = [pick(versions), pick(["a", "a", "b"]), pick(["latest", "next"])];
  return pick<UploadRequest>([
    { kind: "publish", version, build, tag },
    { kind: "publish", version, build, tag },
    { kind: "wheel", version: version.replace("-rc.", "rc"), build },
    { kind: "tag", version, tag },
    { kind: "untag", tag: "next" },
    { kind: "deprecate", version, message: pick(["old", ""]) },
    pick<UploadRequest>([{ kind: "stranger" }, { kind: "elsewhere" }]),
  ]);
}

/** Returns whether the request is accepted. */
function apply({ builds, tags, deprecations }: Model, request: UploadRequest): boolean {
  switch (request.kind) {
    case "publish":
    case "wheel": {
      const key = `${request.kind === "wheel" ? "w" : "n"} ${request.version}`;
      if (builds.has(key)) return builds.get(key) === request.build;
      builds.set(key, request.build);
      if (request.kind === "publish") tags.set(request.tag, request.version);
      return true;
    }
    case "tag":
      tags.set(request.tag, request.version);
      return builds.has(`n ${request.version}`);
    case "untag":
      tags.delete(request.tag);
      return builds.keys().some((key) => key.startsWith("n "));
    case "deprecate":
      deprecations.set(request.version, request.message);
      return builds.has(`n ${request.version}`);
    case "stranger":
    case "elsewhere":
      return false;
  }
}

describe("any sequence of uploads", () => {
  const { at, net, open } = useSoleWriter();

  async function assertShows(tree: string, model: Model, story: string): Promise<void> {
    const listed = await listPackages(open().client, tree).catch((error) =>
      codeOf(error) === "NOT_FOUND" ? [] : Promise.reject(error),
    );
    const keys = listed.map(({ name, version }) => `${name} ${version}`);
    assert.deepEqual(keys.sort(), [...model.builds.keys()].sort(), story);
    if (!keys.some((key) => key.startsWith("n "))) return;
    const packument = JSON.parse(await net().must("cat", `${tree}/n/index.json`));
    // Every package has some version as its latest.
    const { latest } = packument["dist-tags"];
    assert.deepEqual(packument["dist-tags"], { latest, ...Object.fromEntries(model.tags) }, story);
    for (const version of Object.keys(packument.versions)) {
      const { deprecated = "" } = packument.versions[version];
      assert.equal(deprecated, model.deprecations.get(version) ?? "", story);
    }
  }

  // Seed 49 publishes one version twice in a run, with different tags.
  const seeds = new Set([49, ...Array.from({ length: draws(1, 1, 60) }, (_, i) => i + 1)]);
  for (const seed of seeds)
    test(`seed ${seed}`, async () => {
      const [random, tree, stories] = [new Prng(seed), `t${seed}`, [] as string[]];
      const { signer } = await loadKeyFile(net().testnet.publisherKey);
      const options = { trust: open().trust, signer, onWarning: () => undefined };
      let model: Model = { builds: new Map(), tags: new Map(), deprecations: new Map() };
      for (let run = 0; run < 12 || model.builds.size < 2; run++) {
        const next = structuredClone(model);
        const requests = Array.from({ length: 1 + random.below(3) }, () => drawRequest(random));
        // The script goes on after a refusal.
        const accepted = requests.map((request) => apply(next, request));
        const exitCode = Number(random.below(8) === 0);
        await put(at("requests.json"), JSON.stringify(requests));
        const command = `node ${uploader} ${at("requests.json")} || exit 99; exit ${exitCode}`;
        const error = await addUploads(command, tree, options).then(() => undefined, String);
        stories.push(`${JSON.stringify(requests)}, exit ${exitCode}: ${error}`);
        assert.doesNotMatch(error ?? "", /exit code 99/);
        const isEmpty = /has uploaded nothing/.test(error ?? "");
        const isValid = exitCode === 0 && accepted.every(Boolean);
        assert.equal(error === undefined || isEmpty, isValid, stories.join("\n"));
        if (isValid) model = next;
        await assertShows(tree, model, stories.join("\n"));
      }
    });
});
