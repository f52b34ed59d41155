import { deepEqual, equal, match, ok } from "node:assert/strict";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { connect } from "../../../../client/mod.ts";
import project from "../../../../deno.json" with { type: "json" };
import { bucketVariables, openStore } from "../../../../server/object_stores/open_store.ts";
import { flagOf } from "../../../../server/config/field.ts";
import { configFields } from "../../../../server/config/fields.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { cli } from "../harness.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { ServerProcess } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { printed, secrets } from "../printed_command.ts";

const root = fileURLToPath(new URL("../../../../", import.meta.url));

const rooms = ["storage", "server", "sharding", "consensus"].map((room) => root + room);

Deno.test("narrowestCommand() gives a lone node its folder, its two ports and the modules of its thread", async () => {
  const { command, stderr } = await printed("");
  const data = resolve("data");
  equal(
    command,
    `deno run ${
      /--v8-flags\S+/.exec(project.tasks.start)
    } --no-prompt --allow-net=127.0.0.1:4512,127.0.0.1:4513 ` +
      `--allow-read=${data},${rooms.join()} --allow-write=${data} '--allow-env=ANKYLO_*' ` +
      `${
        /--allow-sys\S+/.exec(project.tasks.start)
      } ${root}server/main.ts serve --data-dir ${data}`,
  );
  for (const later of [/every member/, /add a link/, /To restore/, /mkdir -p/]) {
    match(stderr, later);
  }
  deepEqual(
    Object.keys(JSON.parse((await cli(["serve", "--print-command", "-o", "json"])).stdout)),
    ["command", "notes"],
  );
});

Deno.test("narrowestCommand() gives data threads their ports, and those of other first members", async () => {
  const { allowed } = await printed("--data-threads 2 --cluster node1=127.0.0.1:4513,b=far:7000");
  const own = [4512, 4513, 4514].map((port) => `127.0.0.1:${port}`);
  deepEqual(allowed("net"), [...own, "far:7000", "far:7001"]);
});

Deno.test("narrowestCommand() lets a node read the file of each field, and write none", async () => {
  const files = configFields.filter(({ name }) =>
    /(File|Cert|Key|Ca)$/.test(name) && name !== "partitionKey" && name !== "jwtIssuersFile"
  );
  ok(files.length >= 8);
  const { allowed } = await printed(
    ["--etcd-listen", "2379", ...files.flatMap((field) => [flagOf(field), `keys/${field.name}`])],
  );
  deepEqual(
    allowed("read").slice(1, -rooms.length),
    files.map(({ name }) => resolve("keys", name)),
  );
  deepEqual(allowed("write"), [resolve("data")]);
  const { command } = await printed("--archive-key-file none");
  deepEqual(command.match(/\S*none/g), ["none"]);
});

Deno.test("narrowestCommand() lets a node read its JWT issuers, and reach their keys", () =>
  withFolder(async (folder) => {
    const path = `${folder}/issuers.json`;
    const issuers = ["https://login.example/jwks", "jwks.json"].map((keys, at) => ({
      issuer: `https://login.example/${at}`,
      audience: "ankylo",
      keys,
      rules: [{ subject: "shop", token: "shop" }],
    }));
    await Deno.writeTextFile(path, JSON.stringify(issuers));
    const { allowed } = await printed([
      "--access-token-file",
      "tokens",
      "--jwt-issuers-file",
      path,
    ]);
    deepEqual(allowed("read").slice(1, -rooms.length), [
      resolve("tokens"),
      path,
      `${folder}/jwks.json`,
    ]);
    ok(allowed("net").includes("login.example:443"));
    deepEqual(allowed("write"), [resolve("data")]);
  }));

Deno.test("narrowestCommand() knows each field that may name a place", () => {
  const plain = /^(DURATION|SIZE|N|PERCENT|NAME|LABEL|TOKEN|ORIGIN|FILE|DIR)$/;
  const others = configFields.filter(({ kind, shape }) =>
    /text|address/.test(kind) && !plain.test(shape) && shape !== "CRON"
  );
  // A new one needs a line in `narrowestCommand`, or a reason for none.
  deepEqual(
    others.map(({ name }) => name).join(" "),
    "listen peerListen advertise peerAdvertise cluster join replaceCluster partitionKey httpWorkers " +
      "reinstateToken allowWeaker etcdListen etcdAdvertise archive follow",
  );
});

const networks = {
  "--listen [::1]:7000": "[::1]:7000,[::1]:7001",
  "--listen 127.0.0.1:0": "127.0.0.1:0",
  [`--name a --listen 0.0.0.0:80 --peer-listen a:81 --cluster a=a:81,b=b:82 ${secrets}`]:
    "0.0.0.0:80,a:81,b:82",
  "--join localhost:7001": "127.0.0.1,localhost",
  [`--listen 10.0.0.4:4512 --join 10.0.0.1:4513 ${secrets}`]: "",
  "--archive s3://shop/a?region=eu-west-1&keep=1d":
    "127.0.0.1:4512,127.0.0.1:4513,shop.s3.eu-west-1.amazonaws.com:443",
  "--archive s3://my.shop": "127.0.0.1:4512,127.0.0.1:4513,s3.us-east-1.amazonaws.com:443",
  "--follow s3://shop?endpoint=http://store": "127.0.0.1:4512,127.0.0.1:4513,store:80",
};
Deno.test("narrowestCommand() allows the addresses that are known, and all where they cannot be", async () => {
  for (const [flags, addresses] of Object.entries(networks)) {
    const { allowed, stderr } = await printed(flags);
    equal(allowed("net").join(), addresses, flags);
    equal(/--join does not name/.test(stderr), flags.includes("--join"), flags);
    equal(allowed("env").includes("AWS_SECRET_ACCESS_KEY"), flags.includes("s3:"), flags);
  }
  const { allowed } = await printed("--archive s3://shop", {
    AWS_ENDPOINT_URL: "https://store:9000",
  });
  equal(allowed("net").at(-1), "store:9000");
});

Deno.test("bucketVariables has all that a bucket reads", () => {
  const read: string[] = [];
  const environment = (name: string) => {
    read.push(name);
    return name.includes("_KEY") ? "key" : undefined;
  };
  openStore("s3://shop", { environment });
  deepEqual(new Set(read), new Set(bucketVariables));
});

Deno.test("narrowestCommand() lets a standby write only its own records into what it follows", async () => {
  const { allowed, command } = await printed(
    "--data-dir /d --follow file:///a --archive file:b,file:///d/c",
  );
  deepEqual(allowed("write"), ["/d", resolve("b"), "/a/promoted", "/a/standby"]);
  deepEqual(allowed("read"), ["/d", resolve("b"), "/a", ...rooms]);
  ok(command.includes(` --archive file://${resolve("b")},file:///d/c `), command);
});

Deno.test("narrowestCommand() takes flags, environment and file, and prints no secret", () =>
  withFolder(async (folder) => {
    const path = `${folder}/node.json`;
    Deno.writeTextFileSync(path, JSON.stringify({ accessToken: "hush", dataDir: "d", zone: "z" }));
    const environment = { ANKYLO_CONFIG: path, ANKYLO_RETENTION: "60m" };
    const { command, allowed } = await printed("--autovacuum false", environment);
    equal(
      command.split(" serve ")[1],
      `--config ${path} --data-dir ${resolve("d")} --retention 1h --autovacuum false`,
    );
    ok(allowed("read").includes(path));
    const byFlag = await printed("--access-token hush");
    ok(byFlag.command.endsWith(' --access-token "${ANKYLO_ACCESS_TOKEN:?}"'), byFlag.command);
    const byVariable = await printed("--archive s3://shop", {
      ANKYLO_ACCESS_TOKEN: "hush",
      AWS_SECRET_ACCESS_KEY: "hush",
    });
    for (const { command, stderr } of [byFlag, byVariable]) {
      equal(`${command}${stderr}`.includes("hush"), false);
      match(stderr, /export ANKYLO_ACCESS_TOKEN/);
    }
  }));

Deno.test("narrowestCommand() refuses a path that would allow two", async () => {
  const { exitCode, stdout, stderr } = await cli([
    "serve",
    "--data-dir",
    "/a,/etc",
    "--print-command",
  ]);
  deepEqual([exitCode, stdout], [2, ""]);
  match(stderr, /cannot contain a comma/);
});

Deno.test("narrowestCommand() runs a node that merges in its thread, takes a replaced file, and reaches no other port", () =>
  withFolder(async (parent) => {
    const folder = `${parent}/it's $HOME`;
    Deno.mkdirSync(folder);
    const putToken = (token: string) => {
      Deno.writeTextFileSync(`${folder}/${token}`, token);
      Deno.symlinkSync(token, `${folder}/next`);
      Deno.renameSync(`${folder}/next`, `${folder}/tokens`);
    };
    putToken("first");
    const [port, , otherPort] = freePorts(3);
    await using node = await start([
      ...["--data-dir", `${folder}/data`, "--access-token-file", `${folder}/tokens`],
      ...["--listen", `127.0.0.1:${port}`, "--archive", `file://${folder}/new/backup`],
      "--first-start",
    ]);
    ok(Deno.statSync(`${folder}/new/backup`).isDirectory);
    putToken("second");
    node.server.signal("SIGHUP");
    await until(async () => (await node.run("status", "second")).exitCode === 0);
    await vacuumInThread(node, "second");
    await until(async () => /full/.test((await node.run("backup list", "second")).stdout));
    await node.run(`link add west http://127.0.0.1:${otherPort} --as east`, "second");
    await until(async () =>
      /not_permitted/.test((await node.run("link list -o json", "second")).stdout)
    );
  }));

Deno.test({
  name: "narrowestCommand() runs a cluster with an archive and a standby, and none reads outside",
  ignore: !isSweep,
  fn: () =>
    withFolder(async (folder) => {
      for (const name of ["tokens", "other"]) Deno.writeTextFileSync(`${folder}/${name}`, "root");
      Deno.writeTextFileSync(`${folder}/secret`, "0123456789abcdef");
      Deno.writeTextFileSync(`${folder}/keys`, `one:${"ab".repeat(32)}`);
      const ports = freePorts(8);
      const address = (place: number) => `127.0.0.1:${ports[place]}`;
      const flagsOf = (name: string, place: number, more: string) =>
        (`--name ${name} --data-dir ${folder}/${name} --listen ${address(place)} ${more} ` +
          `--encryption-key-file ${folder}/keys ` +
          secrets.replaceAll("/etc/ankylo", folder)).split(" ");
      const archive = `file://${folder}/backup`;
      const first = `--archive ${archive} --bootstrap-wait 0s ` +
        `--cluster a=${address(1)},b=${address(3)},c=${address(5)}`;
      await using stack = new AsyncDisposableStack();
      const starts = ["a", "b", "c"].map(async (name, place) =>
        stack.use(await start(flagsOf(name, 2 * place, first)))
      );
      const nodes = await Promise.all(starts);
      await vacuumInThread(nodes[0], "root");
      await until(async () => (await nodes[1].run("backup drill", "root")).exitCode === 0);
      equal((await nodes[2].run("get key", "root")).stdout.trim(), "new");

      const standby = stack.use(await start(flagsOf("d", 6, `--follow ${archive}`)));
      await until(async () =>
        (await standby.run("get key --max-staleness any", "root")).stdout.trim() === "new"
      );

      const { command } = await printed(flagsOf("e", 6, "--log-level info"));
      const outside = shell(`${command} --access-token-file ${folder}/other`);
      await outside.ended;
      match(outside.lines.join("\n"), /Requires read access to ".*other"/);
    }),
});

Deno.test({
  name: "a node with data threads runs by the printed command",
  ignore: !isLongRun,
  fn: () =>
    withFolder(async (folder) => {
      const flags = `--data-dir ${folder}/a --listen 127.0.0.1:${freePorts(3)[0]} --data-threads 2`;
      await using node = await start(flags.split(" "));
      await until(async () => (await node.run("members", "none")).stdout.includes("node1.2"));
    }),
});

function shell(command: string): RunningProcess {
  const args = ["-c", `exec "$0" ${command.slice("deno ".length)}`, Deno.execPath()];
  return new RunningProcess(args, { program: "sh", directory: "/", lineCountMax: Infinity });
}

/** Starts a node by the printed command, in another folder. */
async function start(flags: string[]) {
  const { command } = await printed([...flags, "--retention", "0s", "--archive-every", "100ms"]);
  const server = await ServerProcess.whenReady(shell(command));
  const { url } = server;
  return {
    server,
    url,
    run: (line: string, token: string) => cli([...line.split(" "), "--url", url, "--token", token]),
    async [Symbol.asyncDispose]() {
      const code = await server.stop();
      equal(code, 0, server.output);
      deepEqual(server.output.match(/.*Requires (read|write|env|sys).*/g), null);
    },
  };
}

/** Has a node drop an old version, which takes a merge. */
async function vacuumInThread(
  node: Awaited<ReturnType<typeof start>>,
  token: string,
): Promise<void> {
  await using db = connect(node.url, { token, timeout: "2m" });
  await db.set("key", "old");
  await db.set("key", "new");
  await until(async () => {
    equal((await node.run("vacuum", token)).stderr, "");
    return /^ankylo_tree_compactions_total [1-9]/m.test(
      await (await fetch(`${node.url}/metrics`)).text(),
    );
  });
  if (Deno.build.os !== "linux") return;
  const tasks = `/proc/${node.server.pid}/task`;
  // Other threads may end meanwhile.
  const names = await Promise.all(
    [...Deno.readDirSync(tasks)].map(({ name }) =>
      Deno.readTextFile(`${tasks}/${name}/comm`).catch(() => "")
    ),
  );
  ok(names.some((name) => name.startsWith("worker-")), names.join(""));
}

async function until(isSo: () => Promise<boolean>): Promise<void> {
  for (let count = 0; !await isSo(); count++) {
    ok(count < 3_000, "it never came to be");
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
