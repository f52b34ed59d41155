import { deepEqual, equal, match, rejects, throws } from "node:assert/strict";
import project from "../../deno.json" with { type: "json" };
import { relocated, withNamedExports } from "../../deploy/npm/build.ts";
import { buildInputs, prepare } from "../../deploy/npm/prepare.ts";
import manifest from "../../package.json" with { type: "json" };
import { withFolder } from "../support/temporary_folder.ts";

Deno.test("relocated() points at packed files, and refuses others", () => {
  const url = (path: string) => `new URL("${path}", import.meta.url)`;
  equal(relocated(url("../main.ts")), url("./main.mjs"));
  equal(relocated(url("./thread_worker.ts")), url("./thread_worker.mjs"));
  equal(relocated(url("./thread_worker.ts"), ".."), url("../thread_worker.mjs"));
  throws(() => relocated(url("./other.ts")), /Cannot pack \.\/other\.ts/);
});

Deno.test("relocated() names no folder of the machine that packs", () => {
  const code = "// ../ada/.cache/deno/npm/registry.example/@colors/colors/1.5.0/safe.js";
  equal(relocated(code), "// @colors/colors@1.5.0/safe.js");
  for (const cache of ["../My Files/deno/npm/example.com", "../deno/npm/example.com/api/npm/all"]) {
    for (const file of ["@colors/colors/1.5.0/safe.js", "hono/4.1.0/dist/hono.js"]) {
      const module = (path: string) => `// ${path}\nvar a = __commonJS({\n  "${path}"(exports) {`;
      equal(relocated(module(`${cache}/${file}`)), module(file.replace(/\/(?=\d)/, "@")));
    }
  }
});

Deno.test("withNamedExports() exposes the exports of a CommonJS chunk", async () => {
  const chunks = new Map([
    ["common.js", "const require_a = () => ({ value: 1 });\nexport default require_a();\n"],
    ["module.js", "export const value = 2;\nexport default { value: 3 };\n"],
  ]);
  const urlOf = (code: string) => `data:text/javascript;base64,${btoa(code)}`;
  let code = withNamedExports(
    'export const a = await import("./common.js"), b = await import("./module.js");',
    chunks,
  );
  for (const [name, chunk] of chunks) code = code.replace(`./${name}`, urlOf(chunk));
  const { a, b } = await import(urlOf(code));
  deepEqual([a.value, a.default.value, b.value], [1, 1, 2]);
});

Deno.test("package.json has the version and entry points of deno.json, and the gate's Deno", () => {
  equal(manifest.version, project.version);
  deepEqual(Object.keys(project.exports).filter((path) => !(path in manifest.exports)), []);
  const gate = Deno.readTextFileSync(new URL("../../.ci/run", import.meta.url));
  equal(manifest.optionalDependencies.deno, /deno@([\d.]+)/.exec(gate)?.[1]);
});

Deno.test("an installed ankylo has the permissions of the task", () => {
  const flagsOf = (text: string) => text.match(/--(allow|unstable-lazy)-\S+/g)?.sort();
  const script = Deno.readTextFileSync(new URL("../../deploy/npm/ankylo", import.meta.url));
  deepEqual(flagsOf(script), flagsOf(project.tasks.ankylo));
});

Deno.test("an installed ankylo gives only a node the allocator's thresholds", () =>
  withFolder(async (folder) => {
    const write = (path: string, text: string): void =>
      Deno.writeTextFileSync(`${folder}/${path}`, text, { mode: 0o755 });
    for (const name of ["bin", "lib"]) Deno.mkdirSync(`${folder}/${name}`);
    write("bin/ankylo", Deno.readTextFileSync("deploy/npm/ankylo"));
    write("deno", "#!/bin/sh\necho $MALLOC_MMAP_THRESHOLD_ $MALLOC_TRIM_THRESHOLD_\n");
    const launcher = Deno.readTextFileSync("deploy/with_cgroup_limits.sh");
    write("lib/with_cgroup_limits.sh", launcher.replace(/^limits=$/m, `limits=${2 ** 28}`));
    const tuned = "131072 262144\n";
    for (const [command, expected] of [["serve", tuned], ["cluster", tuned], ["get", "\n"]]) {
      const { stdout } = await new Deno.Command("/bin/sh", {
        args: [`${folder}/bin/ankylo`, command],
        clearEnv: true,
        env: { PATH: Deno.env.get("PATH") ?? "", package_deno: `${folder}/deno` },
      }).output();
      equal(new TextDecoder().decode(stdout), expected);
    }
  }));

Deno.test("without Deno, an installed ankylo names the cause", () =>
  withFolder(async (folder) => {
    Deno.mkdirSync(`${folder}/bin`);
    Deno.copyFileSync("deploy/npm/ankylo", `${folder}/bin/ankylo`);
    Deno.writeTextFileSync(`${folder}/bin/uname`, "#!/bin/sh\necho Linux\n", { mode: 0o755 });
    for (const [status, cause] of [[0, /optional dependencies/], [1, /need glibc/]] as const) {
      Deno.writeTextFileSync(`${folder}/bin/getconf`, `#!/bin/sh\nexit ${status}\n`, {
        mode: 0o755,
      });
      const { code, stderr } = await new Deno.Command("/bin/sh", {
        args: [`${folder}/bin/ankylo`, "serve"],
        env: { PATH: `${folder}/bin:${Deno.env.get("PATH")}` },
      }).output();
      equal(code, 1);
      match(new TextDecoder().decode(stderr), cause);
    }
  }));

Deno.test("prepare() builds again only after a change or a failure", async () => {
  const root = Deno.makeTempDirSync({ prefix: "ankylo_prepare_" });
  const write = (name: string, text = "") => Deno.writeTextFileSync(`${root}/${name}`, text);
  const build = () => Promise.resolve(manifest.files.forEach((name) => write(name)));
  try {
    for (const name of buildInputs) Deno.mkdirSync(`${root}/${name}`);
    const changes = [
      () => write("server/a.ts", "1"),
      () => write("server/a.ts", "2"),
      () => Deno.removeSync(`${root}/lib`),
      async () => {
        write("server/a.ts", "3");
        await rejects(prepare(root, () => Promise.reject(new Error("failed"))), /failed/);
        write("server/a.ts", "2");
      },
    ];
    for (const change of changes) {
      await change();
      deepEqual([await prepare(root, build), await prepare(root, build)], [true, false]);
    }
  } finally {
    Deno.removeSync(root, { recursive: true });
  }
});
