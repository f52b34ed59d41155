/**
 * The image and the Compose files on a real engine.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { composeFile } from "../../server/cli/tools/gen_files.ts";
import { startDocker } from "../cluster/docker_engine.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { eventually, root, timed, trial } from "./trials.ts";

const compose = "docker compose -f deploy/compose.yaml";
const run = (line: string) => sh(line.replace("CONTAINER", "deploy-node1-1"), { cwd: root });

trial("the image and the Compose files do what the documents say", [
  "dockerd",
  "docker-compose",
  "curl",
], async ({ folder, stack }) => {
  stack.use(await startDocker());
  const starts = {
    docker: ["run", "--rm", "--read-only", "ankylo"],
    [Deno.execPath()]: ["run", "-A", "server/main.ts", "serve", "--data-dir", folder],
  };
  for (const [program, args] of Object.entries(starts)) {
    await using node = new RunningProcess(args, { program });
    await timed(`${program} until ready`, async () => ok(await node.ready, node.lines.join("\n")));
    node.signal("SIGTERM");
    equal(await node.ended, 0);
  }
  await tryThreeNodes();
  await tryGeneratedFile(folder);
});

async function tryThreeNodes(): Promise<void> {
  await run("docker compose -f deploy/compose.yaml up --detach --wait");
  const inside = (line: string) => run(`${compose} exec -T node1 ${line}`);
  await inside("ankylo put greeting hello");
  equal(await inside("id -u"), "1993\n");
  await rejects(inside("touch /deno-dir/file"), /Read-only/);
  match(await inside("ankylo reserve make 1MiB"), /in reserve/);
  const curl = `curl -f -H 'Authorization: Bearer ${await inside("cat /etc/ankylo/tokens")}'`;
  const hasGreeting = async (port: number) =>
    equal(await run(`${curl} http://127.0.0.1:${port}/v1/kv/greeting`), "hello");

  await run("docker kill --signal HUP CONTAINER");
  await eventually(async () => match(await run("docker logs CONTAINER 2>&1"), /"reloaded"/));

  await run("docker compose -f deploy/compose.yaml rm --stop --force node2");
  await run("docker volume rm deploy_node2");
  await hasGreeting(4_532);
  await run("docker compose -f deploy/compose.yaml up --detach --wait");
  await hasGreeting(4_522);

  await run("docker compose -f deploy/compose.yaml build keys");
  await run("docker compose -f deploy/compose.yaml up --detach --no-deps --wait node1");
  await hasGreeting(4_512);
  await run(`${compose} down --volumes`);
}

/** Takes Compose 1.29. */
async function tryGeneratedFile(folder: string): Promise<void> {
  await run("docker-compose -f deploy/compose.yaml --profile archive --profile monitoring config");
  const members = ["data", "witness", "learner"].map((role) => ({
    name: role,
    role,
    zone: "z",
    url: "",
  }));
  const text = composeFile({ members, shardCount: 2 });
  Deno.writeTextFileSync(`${folder}/compose.yaml`, text);
  const old = `docker-compose -f ${folder}/compose.yaml`;
  await run(`${old} up -d`);
  await eventually(() => run("curl -f http://127.0.0.1:4532/readyz"));
  deepEqual(await run(`${old} exec -T node1 ankylo gen compose`), text);
  await run(`${old} down --volumes`);
}
