/**
 * The image and the Compose files on a real engine.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { composeFile } from "../../server/cli/tools/gen_files.ts";
import { enginePrograms } from "../cluster/docker_engine.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { previousRelease, startDockerWithPrevious } from "./previous_release.ts";
import { eventually, root, tell, timed, trial } from "./trials.ts";

const compose = "docker compose -f deploy/compose.yaml";
const names = ["node1", "node2", "node3"];
/** The writable directory that the Compose file gives each container. */
const tmpfs = "/tmp";
const waitMsMax = 180_000;

const run = (line: string) => sh(line, { cwd: root });
const containerOf = (name: string) => `deploy-${name}-1`;
const ankylo = (name: string, line: string) =>
  run(`docker exec ${containerOf(name)} ankylo ${line}`);
const inspect = async (name: string, field: string) =>
  (await run(`docker inspect --format '{{.${field}}}' ${containerOf(name)}`)).trim();

trial("the image and the Compose files do what the documents say", [
  ...enginePrograms,
  "docker-compose",
  "curl",
  "git",
], async ({ folder, stack }) => {
  await timed(
    "engine and image",
    async () => stack.use(await startDockerWithPrevious()),
  );
  try {
    await timed("one node", tryOneNode);
    await timed("start", () => run("docker compose -f deploy/compose.yaml up --detach --wait"));
    await timed("confinement", tryConfinement);
    await timed("runbooks", tryRunbooks);
    await timed("etcd and monitoring", () => tryEtcdAndMonitoring(folder));
    await timed("restart policy", tryRestartPolicy);
    await timed("failover", tryFailover);
    await timed("restore", () => tryRestore(folder));
    await timed("generated file", () => tryGeneratedFile(folder));
    await timed("upgrade", () => tryUpgrade(folder));
  } catch (error) {
    const logs = 'for name in $(docker ps -a --format "{{.Names}}"); do echo "$name:"; ' +
      'docker logs --tail 15 "$name" 2>&1; done';
    tell(await run(`docker ps -a; ${logs}`).catch(String));
    throw error;
  }
});

async function tryOneNode(): Promise<void> {
  const args = ["run", "--rm", "--read-only", "ankylo"];
  await using node = new RunningProcess(args, { program: "docker" });
  ok(await node.ready, node.lines.join("\n"));
  node.signal("SIGTERM");
  equal(await node.ended, 0, node.lines.join("\n"));
}

async function tryConfinement(): Promise<void> {
  const inside = (script: string) =>
    sh(`docker exec ${containerOf("node1")} sh -ec "$SCRIPT"`, { env: { SCRIPT: script } });
  const status = await inside("cat /proc/1/status");
  match(status, /^Name:\s+deno$[^]*^Uid:\s+1993\s[^]*^CapBnd:\s+0+$[^]*^NoNewPrivs:\s+1$/m);
  await rejects(inside("touch /deno-dir/file"), /Read-only/);
  await rejects(inside("touch /etc/ankylo/file"), /Read-only/);
  match(await ankylo("node1", "reserve make 1MiB"), /in reserve/);

  // The image must contain the packages that are loaded on demand, such as the CSV parser.
  const path = `${tmpfs}/users.csv`;
  await inside(`echo 'id,name\n1,"Ada ""L"""' > ${path}`);
  await eventually(() => ankylo("node1", `import ${path} --key 'user/{id}'`), waitMsMax);
  const packages = await inside(`grep -rhoE '"npm:[^"]+" as string' server`);
  const imports = packages.trim().split("\n").map((text) => `await import(${text});`).join("");
  await inside(`echo '${imports}' | deno run -A --cached-only --config server/deno.jsonc -`);
}

async function tryRunbooks(): Promise<void> {
  await eventually(() => ankylo("node1", "put greeting hello"), waitMsMax);
  await run(`docker kill --signal HUP ${containerOf("node1")}`);
  const logs = `docker logs ${containerOf("node1")} 2>&1`;
  await eventually(async () => match(await run(logs), /"reloaded"/), waitMsMax);

  await run("docker compose -f deploy/compose.yaml rm --stop --force node2");
  await run("docker volume rm deploy_node2");
  await hasGreeting(4_532);
  await run("docker compose -f deploy/compose.yaml up --detach --wait");
  await hasGreeting(4_522);

  const before = await certificates();
  await run("docker compose -f deploy/compose.yaml run --rm --build keys");
  await run("docker compose -f deploy/compose.yaml up --detach --no-deps --wait node1");
  await hasGreeting(4_512);
  const after = await certificates();
  deepEqual(
    [after[0] === before[0], after[1] === before[1]],
    [true, false],
    "a renewal keeps the CA",
  );
}

function certificates(): Promise<string[]> {
  return Promise.all(
    ["ca", "node"].map((name) => run(`${compose} exec -T node1 cat /etc/ankylo/${name}.pem`)),
  );
}

/** Prometheus runs as `nobody`, and reads the CA from a volume of its own. */
async function tryEtcdAndMonitoring(folder: string): Promise<void> {
  const reader =
    "docker run --rm --user 65534 --volume deploy_ca:/etc/ankylo:ro --entrypoint cat ankylo";
  await run(`${reader} /etc/ankylo/ca.pem > ${folder}/ca.pem`);
  await run(`${compose} -f deploy/compose.etcd.yaml up --detach --wait`);
  for (const url of ["https://127.0.0.1:2389/health", "https://node3:4512/metrics"]) {
    const curl =
      `curl -f --max-time 10 --cacert ${folder}/ca.pem --connect-to node3:4512:127.0.0.1:4532`;
    await eventually(() => run(`${curl} ${url}`), waitMsMax);
  }
}

/** Upgrades the previous release node by node without TLS, and then turns TLS on. */
async function tryUpgrade(folder: string): Promise<void> {
  const previous = `docker compose -f ${folder}/previous/deploy/compose.yaml`;
  await run(
    `mkdir ${folder}/previous && git archive ${previousRelease.commit} | tar -x -C ${folder}/previous
    ${previous} up --build --detach --wait`,
  );
  await eventually(() => ankylo("node1", "put greeting hello"), waitMsMax);
  const startTimes = () => Promise.all(names.map((name) => inspect(name, "State.StartedAt")));
  const before = await startTimes();
  await rejects(run(`${compose} run --rm --build keys`), /add: -f deploy\/compose.plaintext.yaml/);
  deepEqual(await startTimes(), before);

  const plaintext =
    `ANKYLO_PEER_PROTOCOL=${previousRelease.protocol} ${compose} -f deploy/compose.plaintext.yaml`;
  await run(`${plaintext} run --rm --build keys`);
  for (const name of names) {
    await run(`${plaintext} up --detach --no-deps --wait ${name}`);
    await ankylo(name, `put upgraded ${name}`);
    await hasGreeting(4_512, "http");
  }
  await eventually(() => ankylo("node1", "upgrade finalize"), waitMsMax);

  // Compose replaces all containers before it runs `keys`, so this mistake stops the nodes until it is corrected.
  await rejects(run(`${compose} up --detach --wait`), /keys/);
  await run(`${plaintext} up --detach --wait`);
  await hasGreeting(4_512, "http");

  await run("docker compose -f deploy/compose.yaml run --rm --build --env TLS=on keys");
  await run("docker compose -f deploy/compose.yaml up --detach --wait");
  await hasGreeting(4_522);
  await hasValue("node1", ["upgraded", "node3"]);
  await run(`${compose} down --volumes --timeout 0`);
}

/** The policy does not apply after `docker kill`, so this kills the process itself. */
async function tryRestartPolicy(): Promise<void> {
  const pid = Number(await inspect("node3", "State.Pid"));
  ok(pid > 0, "node3 is running");
  Deno.kill(pid, "SIGKILL");
  await eventually(async () => equal(await inspect("node3", "RestartCount"), "1"), waitMsMax);
  await hasGreeting(4_532);
}

async function tryFailover(): Promise<void> {
  let leader = "";
  await eventually(async () => {
    [leader] = JSON.parse(await ankylo("node1", "members --output json")).shardLeaders;
    ok(names.includes(leader), "there is a leader");
  }, waitMsMax);
  await eventually(() => ankylo(leader, "put before 1"), waitMsMax);
  await run(`docker kill ${containerOf(leader)}`);
  const [writer, reader] = names.filter((name) => name !== leader);
  await eventually(() => ankylo(writer, "put after 2"), waitMsMax);
  await hasValue(reader, ["before", "1"]);
  await run(`docker start ${containerOf(leader)}`);
  await hasValue(leader, ["after", "2"]);
}

/** A shared volume replaces the S3 store, whose image would have to be pulled. */
async function tryRestore(folder: string): Promise<void> {
  const archive = "file:///backup";
  const services = Object.fromEntries(names.map((name) => [name, { volumes: ["backup:/backup"] }]));
  const path = `${folder}/backup.json`;
  Deno.writeTextFileSync(path, JSON.stringify({ services, volumes: { backup: {} } }));
  const withVolume = `${compose} -f ${path}`;
  await run(`ANKYLO_ARCHIVE=${archive} ${withVolume} up --detach --wait`);
  await eventually(() => ankylo("node1", "put archived 3"), waitMsMax);
  // Archiving is asynchronous.
  const preview =
    `restore --from ${archive} --to latest --prefix archived --into-prefix copy/ --diff`;
  await eventually(async () => match(await ankylo("node1", preview), /copy\//), waitMsMax);
  await run(`${withVolume} stop`);
  for (const name of names) equal(await inspect(name, "State.ExitCode"), "0", name);

  await run(`${withVolume} down && docker volume rm deploy_node1 deploy_node2 deploy_node3`);
  await run(`ANKYLO_ARCHIVE=${archive} ${withVolume} up --detach`);
  const readiness = "curl -k --max-time 10 https://127.0.0.1:4512/readyz";
  await eventually(async () => match(await run(readiness), /--replace-cluster/), waitMsMax);
  await run(`${withVolume} up --detach --wait`);
  await eventually(() => rejects(ankylo("node2", "get after"), /not_found/), waitMsMax);
  await ankylo("node2", `restore --from ${archive} --to latest`);
  await hasValue("node1", ["before", "1"]);
  await hasValue("node3", ["archived", "3"]);
  equal(JSON.parse(await ankylo("node2", "get user/1")).name, 'Ada "L"');
  await run(`${withVolume} down --volumes --timeout 0`);
}

async function tryGeneratedFile(folder: string): Promise<void> {
  await run(`${compose} --profile archive --profile monitoring config`);
  const members = ["data", "witness", "learner"].map((role) => ({
    name: role,
    role,
    zone: "z",
    url: "",
  }));
  const text = composeFile({ members, shardCount: 2 });
  Deno.writeTextFileSync(`${folder}/compose.yaml`, text);
  const generated = `docker compose -f ${folder}/compose.yaml`;
  await run(`${generated} up --detach`);
  await eventually(() => run("curl -fk --max-time 10 https://127.0.0.1:4532/readyz"), waitMsMax);
  const again = `${generated} exec -T node1 ankylo gen compose`;
  await eventually(async () => deepEqual(await run(again), text), waitMsMax);
  await run(`${generated} down --volumes --timeout 0`);
}

/** Reads through a published port. A node may be electing a leader, so errors are retried. */
async function hasGreeting(port: number, scheme = "https"): Promise<void> {
  const token = await run(`${compose} exec -T node1 cat /etc/ankylo/tokens`);
  const ca = scheme === "https" ? `${compose} exec -T node1 cat /etc/ankylo/ca.pem` : "true";
  const curl =
    `${ca} | curl -f --max-time 10 --cacert /dev/stdin -H 'Authorization: Bearer ${token}'`;
  const url = `${scheme}://127.0.0.1:${port}/v1/kv/greeting`;
  await eventually(async () => equal(await run(`${curl} ${url}`), "hello"), waitMsMax);
}

function hasValue(name: string, [key, value]: readonly [string, string]): Promise<void> {
  return eventually(async () => equal(await ankylo(name, `get ${key}`), value), waitMsMax);
}
