/**
 * Follows the manual with the Debian package: root types the commands, and systemd runs the node as `ankylo`.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import project from "../../../deno.json" with { type: "json" };
import { packDebian } from "../../../deploy/release/debian.ts";
import { Programs } from "../../../deploy/release/programs.ts";
import { sh } from "../../support/programs.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { copyProgram } from "../bundled_program.ts";
import { eventually, root } from "../trials.ts";
import { canBoot, type RootShell, withMachine } from "./machine.ts";

const archive = "file:///mnt/backup/shop";
const dropIns = "/etc/systemd/system/ankylo.service.d";
const install = "dpkg --force-depends --install /media/*.deb";
const showLog = "cat /var/log/ankylo";

/** The gate installs, starts, restores and recovers. The sweep runs all steps. */
const gateStepCount = 5;

/** Each step continues from the previous one. */
const steps: Readonly<Record<string, (run: RootShell) => Promise<void>>> = {
  async "the package installs a valid unit"(run) {
    await run(install);
    equal(await run("systemd-analyze verify ankylo.service"), "");
    match(await run(show("After")), /remote-fs\.target/);
    await run(dropIn("log", "StandardOutput=truncate:/var/log/ankylo"));
    await run("echo ANKYLO_CONFIG=/etc/ankylo/node.json >/etc/ankylo/environment");
  },

  async "the node is ready after its start, and archives to the manual's path"(run) {
    await run(documented("backup.md", "install -d -o ankylo -g ankylo /mnt/backup/shop"));
    await run(configure({ archive }));
    await run(documented("operations.md", "systemctl enable --now ankylo"));
    match(await run(showLog), /^ready /m);
    match(await run(show("StatusText")), /^Listening on /);
    await run("ankylo put greeting hello");
    await eventually(async () => match(await run(showLog), /"protected"/));
    await run("systemctl reload ankylo; ankylo get greeting");
    await run("ankylo reserve make 1MiB --data-dir /var/lib/ankylo");
    await checkOwners(run);
  },

  async "a restore that cannot change owners warns, and so does the node"(run) {
    const restore = `ankylo restore --from ${archive} --to latest --data-dir /srv/copy`;
    await run("install -d -o ankylo /srv/copy");
    match(await run(`setpriv --bounding-set -chown ${restore}`), /warning: .*chown -R/);
    const serve = "ankylo serve --data-dir /srv/copy --listen 127.0.0.1:0";
    await rejects(run(`HOME=/tmp setpriv --reuid ankylo ${serve}`), /cannot_start: .*chown -R/);
    // Its trace in the archive stays root's too. That is empty, and nodes only list it.
    const unowned = await run(
      "find /mnt/backup/shop -ignore_readdir_race ! -user ankylo -print -delete",
    );
    match(unowned, /^\S+\.restored\n$/);
  },

  async "root restores the cluster, and serves it by hand"(run) {
    await run("systemctl stop ankylo; mv /var/lib/ankylo /var/lib/ankylo.old");
    const runbook = (command: string): string =>
      documented("runbooks/restore.md", command).replace("s3://bucket/shop", archive);
    await run(runbook("install -d -m 700 -o ankylo -g ankylo /var/lib/ankylo"));
    await run(
      runbook("ankylo restore --from s3://bucket/shop --to latest --data-dir /var/lib/ankylo"),
    );
    await checkOwners(run);
    const serve = runbook(
      "ankylo serve --name node1 --data-dir /var/lib/ankylo --archive s3://bucket/shop",
    );
    await run(`${serve} >/run/by_hand.log 2>&1 &
      until grep -qs '"protected"' /run/by_hand.log; do kill -0 $!; sleep 0.1; done; kill $!; wait $!`);
    await checkOwners(run);
  },

  async "root checks the directory and recovers the quorum"(run) {
    await run("rm /var/lib/ankylo/LOCK; ankylo check --data-dir /var/lib/ankylo");
    const recover = "ankylo recover-quorum --data-dir /var/lib/ankylo";
    await run(`${documented("runbooks/lost_quorum.md", recover)} --yes`);
    await checkOwners(run);
  },

  async "data in the default directory stops a node with another dataDir until it is moved"(run) {
    await run(configure({ dataDir: "/srv/db" }));
    await rejects(run("systemctl restart ankylo"));
    match(await run(showLog), /invalid_config.*\/srv\/db.*data is in \/var\/lib\/ankylo/);
    await run("systemctl stop ankylo; mv /var/lib/ankylo /srv/db");
    await checkServes(run);
    equal(await run("ls /var/lib/ankylo"), "");
  },

  async "a directory outside the sandbox fails with advice that works"(run) {
    await run(`systemctl stop ankylo; mv /srv/db /opt/db; ${configure({ dataDir: "/opt/db" })}`);
    await run(dropIn("more", "Restart=no"));
    await rejects(run("systemctl start ankylo"));
    const log = await run(showLog);
    doesNotMatch(log, /deno task/);
    await run(dropIn("more", ...log.match(/\S+=DIR\b/g) ?? []).replaceAll("=DIR", "=/opt/db"));
    await checkServes(run);
  },

  async "a drop-in with a saved command line starts"(run) {
    const command = await run(
      "ankylo serve --config /etc/ankylo/node.json --print-command 2>/dev/null",
    );
    await run(dropIn("command", "ExecStart=", `ExecStart=${command}`));
    await run("systemctl restart ankylo");
    await eventually(async () => match(await run(showLog), /^ready /m));
    const script = "/bin/sh /usr/lib/ankylo/with_cgroup_limits.sh";
    await run(dropIn("command", "Type=notify", "ExecStart=", `ExecStart=${script} ${command}`));
    match(await run(`systemctl restart ankylo; ${show("StatusText")}`), /^Listening on /);
    await run(`systemctl stop ankylo; rm ${dropIns}/command.conf`);
  },

  async "the unit keeps restarting"(run) {
    await run(dropIn("more", "ExecStartPre=/bin/false", "RestartSec=10ms"));
    await run("systemctl start --no-block ankylo");
    await eventually(async () => ok(Number(await run(show("NRestarts"))) > 10));
    await run(`systemctl stop ankylo; ${dropIn("more")}`);
  },

  async "the first member's start does not wait for the others"(run) {
    await run("printf %064d 1 >/etc/ankylo/secret");
    const cluster = "node1=127.0.0.1:4513,node2=127.0.0.2:4513";
    const clusterSecretFile = "/etc/ankylo/secret";
    await run(configure({ name: "node1", cluster, clusterSecretFile, replaceCluster: "any" }));
    await run("systemctl start ankylo");
    match(await run(show("StatusText")), /^Not ready: .*node2/);
  },

  async "nor does a restart without a quorum"(run) {
    await run(`ankylo serve --config /etc/ankylo/node.json --name node2 --listen 127.0.0.2:4512 \\
      --data-dir /srv/node2 >/run/by_hand.log 2>&1 &
      until ankylo put key value; do kill -0 $!; done; kill -KILL $!`);
    match(await run(`systemctl restart ankylo; ${show("StatusText")}`), /^Listening on /);
  },

  async "a removal stops the unit, and only a purge disables it"(run) {
    await run("dpkg --remove ankylo");
    equal(await run(show("MainPID")), "0\n");
    await run(`${install}; systemctl is-enabled ankylo; dpkg --purge ankylo`);
    equal(await run("find /etc/systemd -name ankylo.service"), "");
    await run("ls /var/lib/ankylo/LOCK /etc/ankylo/node.json");
  },
};

Deno.test("the runbooks work with the Debian package under systemd", {
  ignore: !isLongRun || !await canBoot(),
}, (t) =>
  withFolder(async (folder) => {
    const programs = new Programs({ cwd: root, env: Deno.env.toObject(), report() {} });
    await packDebian(programs, {
      folder,
      version: project.version,
      tarball: await packCommand(folder),
    });
    await withMachine(folder, async (run) => {
      for (const [at, [name, step]] of Object.entries(steps).entries()) {
        const ignore = at >= gateStepCount && !isSweep;
        const hasPassed = await t.step({ name, ignore, fn: () => step(run) });
        if (!hasPassed && !ignore) throw new Error(await run(showLog));
      }
    });
  }));

/** Returns the npm package without its libraries, which take longest to build. `install_test.ts` builds them. */
async function packCommand(folder: string): Promise<string> {
  await copyProgram(`${folder}/package`);
  await sh(
    `install -D -t package/bin "$ROOT/deploy/npm/ankylo"
    cp "$ROOT/deploy/with_cgroup_limits.sh" package/lib
    cp "$ROOT/LICENSE" package/lib/LICENSES
    tar -czf package.tgz package`,
    { cwd: folder, env: { ROOT: root } },
  );
  return `${folder}/package.tgz`;
}

function documented(page: string, command: string): string {
  ok(Deno.readTextFileSync(`${root}docs/${page}`).includes(command), `${page} has ${command}`);
  return command;
}

function configure(settings: object): string {
  return `echo '${JSON.stringify(settings)}' >/etc/ankylo/node.json; chmod 644 /etc/ankylo/*`;
}

function dropIn(name: string, ...lines: string[]): string {
  const write = `mkdir -p ${dropIns}; cat >${dropIns}/${name}.conf <<'END'`;
  return [write, "[Service]", ...lines, "END", "systemctl daemon-reload"].join("\n");
}

function show(property: string): string {
  return `systemctl show ankylo --value --property ${property}`;
}

async function checkOwners(run: RootShell): Promise<void> {
  const find = "find /var/lib/ankylo /mnt/backup/shop -ignore_readdir_race ! -user ankylo";
  equal(await run(find), "");
}

async function checkServes(run: RootShell): Promise<void> {
  match(await run("systemctl start ankylo; ankylo get greeting"), /^hello/);
}
