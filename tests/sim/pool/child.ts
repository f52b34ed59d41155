/**
 * The entry point of a `SeedProcess`.
 *
 * @module
 */
import { withMarks } from "../cluster/coverage_marks.ts";
import { simulatorNamed } from "../simulators.ts";
import { serveSeeds } from "./messages.ts";

await serveSeeds(async ({ name, seed }) => {
  const marks = new Map<string, number>();
  using _ = withMarks(marks);
  const { counts, cluster } = await simulatorNamed(name).run(seed);
  return { counts: new Map([...counts, ...marks]), cluster };
});
