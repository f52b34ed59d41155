import { deepEqual, equal, match, ok } from "node:assert/strict";
import { runProcess } from "../gate/processes.ts";
import { simulatorNamed, simulators } from "../sim/simulators.ts";
import { testFiles } from "../support/together.ts";
import { FreshSeeds } from "./fresh_seeds.ts";
import { runRelease } from "./release.ts";
import { type Job, Rotation, type RotationState, type Track } from "./rotation.ts";
import { sweep, type SweepOptions } from "./sweep.ts";
import { sweepPlan } from "./tracks.ts";

const newState = (): RotationState => ({ seed: 7, turn: 0, jobs: {} });

function job(name: string, seconds = 1, replays: string[] = []): Job {
  const run = (seed: number) => Promise.resolve({ replays, covered: `seed ${seed}`, output: "" });
  return { name, seconds, run };
}

/** Returns the name and seed of each job in a sweep on one core. */
function rotate(tracks: Track[], state: RotationState, seconds: number) {
  const rotation = new Rotation(tracks, { state, jobSecondsMax: seconds });
  const ran = [];
  for (let next; (next = rotation.take(seconds)); seconds -= next.job.seconds) {
    rotation.finish(next, { outcome: "passed", seconds: next.job.seconds });
    ran.push(`${next.job.name}${next.seed}`);
  }
  return ran;
}

async function run(jobs: Job[], given: Partial<SweepOptions>) {
  let output = "";
  const print = (line: string) => void (output += `${line}\n`);
  const options = {
    minutes: 10,
    coreCount: 1,
    simulators: [],
    state: newState(),
    save() {},
    print,
    ...given,
  };
  return { succeeded: await sweep([{ name: "t", weight: 1, jobs }], options), output };
}

Deno.test("repeated sweeps run every job before any runs again, with its next seed", () => {
  const tracks = [{ name: "t", weight: 1, jobs: [..."abcdef"].map((name) => job(name)) }];
  const state = newState();
  const ran = [4, 4, 4].flatMap((seconds) => rotate(tracks, state, seconds));
  equal(ran.slice(0, 6).sort().join(), "a7,b7,c7,d7,e7,f7");
  equal(ran.slice(6).sort().join(), "a8,b8,c8,d8,e8,f8");
});

Deno.test("tracks share the time by weight, and a long job waits for a sweep that fits", () => {
  const tracks = [
    { name: "x", weight: 3, isEndless: true, jobs: [job("a"), job("long", 50)] },
    { name: "y", weight: 1, isEndless: true, jobs: [job("b")] },
  ];
  const state = newState();
  equal(rotate(tracks, state, 8).map(([name]) => name).sort().join(""), "aaaaaabb");
  equal(rotate(tracks, state, 60)[0], "long7");
});

Deno.test("a job is charged its expected duration while it runs, and then the measured one", () => {
  const tracks = [{ name: "t", weight: 1, jobs: [job("a", 5), job("b", 5)] }];
  const rotation = new Rotation(tracks, { state: newState(), jobSecondsMax: 9 });
  const first = rotation.take(9);
  ok(first && rotation.take(9));
  equal(rotation.grantedSeconds, 10);
  rotation.finish(first, { outcome: "passed", seconds: 2 });
  equal(rotation.grantedSeconds, 7);
});

Deno.test("a sweep continues after a failure, and the next one starts with that case", async () => {
  const jobs = [job("a"), job("bad", 1, ["deno task sim --seed 7"]), job("c"), job("long", 600)];
  const state = newState();
  const { succeeded, output } = await run(jobs, { state });
  equal(succeeded, false);
  match(
    output,
    /2 of 4 jobs.*--minutes 70.*--seed 7" >> tests\/gate\/regressions.*2 passed, 1 failed/s,
  );
  match((await run(jobs, { state })).output.trim(), /^failed .* bad: seed 7\nFAILED.*\n.* seed 8/);
});

Deno.test("the end of a sweep stops a job and its children, which then counts as not covered", async () => {
  const endless = async (_: number, signal: AbortSignal) => {
    const { output } = await runProcess(["sh", "-c", "sleep 9999 & wait"], { signal });
    return { replays: ["again"], covered: "", output };
  };
  // A negative duration fits even if the time is up before the job is chosen.
  const { succeeded, output } = await run([{ ...job("a", -30), run: endless }], { minutes: 0.001 });
  equal(succeeded, false);
  match(output, /^unfinished.*0 of 1 jobs.*0 passed, 0 failed/s);
});

Deno.test("jobs get less than a fifth of a sweep, and a failed seed fails it", async () => {
  const { succeeded, output } = await run([job("a fifth", 0.4)], {
    minutes: 2 / 60,
    simulators: [simulatorNamed("lone")],
    seedProcess: { url: "data:text/javascript,setInterval(() => {}, 1000)", secondsMax: 1 },
  });
  equal(succeeded, false);
  match(output, /hung.*0 of 1 jobs.*Fresh seeds had.*Never reached.*--lone --seed \d+" >>/s);
});

Deno.test("simulators share the time by weight, and cluster and switchover have most of it", () => {
  let nowMs = 0;
  const usedMs = new Map<string, number>();
  for (const { simulator: { name } } of new FreshSeeds(simulators, () => nowMs).until(10_000)) {
    const costMs = name === "links" ? 30 : 2;
    usedMs.set(name, (usedMs.get(name) ?? 0) + costMs);
    nowMs += costMs;
  }
  const percentage = (name: string): number => (usedMs.get(name) ?? 0) / 100;
  for (const { name, weight } of simulators) ok(Math.abs(percentage(name) - weight) < 0.5, name);
  ok(percentage("cluster") + percentage("switchover") > 50);
});

Deno.test("a release runs every job once, the longest first, also after a failure", async () => {
  const lines: string[] = [];
  const jobs = [job("short"), job("week", 9_000, ["again"])];
  equal(await runRelease(jobs, { coreCount: 1, print: (line) => lines.push(line) }), false);
  match(lines.join("\n"), /^failed .* week.*Again: again.*^passed .* short.*1 passed, 1 failed/ms);
});

Deno.test("every test and case that the gate leaves out has a job, and trials wait for a release", () => {
  const plan = sweepPlan();
  const swept = plan.tracks.flatMap(({ jobs }) => jobs.map(({ name }) => name));
  const release = plan.release.map(({ name }) => name);
  for (const names of [swept, release]) equal(new Set(names).size, names.length);
  // The brackets keep this file from matching.
  const needs: [RegExp, string[], string][] = [
    [/\bis[S]weep\b/, release, ""],
    [/\bis[W]holeRun\b/, release, "whole"],
    [/\bshare\.(isWhole|hasRun)\b/, [...swept, ...release], "whole"],
    [/\bwith[S]hare\b/, [...swept, ...release], ""],
  ];
  const unreachable = testFiles("tests").filter((path) => {
    const text = Deno.readTextFileSync(path);
    return needs.some(([guard, names, tier]) =>
      guard.test(text) && !names.some((name) => name.startsWith(`${path}, tier ${tier}`))
    );
  });
  deepEqual(unreachable, []);
  for (const trial of [/deploy\/kubernetes_test/, /archive_backlog.*whole/, /whole_week/]) {
    deepEqual([swept, release].map((names) => names.some((name) => trial.test(name))), [
      false,
      true,
    ]);
  }
});
