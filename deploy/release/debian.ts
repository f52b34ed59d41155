/**
 * Builds the Debian package from the npm package, the systemd unit and the running Deno, whose architecture it has.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { dirname } from "node:path";
import { type Programs, ReleaseError } from "./programs.ts";

const manifest = JSON.parse(Deno.readTextFileSync(source("../package.json")));
const home = "/usr/lib/ankylo";
/** Where the npm package's command looks for Deno. */
const denoPath = `${home}/node_modules/deno/deno`;
const unitPath = "/usr/lib/systemd/system/ankylo.service";

/** Writes the package, and returns its path. @param options.tarball The npm package `ankylo`. */
export async function packDebian(
  programs: Programs,
  { folder, version, tarball }: Readonly<Record<"folder" | "version" | "tarball", string>>,
): Promise<string> {
  const { deno } = manifest.optionalDependencies;
  if (Deno.build.os !== "linux" || Deno.version.deno !== deno) {
    throw new ReleaseError(`The Debian package must be built with Deno ${deno} on Linux`);
  }
  const architecture = { x86_64: "amd64", aarch64: "arm64" }[Deno.build.arch];
  const [time, maintainer] = (await programs.run(["git", "log", "-1", "--format=%ct%n%cn <%ce>"]))
    .split("\n");
  const root = Deno.makeTempDirSync({ prefix: "debian_" });
  const place = (path: string): string => {
    Deno.mkdirSync(dirname(root + path), { recursive: true });
    return root + path;
  };
  try {
    Deno.copyFileSync(Deno.execPath(), place(denoPath));
    await programs.run(["tar", "-xzf", tarball, "-C", root + home, "--strip-components=1"]);
    Deno.copyFileSync(source("with_cgroup_limits.sh"), place(`${home}/with_cgroup_limits.sh`));
    Deno.symlinkSync("../lib/ankylo/bin/ankylo", place("/usr/bin/ankylo"));
    Deno.writeTextFileSync(place(unitPath), packagedUnit());
    Deno.copyFileSync(
      source("systemd/ankylo-generator"),
      place("/usr/lib/systemd/system-generators/ankylo-generator"),
    );
    Deno.writeTextFileSync(
      place("/usr/share/doc/ankylo/copyright"),
      `# Deno ${deno}\n\nCopyright the Deno authors. MIT License, as below.\n\n` +
        Deno.readTextFileSync(`${root}${home}/lib/LICENSES`),
    );
    cpSync(source("debian"), place("/DEBIAN"), { recursive: true });
    const control = [
      "Package: ankylo",
      `Version: ${version}`,
      `Architecture: ${architecture}`,
      `Maintainer: ${maintainer}`,
      "Depends: libc6 (>= 2.27), libgcc-s1, passwd",
      "Section: database",
      "Priority: optional",
      `Description: ${manifest.description}`,
      " The ankylo command, its Deno runtime and a systemd unit for one node.",
    ];
    Deno.writeTextFileSync(place("/DEBIAN/control"), `${control.join("\n")}\n`);
    // A repeated release needs the same bytes, whatever the umask and the time.
    await programs.run(["chmod", "-R", "u=rwX,go=rX", root]);
    await programs.run(["find", root, "-exec", "touch", "-h", "-d", `@${time}`, "{}", "+"]);
    const path = `${folder}/ankylo_${version}_${architecture}.deb`;
    const build = ["dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", root, path];
    await programs.run(["env", `SOURCE_DATE_EPOCH=${time}`, ...build]);
    return path;
  } finally {
    Deno.removeSync(root, { recursive: true });
  }
}

/** Unpacks a package into a scratch root, runs its command, and starts a node with the command line of its unit. */
export async function checkDebian(programs: Programs, path: string): Promise<void> {
  const root = Deno.makeTempDirSync({ prefix: "debian_" });
  try {
    await programs.run(["dpkg-deb", "--extract", path, root]);
    await programs.run([`${root}/usr/bin/ankylo`, "--version"]);
    Deno.mkdirSync(`${root}/var/lib/ankylo`, { recursive: true });
    const unit = Deno.readTextFileSync(root + unitPath).replaceAll("\\\n", "");
    const wordsOf = (setting: string): string[] =>
      [...unit.matchAll(new RegExp(`^${setting}=(.*)`, "gm"))]
        .flatMap(([, value]) => value.split(/ +/))
        .map((word) =>
          word.replaceAll(/(?<=^|[=,])\/(usr|var|etc|backup)\b/g, (top) => root + top)
        );
    await programs.startAndStop([
      ...["env", "-C", ...wordsOf("WorkingDirectory"), ...wordsOf("Environment")],
      ...[
        ...wordsOf("ExecStart"),
        "--listen",
        "127.0.0.1:0",
        "--http-workers-always",
        "--http-workers",
        "1",
      ],
    ]);
  } finally {
    Deno.removeSync(root, { recursive: true });
  }
}

/** Returns the checkout's unit with the paths of the package. Its permissions and its sandbox stay the same. */
export function packagedUnit(): string {
  // The bundle has no deno.json, which enables these in a checkout.
  const flags = Deno.readTextFileSync(source("npm/ankylo")).match(/--unstable-[\w-]+/g) ?? [];
  return Deno.readTextFileSync(source("systemd/ankylo.service"))
    .replace(/^.*?(?=# Put settings)/s, "")
    .replace("StateDirectory=", "CacheDirectory=ankylo\n$&")
    .replace("/opt/ankylo/.deno", "/var/cache/ankylo")
    .replace(/(,\/opt\/ankylo\/[\w.]+)+/, `,${home}/lib`)
    .replaceAll(/\/opt\/ankylo(\/deploy)?/g, home)
    .replace("/usr/local/bin/deno", denoPath)
    .replace("--no-prompt", `$& \\\n  --no-config --no-lock ${flags.join(" ")}`)
    .replace("server/main.ts", `${home}/lib/main.mjs`);
}

function source(path: string): URL {
  return new URL(`../${path}`, import.meta.url);
}
