/**
 * Every background job that reads and then commits with checks loses that race here, whatever the seeds of the
 * random simulations reach.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { markNames, sourceFiles } from "../cluster/coverage_marks.ts";
import { backupRaces } from "./backup_races.ts";
import { catalogRaces } from "./catalog_races.ts";
import { clusterRaces } from "./cluster_races.ts";
import { jobRaces, lacksRaceMark, queueMaintenanceRaces } from "./job_races.ts";
import { leaseRaces } from "./lease_races.ts";
import { linkRaces } from "./link_races.ts";
import { queueRaces } from "./queue_races.ts";
import { Race, raceMarkPrefix } from "./race.ts";

const scenarios = [leaseRaces, catalogRaces, queueRaces, linkRaces, clusterRaces, backupRaces]
  .flat();

for (const { race: name, when, run } of scenarios) {
  Deno.test(`the race "${name}" is lost without harm when ${when}`, async () => {
    const race = new Race(name);
    await run(race);
    ok(race.isLost, `The mark "${raceMarkPrefix}${name}" was not reached`);
  });
}

Deno.test("the races of jobs, the marks in the source and the scenarios are the same", () => {
  const listed = Object.values(jobRaces).flatMap((races) => typeof races === "string" ? [] : races);
  const marked = markNames().filter((name) => name.startsWith(raceMarkPrefix))
    .map((name) => name.slice(raceMarkPrefix.length));
  deepEqual(new Set([...listed, ...queueMaintenanceRaces]), new Set(marked));
  deepEqual(new Set(scenarios.map(({ race }) => race)), new Set(marked));
});

Deno.test("source that commits with checks outside a request marks its lost race", () => {
  const unmarked = sourceFiles().filter(({ path, text }) =>
    !path.startsWith("tests/") && lacksRaceMark(path, text)
  );
  deepEqual(unmarked.map(({ path }) => path), []);
  const commit = 'run({ kind: "transaction", checks, mutations, reads: [] });';
  ok(lacksRaceMark("server/node/new_job.ts", commit));
  ok(!lacksRaceMark("server/node/new_job.ts", `${commit} coverageMark("race lost: new job");`));
});
