import { deepEqual, equal, match, notEqual, ok, throws } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import project from "../../deno.json" with { type: "json" };
import { billOfMaterials } from "../../deploy/sbom.ts";
import importMap from "../../server/import_map.json" with { type: "json" };

const root = fileURLToPath(new URL("../../", import.meta.url));
const lockText = Deno.readTextFileSync(`${root}deno.lock`);
const lock = JSON.parse(lockText);
const bill: {
  serialNumber: string;
  components: {
    "bom-ref": string;
    name: string;
    version: string;
    purl: string;
    scope: string;
    hashes?: unknown;
  }[];
  dependencies: { ref: string; dependsOn: string[] }[];
} = JSON.parse(billOfMaterials());
const component = (name: string) => bill.components.find((one) => one.name === name);

Deno.test("billOfMaterials() has Deno and each package of the lock, with its hash", () => {
  deepEqual(bill.components.map((one) => one["bom-ref"]), [
    `deno@${Deno.version.deno}`,
    ...Object.keys(lock.npm),
  ]);
  const id = "@colors/colors@1.6.0";
  const content = Uint8Array.fromBase64(lock.npm[id].integrity.slice("sha512-".length)).toHex();
  deepEqual(component("@colors/colors"), {
    type: "library",
    "bom-ref": id,
    name: "@colors/colors",
    version: "1.6.0",
    purl: "pkg:npm/%40colors/colors@1.6.0",
    scope: "excluded",
    hashes: [{ alg: "SHA-512", content }],
  });
  match(component("string_decoder")?.purl ?? "", /^pkg:npm\/string_decoder@[\d.]+$/);
});

Deno.test("billOfMaterials() has a graph that leads to each package, in the version that is meant", () => {
  const next = new Map(bill.dependencies.map(({ ref, dependsOn }) => [ref, dependsOn]));
  const reached = new Set(next.get(`ankylo@${project.version}`));
  for (const id of reached) for (const other of next.get(id) ?? []) reached.add(other);
  deepEqual(reached, new Set(bill.components.map((one) => one["bom-ref"])));
  ok(next.get("s3rver@3.7.1")?.includes("commander@5.1.0"));
});

Deno.test("billOfMaterials() requires the packages that the source imports, and excludes those of tests", () => {
  const textsBelow = (path: string): string[] =>
    [...Deno.readDirSync(path)].flatMap(({ name, isDirectory }) =>
      isDirectory
        ? textsBelow(`${path}/${name}`)
        : name.endsWith(".ts")
        ? [Deno.readTextFileSync(`${path}/${name}`)]
        : []
    );
  const source = ["server", "sharding", "consensus", "storage", "client"].flatMap((room) =>
    textsBelow(root + room)
  ).join("\n");
  const mapped = Object.entries(importMap.imports)
    .filter(([name]) => new RegExp(`(from |import\\()"${name}"`).test(source)).map((
      [, specifier],
    ) => specifier);
  const imported = new Set([...mapped, ...source.match(/(?<=")npm:.[^@"]*@[^/"]+/g) ?? []]);
  for (const specifier of new Set([...imported, ...Object.keys(lock.specifiers)])) {
    const { scope } =
      bill.components.find((one) => `npm:${one.name}@${one.version}` === specifier) ?? {};
    equal(scope === "required", imported.has(specifier), specifier);
  }
  deepEqual(
    ["emoji-regex", "msgpackr-extract", "pure-rand", "playwright-core"].map((name) =>
      component(name)?.scope
    ),
    ["required", "optional", "excluded", "excluded"],
  );
});

Deno.test("billOfMaterials() gives the same bytes for the same lock, and refuses what it would leave out", () => {
  equal(billOfMaterials(), billOfMaterials(lockText));
  match(bill.serialNumber, /^urn:uuid:[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
  notEqual(
    JSON.parse(billOfMaterials(lockText.replace("sha512-o", "sha512-p"))).serialNumber,
    bill.serialNumber,
  );
  throws(() => billOfMaterials(JSON.stringify({ ...lock, jsr: {} })), /Cannot list the part jsr/);
});
