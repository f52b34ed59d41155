/**
 * Releases with nothing but mock programs on the `PATH`. `install_test.ts` builds the real files.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, rejects } from "node:assert/strict";
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import project from "../../deno.json" with { type: "json" };
import { packagedUnit } from "../../deploy/release/debian.ts";
import { release } from "../../deploy/release/main.ts";
import { readVersion } from "../../deploy/release/plan.ts";
import { Programs } from "../../deploy/release/programs.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const integrity = `sha512-${hash("sha512", "tarball", "base64")}`;
const image = "images.example/owner/ankylo:1.2.3";
const remoteCall = /^(npm|gh|helm|docker push|docker buildx imagetools)/m;

/** A checkout that is ready to release 1.2.3. */
class Checkout {
  readonly cwd: string = Deno.makeTempDirSync({ prefix: "ankylo_release_" });

  constructor() {
    for (const name of ["git", "npm", "docker", "helm", "gh"]) {
      Deno.symlinkSync(`${root}tests/deploy/mock_publisher.sh`, `${this.cwd}/${name}`);
    }
    for (const name of ["deno.json", "package.json"]) this.write(name, '{"version":"1.2.3"}');
    for (const name of ["full", "client"]) this.write(name, "tarball");
    this.write(
      "CHANGELOG.md",
      "# Log\n\n## 1.2.3\n\n### New\n[a](a.md) [b](https://b.example)\n\n## 1.2.2\n\nOld\n",
    );
  }

  write(name: string, text: string): void {
    Deno.writeTextFileSync(`${this.cwd}/${name}`, text);
  }

  read(name: string): string {
    const path = `${this.cwd}/${name}`;
    return existsSync(path) ? Deno.readTextFileSync(path).trim() : "";
  }

  /** Returns the report. */
  async release(
    variables: Record<string, string> = {},
    { isDryRun = false } = {},
  ): Promise<string> {
    const { cwd } = this;
    const env = {
      PATH: cwd,
      INTEGRITY: integrity,
      GITHUB_REF: "refs/tags/v1.2.3",
      GITHUB_SERVER_URL: "https://git.example",
      GITHUB_REPOSITORY: "Owner/Ankylo",
      IMAGE_REGISTRY: "images.example",
      GH_TOKEN: "mock",
      ACTIONS_ID_TOKEN_REQUEST_URL: "mock",
      ...variables,
    };
    const lines: string[] = [];
    const packages = { full: `${cwd}/full`, client: `${cwd}/client` };
    this.write("calls", "");
    await release(new Programs({ cwd, env, report: (line) => lines.push(line) }), {
      isDryRun,
      build: (_, { notes }) => {
        this.write("notes", notes);
        return Promise.resolve({
          packages,
          chart: "chart.tgz",
          assets: Object.values(packages),
          notes: "notes",
        });
      },
    });
    return lines.join("\n");
  }

  checkPublished(): void {
    deepEqual(
      ["npm_full", "npm_client", "image", "chart", "assets", "release"].map((name) =>
        this.read(name)
      ),
      [
        integrity,
        integrity,
        `${image} ${image}-amd64 ${image}-arm64`,
        "chart.tgz oci://images.example/owner/charts",
        "full\nclient",
        '{"isDraft":false}',
      ],
    );
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.cwd, { recursive: true });
  }
}

Deno.test("release: the manifests and the changelog agree on the version", () => {
  equal(readVersion(root).version, project.version);
});

Deno.test("release: publishes the packages, the image and the files once", async () => {
  using checkout = new Checkout();
  await checkout.release();
  checkout.checkPublished();
  equal(checkout.read("calls").match(/^npm publish .* --provenance/gm)?.length, 2);
  equal(
    checkout.read("notes"),
    "### New\n[a](https://git.example/Owner/Ankylo/blob/v1.2.3/a.md) [b](https://b.example)",
  );
  await checkout.release();
  doesNotMatch(checkout.read("calls"), / (publish|create|upload|edit) /);
});

Deno.test("release: a repeated run completes a partial one", async () => {
  const steps = [
    ...["npm view", "npm publish", "docker push"],
    ...["inspect", "create"].map((verb) => `docker buildx imagetools ${verb}`),
    "helm push",
    ...["view", "create", "upload", "edit"].map((verb) => `gh release ${verb}`),
  ];
  for (const fault of ["FAIL", "LOSE"]) {
    using checkout = new Checkout();
    for (const step of steps) {
      if (fault === "LOSE" && /view|inspect/.test(step)) continue;
      doesNotMatch(checkout.read("release"), /false/);
      await rejects(checkout.release({ [fault]: step }), /service unavailable/, step);
    }
    await checkout.release();
    checkout.checkPublished();
  }
});

Deno.test("release: adds the missing files to a release that is already public", async () => {
  using checkout = new Checkout();
  checkout.write("release", '{"isDraft":false}\n');
  checkout.write("assets", "full\n");
  await checkout.release();
  checkout.checkPublished();
  doesNotMatch(checkout.read("calls"), /--clobber/);
});

Deno.test("release: stops if a package is published with other contents", async () => {
  using checkout = new Checkout();
  checkout.write("npm_client", "sha512-other\n");
  await rejects(checkout.release(), /client@1\.2\.3 is published with other contents/);
  doesNotMatch(checkout.read("calls"), /^(npm publish|docker push|helm|gh)/m);
});

Deno.test("release: explains a package that does not trust the workflow", async () => {
  using checkout = new Checkout();
  const refusal = { FAIL: "npm publish", ERROR: "npm error code ENEEDAUTH" };
  await rejects(checkout.release(refusal), /ENEEDAUTH\n.*must exist and trust this workflow/);
});

Deno.test("release: the Debian package's unit needs no checkout, and keeps the sandbox", () => {
  const unit = packagedUnit();
  doesNotMatch(unit, /\/opt|\/usr\/local|\.ts\b/);
  match(unit, /--allow-read=\S+,\/usr\/lib\/ankylo\/lib .*\/lib\/main\.mjs serve\n/s);
  const original = Deno.readTextFileSync(`${root}deploy/systemd/ankylo.service`);
  equal(unit.split("ExecReload")[1], original.split("ExecReload")[1]);
  // A reload that comes before the runtime handles signals must not leave the service stopped.
  match(unit, /^RestartForceExitStatus=SIGHUP$/m);
});

Deno.test("release: a failed check prevents all publishing", async () => {
  const cases: readonly (readonly [variableOrFile: string, value: string, error: RegExp])[] = [
    ["deno.json", '{"version":"1.2.3-rc.1"}', /MAJOR\.MINOR\.PATCH/],
    ["package.json", '{"version":"1.2.2"}', /package\.json has version 1\.2\.2/],
    ["CHANGELOG.md", "## 1.2.30\nNew", /must describe 1\.2\.3/],
    ["CHANGELOG.md", "## 1.2.3\n\n## 1.2.2\nOld", /must describe 1\.2\.3/],
    ["CHANGELOG.md", "## 1.2.3 (unreleased)\nNew", /unreleased/],
    ["TAGS", "v1.2.30", /not tagged v1\.2\.3/],
    ["GITHUB_REF", "refs/tags/v1.2.4", /not a workflow run for the tag/],
    ["CHANGES", " M mod.ts", /uncommitted/],
    ["ACTIONS_ID_TOKEN_REQUEST_URL", "", /ACTIONS_ID_TOKEN_REQUEST_URL/],
    ["FAIL", "docker build --platform=linux/arm64", /arm64.* failed/],
    ["IMAGE_VERSION", "1.2.2", /reports version 1\.2\.2/],
    ["NEVER_READY", "1", /serve failed/],
    ["STOP_CODE", "1", /serve failed/],
  ];
  for (const [name, value, error] of cases) {
    using checkout = new Checkout();
    const isFile = name.includes(".");
    if (isFile) checkout.write(name, value);
    await rejects(checkout.release(isFile ? {} : { [name]: value }), error);
    doesNotMatch(checkout.read("calls"), remoteCall);
  }
});

Deno.test("release: a dry run publishes nothing, and says what it skipped", async () => {
  using checkout = new Checkout();
  const dry = { isDryRun: true };
  match(await checkout.release({}, dry), /started .*amd64\n.*started .*arm64\ndry run/);
  doesNotMatch(checkout.read("calls"), remoteCall);
  const report = await checkout.release({ PLATFORMS: "linux/amd64", TAGS: "" }, dry);
  match(report, /started .*amd64\nskipped the arm64 image.*\n.*not tagged/);
  await rejects(checkout.release({ FAIL: "docker build " }, dry), /docker build .* failed/);
  Deno.removeSync(`${checkout.cwd}/docker`);
  match(await checkout.release({}, dry), /skipped the amd64 image: docker is not installed/);
  await rejects(checkout.release(), /docker is not installed/);
});
