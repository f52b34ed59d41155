/**
 * Packages the Python client. A repeated release needs the same bytes, whichever Python the machine has, so this writes
 * both archives itself. A test compares the wheel with the one that setuptools builds from the source archive.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { hash } from "node:crypto";
import { readdirSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { crc32, gzipSync } from "node:zlib";
import { type Programs, ReleaseError } from "./programs.ts";

/** Text files by their path in an archive. */
type Files = Record<string, string>;

const project = fileURLToPath(new URL("../../client/python", import.meta.url));

/** Writes the wheel and the source archive, and returns their paths. */
export async function packPython(
  programs: Programs,
  { folder, version }: Readonly<Record<"folder" | "version", string>>,
): Promise<Record<"wheel" | "source", string>> {
  const name = `ankylo-${version}`;
  const metadata = metadataOf(version);
  const license = read("../../LICENSE");
  const modules: Files = Object.fromEntries(
    readdirSync(`${project}/ankylo`, { recursive: true, encoding: "utf8" })
      .filter((path) => /\.(py|typed)$/.test(path)).sort()
      .map((path) => [`ankylo/${path}`, read(`ankylo/${path}`)]),
  );

  const wheel = `${folder}/${name}-py3-none-any.whl`;
  const info = `${name}.dist-info`;
  const installed: Files = {
    ...modules,
    [`${info}/METADATA`]: metadata,
    [`${info}/licenses/LICENSE`]: license,
    [`${info}/WHEEL`]:
      "Wheel-Version: 1.0\nGenerator: ankylo\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
  };
  const records = Object.entries(installed)
    .map(([path, text]) =>
      `${path},sha256=${hash("sha256", text, "base64url")},${Buffer.byteLength(text)}\n`
    );
  installed[`${info}/RECORD`] = `${records.join("")}${info}/RECORD,,\n`;
  Deno.writeFileSync(wheel, zipOf(installed));

  const source = `${folder}/${name}.tar.gz`;
  const files: Files = {
    ...modules,
    "PKG-INFO": metadata,
    "LICENSE": license,
    "README.md": read("README.md"),
    "pyproject.toml": read("pyproject.toml"),
  };
  Deno.writeFileSync(source, gzipSync(await tarOf(programs, { name, files })));
  return { wheel, source };
}

function read(path: string): string {
  return Deno.readTextFileSync(`${project}/${path}`);
}

/** Reads an assignment of one line whose value is also valid JSON. */
function setting<Value = string>(name: string, path: string = "pyproject.toml"): Value {
  const value = new RegExp(`^${name} = (.+)$`, "m").exec(read(path))?.[1];
  if (value === undefined) throw new ReleaseError(`client/python/${path} has no ${name}`);
  return JSON.parse(value);
}

function metadataOf(version: string): string {
  for (
    const [name, path] of [["version", "pyproject.toml"], ["__version__", "ankylo/_version.py"]]
  ) {
    const own = setting(name, path);
    if (own === version) continue;
    throw new ReleaseError(
      `client/python/${path} has version ${own}, but deno.json has ${version}`,
    );
  }
  return [
    "Metadata-Version: 2.4",
    `Name: ${setting("name")}`,
    `Version: ${version}`,
    `Summary: ${setting("description")}`,
    `License-Expression: ${setting("license")}`,
    `Requires-Python: ${setting("requires-python")}`,
    "Description-Content-Type: text/markdown",
    "License-File: LICENSE",
    ...setting<string[]>("dependencies").map((dependency) => `Requires-Dist: ${dependency}`),
    "",
    read("README.md"),
  ].join("\n");
}

async function tarOf(
  programs: Programs,
  { name, files }: { readonly name: string; readonly files: Files },
): Promise<Uint8Array> {
  const staging = Deno.makeTempDirSync({ prefix: "python_" });
  try {
    for (const [path, text] of Object.entries(files)) {
      Deno.mkdirSync(dirname(`${staging}/${name}/${path}`), { recursive: true });
      Deno.writeTextFileSync(`${staging}/${name}/${path}`, text);
    }
    // A wheel is built from these files, and ZIP has no dates before 1980.
    await programs.run([
      ...[
        "tar",
        "--format=ustar",
        "--sort=name",
        "--mtime=2000-01-01T00:00Z",
        "--mode=u=rwX,go=rX",
      ],
      ...["--owner=0", "--group=0", "--numeric-owner", "-C", staging],
      ...["-cf", `${staging}/source.tar`, name],
    ]);
    return Deno.readFileSync(`${staging}/source.tar`);
  } finally {
    Deno.removeSync(staging, { recursive: true });
  }
}

/** Returns an uncompressed ZIP archive. Fields that are not written are zero. */
function zipOf(files: Files): Uint8Array {
  const entries: Buffer[] = [];
  const directory: Buffer[] = [];
  let offset = 0;
  for (const [path, text] of Object.entries(files)) {
    const [name, content] = [Buffer.from(path), Buffer.from(text)];
    const local = Buffer.alloc(30);
    local.write("PK\x03\x04");
    local.writeUInt16LE(20, 4); // Needs ZIP 2.0
    local.writeUInt16LE(0x21, 12); // 1 January 1980
    local.writeUInt32LE(crc32(content), 14);
    local.writeUInt32LE(content.length, 18);
    local.writeUInt32LE(content.length, 22);
    local.writeUInt16LE(name.length, 26);
    const central = Buffer.alloc(46);
    central.write("PK\x01\x02");
    central.writeUInt16LE(0x314, 4); // Made on Unix
    local.copy(central, 6, 4);
    central.writeUInt16LE(0o100644, 40);
    central.writeUInt32LE(offset, 42);
    entries.push(local, name, content);
    directory.push(Buffer.concat([central, name]));
    offset += local.length + name.length + content.length;
  }
  const end = Buffer.alloc(22);
  end.write("PK\x05\x06");
  end.writeUInt16LE(directory.length, 8);
  end.writeUInt16LE(directory.length, 10);
  end.writeUInt32LE(Buffer.concat(directory).length, 12);
  end.writeUInt32LE(offset, 16);
  return Buffer.concat([...entries, ...directory, end]);
}
