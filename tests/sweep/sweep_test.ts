import { deepEqual, equal, match, ok } from "node:assert/strict";
import { runProcess } from "../gate/processes.ts";
import { type Job, Rotation, type RotationState, type Track } from "./rotation.ts";
import { sweep } from "./sweep.ts";
import { sweepTracks } from "./tracks.ts";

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

async function run(jobs: Job[], { state = newState(), minutes = 10 } = {}) {
  let output = "";
  const print = (line: string) => void (output += `${line}\n`);
  const options = { minutes, coreCount: 1, state, save() {}, print };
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

Deno.test("a sweep continues after a failure, and the next one starts with that case", async () => {
  const jobs = [job("a"), job("bad", 1, ["deno task sim --seed 7"]), job("c"), job("long", 600)];
  const state = newState();
  const { succeeded, output } = await run(jobs, { state });
  equal(succeeded, false);
  match(
    output,
    /2 of 4 jobs.*--minutes 20.*--seed 7" >> tests\/gate\/regressions.*2 passed, 1 failed/s,
  );
  match((await run(jobs, { state })).output.trim(), /^failed .* bad: seed 7\n.* seed 8/);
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

Deno.test("the sweep has jobs for the tests that the gate ignores", () => {
  const names = sweepTracks().flatMap(({ jobs }) => jobs.map(({ name }) => name));
  deepEqual(names.filter((name, index) => names.indexOf(name) !== index), []);
  ok(names.includes("tests/crash/archive_backlog_test.ts, tier whole"));
  ok(names.includes("tests/sim/cluster/simulate_cluster_test.ts, tier sweep"));
});

Deno.test("a sweep of 20 minutes starts with the Kubernetes trial, also after a slow run", () => {
  const [tracks, state] = [sweepTracks(), newState()];
  for (let count = 0; count < 2; count++) {
    const rotation = new Rotation(tracks, { state, jobSecondsMax: 600 });
    const first = rotation.take(1_200);
    ok(first);
    equal(first.job.name, "tests/deploy/kubernetes_test.ts, tier sweep");
    rotation.finish(first, { outcome: "passed", seconds: 700 });
  }
});
