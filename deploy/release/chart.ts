/**
 * Packages the Helm chart. A repeated release needs the same bytes, so the archive has no times or owners.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { parseDocument } from "npm:yaml@2.9.1";
import { chartPath } from "../helm/manifest.ts";
import { type Programs, ReleaseError } from "./programs.ts";

/** Writes the chart, with the release's image as its default, and returns the file's path. */
export async function packChart(
  programs: Programs,
  { folder, version, image }: Readonly<Record<"folder" | "version" | "image", string>>,
): Promise<string> {
  const chart = parseDocument(Deno.readTextFileSync(`${chartPath}/Chart.yaml`));
  for (const field of ["version", "appVersion"]) {
    if (chart.get(field) === version) continue;
    throw new ReleaseError(
      `Chart.yaml has ${field} ${chart.get(field)}, but deno.json has ${version}`,
    );
  }
  const staging = Deno.makeTempDirSync({ prefix: "chart_" });
  try {
    cpSync(chartPath, `${staging}/ankylo`, { recursive: true });
    const values = parseDocument(Deno.readTextFileSync(`${chartPath}/values.yaml`));
    values.setIn(["image", "repository"], image.slice(0, image.lastIndexOf(":")));
    Deno.writeTextFileSync(`${staging}/ankylo/values.yaml`, String(values));
    await programs.run([
      ...["tar", "--format=ustar", "--sort=name", "--mtime=@0", "--mode=u=rwX,go=rX"],
      ...["--owner=0", "--group=0", "--numeric-owner", "-C", staging],
      ...["-cf", `${staging}/chart.tar`, "ankylo"],
    ]);
    // Helm's usual name, ankylo-VERSION.tgz, is that of the npm package.
    const path = `${folder}/ankylo-chart-${version}.tgz`;
    Deno.writeFileSync(path, gzipSync(Deno.readFileSync(`${staging}/chart.tar`)));
    // `helm push` records the file's time in the manifest, whose digest must not change either.
    Deno.utimeSync(path, 0, 0);
    return path;
  } finally {
    Deno.removeSync(staging, { recursive: true });
  }
}
