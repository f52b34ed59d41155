/**
 * `deno task sbom`: writes the bill of materials to stdout, as CycloneDX 1.6.
 *
 * It has every package of `deno.lock`, and the Deno that runs this. The `scope` of a package is `required` if a
 * node runs it or serves it to browsers, `optional` if such a one can do without it, and `excluded` if only tests use
 * it. There is no time in it: the same lock gives the same bytes.
 *
 * @module
 */
import { hash } from "node:crypto";
import project from "../deno.json" with { type: "json" };

/** The parts of a lock of version 5. Packages go by `NAME@VERSION`, or by `NAME` where there is one version. */
interface Lock {
  readonly specifiers: Readonly<Record<string, string>>;
  readonly npm: Readonly<Record<string, LockedPackage>>;
}

interface LockedPackage {
  readonly integrity: string;
  readonly dependencies?: readonly string[];
  readonly optionalDependencies?: readonly string[];
}

const lockFile = new URL("../deno.lock", import.meta.url);

/** Packages that the source of a node imports. A test compares them with it. */
const nodePackages = [
  "@aws-sdk/credential-provider-node",
  "@bufbuild/protobuf",
  "@peculiar/x509",
  "@redis/client",
  "@rgrove/parse-xml",
  "aws4fetch",
  "cli-progress",
  "commander",
  "croner",
  "csv-parse",
  "hono",
  "htm",
  "jose",
  "msgpackr",
  "reflect-metadata",
  "string-width",
  "undici",
  "uplot",
];

/** The dashboard gets Preact within a file of htm, which does not tell its version. */
const preact = { type: "library", name: "preact", purl: "pkg:npm/preact" };

/** Returns the bill as JSON. @throws for a lock with more than packages of npm. */
export function billOfMaterials(lockText: string = Deno.readTextFileSync(lockFile)): string {
  const lock: Lock = JSON.parse(lockText);
  const unknown = Object.keys(lock).find((part) =>
    !["version", "specifiers", "npm", "workspace"].includes(part)
  );
  if (unknown !== undefined) throw new Error(`Cannot list the part ${unknown} of deno.lock`);
  const ids = Object.keys(lock.npm);
  const idOf = (wanted: string) => {
    const id = ids.find((id) => id === wanted || partsOf(id).name === wanted);
    if (id === undefined) throw new Error(`Cannot find ${wanted} in deno.lock`);
    return id;
  };
  const needsOf = (id: string) => (lock.npm[id].dependencies ?? []).map(idOf);
  const wishesOf = (
    id: string,
  ) => [...needsOf(id), ...(lock.npm[id].optionalDependencies ?? []).map(idOf)];
  const direct = Object.entries(lock.specifiers).map(([specifier, version]) =>
    `${partsOf(specifier.slice("npm:".length)).name}@${version}`
  );
  const reachedBy = (next: (id: string) => string[]) => {
    const reached = new Set(direct.filter((id) => nodePackages.includes(partsOf(id).name)));
    // The loop also meets those that it adds.
    for (const id of reached) for (const other of next(id)) reached.add(other);
    return reached;
  };
  const [required, optional] = [reachedBy(needsOf), reachedBy(wishesOf)];
  const ankylo = componentOf("application", `ankylo@${project.version}`);
  const deno = componentOf("platform", `deno@${Deno.version.deno}`);
  const content = {
    metadata: { component: { ...ankylo, licenses: [{ license: { id: project.license } }] } },
    components: [
      { ...deno, scope: "required" },
      ...ids.map((id) => ({
        ...componentOf("library", id),
        scope: required.has(id) ? "required" : optional.has(id) ? "optional" : "excluded",
        hashes: [hashOf(lock.npm[id].integrity)],
        ...partsOf(id).name === "htm" && { components: [preact] },
      })),
    ],
    dependencies: [
      { ref: ankylo["bom-ref"], dependsOn: [deno["bom-ref"], ...new Set(direct)] },
      { ref: deno["bom-ref"], dependsOn: [] },
      ...ids.map((id) => ({ ref: id, dependsOn: wishesOf(id) })),
    ],
  };
  // A UUID of version 8, whose bits are ours to choose.
  const serialNumber = hash("sha256", JSON.stringify(content))
    .replace(/(.{8})(.{4})(.{3})(.{3})(.{12}).*/, "urn:uuid:$1-$2-8$3-8$4-$5");
  const head = { bomFormat: "CycloneDX", specVersion: "1.6", serialNumber, version: 1 };
  return `${JSON.stringify({ ...head, ...content }, null, 2)}\n`;
}

/** Behind a `_`, an id names the peers of its package. */
function partsOf(id: string): { name: string; version: string } {
  const [, name, version] = /^(.[^@]*)@([^_]+)/.exec(id) ?? [];
  return { name, version };
}

function componentOf(type: string, id: string) {
  const { name, version } = partsOf(id);
  // Ankylo is in no registry, where its name may be somebody else's.
  const purl = `pkg:${name === "ankylo" ? "generic" : "npm"}/${name.replace("@", "%40")}@${
    encodeURIComponent(version)
  }`;
  return { type, "bom-ref": id, name, version, purl };
}

function hashOf(integrity: string): { alg: string; content: string } {
  const [method, digest] = integrity.split("-");
  return { alg: method.replace("sha", "SHA-"), content: Uint8Array.fromBase64(digest).toHex() };
}

if (import.meta.main) await new Blob([billOfMaterials()]).stream().pipeTo(Deno.stdout.writable);
