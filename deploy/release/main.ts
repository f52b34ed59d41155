/**
 * `deno task release [--dry-run]`: builds and checks the packages, the images and the chart, and
 * then publishes them. The files stay in `.tmp/release/`.
 *
 * @module
 */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { buildFiles } from "./files.ts";
import { buildImages } from "./images.ts";
import { planRelease } from "./plan.ts";
import { Programs, ReleaseError } from "./programs.ts";
import { publish } from "./publish.ts";

/** Options of {@linkcode release}. */
export interface ReleaseOptions {
  readonly isDryRun: boolean;
  /** Replaces the slow build in tests. */
  readonly build?: typeof buildFiles;
}

/** Publishes nothing until everything has been built and checked. */
export async function release(
  programs: Programs,
  { isDryRun, build = buildFiles }: ReleaseOptions,
): Promise<void> {
  const plan = await planRelease(programs);
  if (!isDryRun && plan.obstacles.length > 0) {
    throw new ReleaseError(`Cannot publish: ${plan.obstacles.join("; ")}. Try --dry-run`);
  }
  programs.report(`building ${plan.version} from ${plan.commit}`);
  const folder = join(programs.cwd, ".tmp/release");
  rmSync(folder, { recursive: true, force: true });
  const files = await build(programs, { ...plan, folder });
  for (const path of files.assets) programs.report(`built ${path}`);
  const images = await buildImages(programs, { ...plan, isDryRun });
  if (!isDryRun) return await publish(programs, { ...plan, files, images });
  for (const obstacle of plan.obstacles) programs.report(`not ready to publish: ${obstacle}`);
  programs.report("dry run: nothing was published");
}

if (import.meta.main) {
  const report = (line: string): void =>
    void Deno.stderr.writeSync(new TextEncoder().encode(`release: ${line}\n`));
  if (Deno.args.some((word) => word !== "--dry-run")) {
    report("usage: deno task release [--dry-run]");
    Deno.exit(2);
  }
  const cwd = fileURLToPath(new URL("../../", import.meta.url));
  // The caller's settings, such as an archive, must not reach the node that checks the package.
  const env = Object.fromEntries(
    Object.entries(Deno.env.toObject()).filter(([name]) => !name.startsWith("ANKYLO_")),
  );
  try {
    await release(new Programs({ cwd, env, report }), { isDryRun: Deno.args.length > 0 });
  } catch (error) {
    if (!(error instanceof ReleaseError)) throw error;
    report(error.message);
    Deno.exit(1);
  }
}
