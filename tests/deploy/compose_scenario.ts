/**
 * The process of `compose_test.ts`: builds the image, starts the Compose services, kills the leader, and restores the
 * cluster into empty volumes.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { RunningProcess } from "../support/running_process.ts";
import { PlainContainers, removeVolume } from "./plain_containers.ts";
import { eventually, timed } from "./trials.ts";

const archive = "file:///backup";
const waitMsMax = 180_000;
const compose = new PlainContainers();
const names = Object.keys(compose.services).filter((name) => name !== "keys");
const nodes = new Map<string, RunningProcess>();

const ankylo = (name: string, line: string) => compose.runIn(name, ["ankylo", ...line.split(" ")]);

/** Like `docker compose up --wait`. */
async function up(started: readonly string[]): Promise<void> {
  const keys = compose.start("keys");
  equal(await keys.ended, 0, keys.lines.join("\n"));
  for (const name of started) nodes.set(name, compose.start(name));
  await Promise.all(started.map(async (name) => {
    const late = delay(waitMsMax, undefined, { ref: false });
    ok(await Promise.race([nodes.get(name)?.ready, late]), `${name} has not started`);
    await eventually(() => compose.runIn(name, compose.healthCheck), waitMsMax);
  }));
}

async function down(): Promise<void> {
  for (const node of nodes.values()) node.signal("SIGTERM");
  for (const [name, node] of nodes) equal(await node.ended, 0, name);
}

function hasValue(name: string, [key, value]: readonly [string, string]): Promise<void> {
  return eventually(async () => equal(await ankylo(name, `get ${key}`), value), waitMsMax);
}

async function checkConfinement(): Promise<void> {
  const status = Deno.readTextFileSync(`/proc/${nodes.get("node1")?.pid}/status`);
  match(status, /^Name:\s+deno$[^]*^Uid:\s+1993\s[^]*^CapEff:\s+0+$[^]*^NoNewPrivs:\s+1$/m);
  await rejects(compose.runIn("node1", ["touch", "/deno-dir/file"]), /Read-only/);
  await rejects(compose.runIn("node1", ["touch", "/etc/ankylo/file"]), /Read-only/);
  // The CSV parser is loaded on demand.
  const path = `${compose.services.node1.tmpfs}/users.csv`;
  const line = `echo 'id,name\n1,"Ada ""L"""' > ${path} && ankylo import ${path} --key 'user/{id}'`;
  await compose.runIn("node1", ["sh", "-c", line]);
  const packages = await compose.runIn("node1", [
    "sh",
    "-c",
    `grep -rhoE '"npm:[^"]+" as string' server`,
  ]);
  const imports = packages.trim().split("\n").map((text) => `await import(${text});`).join("");
  const run = 'echo "$0" | deno run -A --cached-only --config server/deno.jsonc -';
  await compose.runIn("node1", ["sh", "-c", run, imports]);
}

async function failOver(): Promise<void> {
  let leader = "";
  await eventually(async () => {
    [leader] = JSON.parse(await ankylo("node1", "members --output json")).shardLeaders;
    ok(nodes.has(leader), "there is a leader");
  }, waitMsMax);
  await eventually(() => ankylo(leader, "put before 1"), waitMsMax);
  nodes.get(leader)?.signal("SIGKILL");
  await nodes.get(leader)?.ended;
  const [writer, reader] = names.filter((name) => name !== leader);
  await eventually(() => ankylo(writer, "put after 2"), waitMsMax);
  await hasValue(reader, ["before", "1"]);
  await up([leader]);
  await hasValue(leader, ["after", "2"]);
}

/** Follows the runbook. */
async function restore(): Promise<void> {
  // Archiving is asynchronous.
  await eventually(async () => {
    const preview =
      `restore --from ${archive} --to latest --prefix after --into-prefix copy/ --diff`;
    match(await ankylo("node1", preview), /copy\//);
  }, waitMsMax);
  await down();
  for (const name of names) removeVolume(name);
  compose.shell = {};
  await up(names);
  await rejects(ankylo("node2", "get after"), /not_found/);
  await ankylo("node2", `restore --from ${archive} --to latest`);
  await Promise.all([hasValue("node1", ["before", "1"]), hasValue("node3", ["after", "2"])]);
  equal(JSON.parse(await ankylo("node2", "get user/1")).name, 'Ada "L"');
}

try {
  deepEqual(names, ["node1", "node2", "node3"]);
  // The only addition to the file: a shared volume in place of the S3 store, whose image is not available.
  for (const name of names) compose.services[name].volumes.push("backup:/backup");
  compose.shell = { ANKYLO_ARCHIVE: archive };
  await timed("build", () => compose.build());
  await timed("start", () => up(names));
  await timed("confinement", checkConfinement);
  await timed("failover", failOver);
  await timed("restore", restore);
  await down();
  Deno.exit(0);
} catch (cause) {
  const logs = [...nodes].map(([name, { lines }]) => `${name}:\n${lines.slice(-15).join("\n")}`);
  throw new Error(`The scenario has failed\n${logs.join("\n")}`, { cause });
}
