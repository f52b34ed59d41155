/**
 * The runbooks, followed word for word. `deploy_test.ts` finds a command of theirs that no trial has.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, notEqual, ok } from "node:assert/strict";
import { certificates } from "../support/certificates.ts";
import { get, put, until, untilState } from "../cluster/cluster_life.ts";
import type { NodeProcess } from "../cluster/node_process.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { eventually, root, tell, type Trial, trial } from "./trials.ts";

const ankylo = `${Deno.execPath()} run -A ${root}server/main.ts`;

/** Returns a shell in the folder of a trial. @param words Examples of the runbooks, and what they are here. */
function operator({ folder, stack }: Trial, words: Record<string, string>) {
  const localized = (line: string) =>
    Object.entries(words).reduce((text, [word, here]) => text.replaceAll(word, here), line)
      .replace(/^ankylo/, ankylo);
  return {
    run: (line: string) =>
      sh(localized(line), { cwd: folder, env: { ANKYLO_URL: localized("http://127.0.0.1:4512") } }),
    async serve(line: string) {
      const args = ["-c", `cd ${folder} && exec ${localized(line)}`];
      const node = stack.use(new RunningProcess(args, { program: "sh" }));
      ok(await node.ready, node.lines.join("\n"));
      return node;
    },
  };
}

/** Starts three nodes that have a key. */
async function threeNodes(given: Trial, flags: readonly string[] = []) {
  const cluster = await given.startCluster({ hasShim: true, argumentsOf: () => [...flags] });
  const [first] = cluster.nodes;
  await put(first, "user/1", "Ada");
  const words = {
    "http://127.0.0.1:4512": first.url,
    "10.0.0.1:4513": `127.0.0.1:${first.setting.peerPort}`,
    "/var/lib/ankylo": `${given.folder}/new`,
    DIR: cluster.nodes[1].setting.dataDirectory,
    URL: first.url,
    node1: "n1",
    node2: "n2",
  };
  const untilIs = (name: string, state?: string) => untilState(cluster, first, { name, state });
  return { cluster, first, words, untilIs, ...operator(given, words) };
}

trial("replace a node, then lose the majority", ["curl"], async (given) => {
  const { cluster, first, words, untilIs, run, serve } = await threeNodes(given);
  await cluster.nodes[1].kill();
  await eventually(async () => match(await run("ankylo members"), /n2 .* no /));
  await eventually(async () => match(await run("ankylo shards"), /short/));
  await run("ankylo check --data-dir DIR");
  const added = await serve(
    "ankylo serve --name node4 --join 10.0.0.1:4513 --data-dir /var/lib/ankylo",
  );
  await untilIs("node4", "voter");
  await run("ankylo remove node2");

  added.signal("SIGKILL");
  await cluster.nodes[2].kill();
  await eventually(async () =>
    match(await run("curl http://127.0.0.1:4512/readyz"), /no_leader.*n3/)
  );
  await first.stop();
  words["/var/lib/ankylo"] = first.setting.dataDirectory;
  match(await run("ankylo recover-quorum --data-dir /var/lib/ankylo"), /Nothing was changed/);
  await run("ankylo recover-quorum --data-dir /var/lib/ankylo --yes --force");
  await serve(
    `ankylo serve --name node1 --data-dir /var/lib/ankylo --listen ${new URL(first.url).host}`,
  );
  equal(await get(first, "user/1"), "Ada");
});

trial("two of five nodes are lost, with the majority of a shard", [], async (given) => {
  const cluster = await given.startCluster({ nodeCount: 5, shardCount: 5 });
  const keys = Array.from({ length: 30 }, (_, at) => `user/${at}`);
  for (const key of keys) await put(cluster.nodes[0], key, "Ada");
  type Shard = { state: string; replicas: { node: string }[] };
  const untilWhole = async (node: NodeProcess) => {
    let shards: Shard[] = [];
    await eventually(async () => {
      shards = (await (await node.ask("/v1/shards")).json()).shards;
      ok(shards.every(({ state, replicas }) => state === "ok" && replicas.length === 3));
    });
    return shards;
  };
  const [{ replicas: [{ node: node4 }, { node: node5 }] }] = await untilWhole(cluster.nodes[0]);
  const lost = cluster.nodes.filter(({ setting }) => [node4, node5].includes(setting.name));
  const [first, second, third] = cluster.nodes.filter((node) => !lost.includes(node));
  const { run } = operator(given, { "http://127.0.0.1:4512": first.url, node4, node5 });
  await run("ankylo index create user/ name");
  for (const node of lost) await node.kill();
  await eventually(async () => match(await run("ankylo shards"), /leaderless/));
  await eventually(async () =>
    match(
      await run("ankylo give-up node4 node5"),
      /recovered from.*last write.*Nothing was changed/s,
    )
  );
  tell(await run("ankylo give-up node4 node5 --yes"));
  match(await run("ankylo events"), /shard 1 is recovered from/);
  await untilWhole(first);
  await eventually(async () => match(await run("ankylo index"), /user\/.* ready/));
  await third.kill();
  await eventually(async () => {
    for (const key of keys) equal(await get(second, key), "Ada");
    for (const key of keys) await put(first, key, "Ada");
  });
});

trial("commit times a year ahead of the clock", [], async (given) => {
  const { nodes: [old] } = await given.startCluster({ nodeCount: 1, hasShim: true });
  const offsetOf = async (url: string) =>
    Number(
      /^ankylo_time_offset_seconds (.*)/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1],
    );
  await put(old, "user/1", "Ada");
  old.setFaults({ clockOffsetMs: -31_536_000_000 });
  await eventually(async () => ok(await offsetOf(old.url) > 31_000_000));
  const words: Record<string, string> = { $OLD: old.url, DIR: `${given.folder}/new` };
  const { run, serve } = operator(given, words);
  const { lines } = await serve("ankylo serve --data-dir DIR --listen 127.0.0.1:0");
  words.$NEW = /http:\/\/[\d.:]+/.exec(lines.find((line) => line.startsWith("ready")) ?? "")?.[0] ??
    "";
  await run("ankylo export --url $OLD > keys.ndjson");
  await run("ankylo import keys.ndjson --url $NEW");
  match(await run("ankylo get user/1 --url $NEW"), /Ada/);
  equal(await offsetOf(words.$NEW), 0);
});

trial("a wrong clock, a slow node, an upgrade, and a new zone", [], async (given) => {
  const { first, untilIs, run, serve } = await threeNodes(given, ["--peer-protocol", "19"]);
  const readiness = async () => (await first.ask("/readyz")).text();
  first.setFaults({ clockOffsetMs: 60_000 });
  await eventually(async () => match(await readiness(), /clock/));
  await eventually(async () => match(await run("ankylo events"), /clock.* n1 /));
  first.setFaults({});
  await eventually(async () => equal(await readiness(), '{"ready":true}'));

  equal(await first.stop(), 0);
  first.start();
  await first.whenReady();
  await eventually(async () => match(await run("ankylo upgrade"), /: ready\n/));
  match(await run("ankylo upgrade finalize"), /: finalized\n/);

  await run("ankylo status");
  match(await run("ankylo status --compare"), /n2/);
  match(await run("ankylo status --node node2"), /n2/);
  await run("ankylo drain node2");
  await run("ankylo top");
  await run("ankylo hot");
  await run("ankylo quota");
  await run("ankylo check --url URL");

  await serve(
    "ankylo serve --name node4 --zone west --role learner --join 10.0.0.1:4513 --data-dir /var/lib/ankylo",
  );
  await untilIs("node4", "learner");
  await run("ankylo promote-learner node4");
  await untilIs("node4", "voter");
  await run("ankylo remove node2");
  await run("ankylo drain node4");
  const servers = (await run("ankylo gen haproxy")).match(/(?<=use-server )\w+/g);
  deepEqual(servers, ["n1", "n3", "node4"]);
  match(await run("ankylo gen prometheus"), /zone: "west"/);
});

trial("empty the only node of a zone, and regain its tolerance", [], async (given) => {
  const cluster = await given.startCluster({
    nodeCount: 4,
    shardCount: 2,
    argumentsOf: (index) => ["--zone", "aabc"[index]],
  });
  const { run } = operator(given, { "http://127.0.0.1:4512": cluster.nodes[0].url, NAME: "n4" });
  const untilTolerant = () =>
    eventually(async () => doesNotMatch(await run("ankylo status"), /zone a/));
  await eventually(() => run("ankylo rebalance --replicas 3"));
  await untilTolerant();
  await eventually(() => run("ankylo drain NAME --shards"));
  await eventually(async () => match(await run("ankylo status"), /zone a/));
  await run("ankylo drain NAME --undo");
  await eventually(() => run("ankylo rebalance"));
  await untilTolerant();
});

trial("resume a standby, switch over to it, and switch back", [], async (given) => {
  const words = { ARCHIVE: `file://${given.folder}/archive` };
  const { run, serve } = operator(given, words);
  const west = operator(given, { ...words, "127.0.0.1:4512": "127.0.0.1:4612" });
  const old = await serve("ankylo serve --archive ARCHIVE --audit writes");
  await eventually(() => run("ankylo backup full"));
  await serve(
    "ankylo serve --archive ARCHIVE --follow ARCHIVE --data-dir west --listen 127.0.0.1:4612",
  );
  await eventually(() => west.run("ankylo standby pause"));
  match(await west.run("ankylo standby"), /paused/);
  await west.run("ankylo standby resume");
  await run("ankylo put user/1 Ada");
  await run("ankylo switchover --abort");
  await run("ankylo switchover --to 127.0.0.1:4612 --yes");
  await west.run("ankylo put user/2 Grace");
  await eventually(() => run("ankylo get user/2 --max-staleness any"));
  await west.run("ankylo switchover --to http://localhost:4512 --yes");
  await run("ankylo put user/3 Edsger");
  match(await run("ankylo export"), /Ada.*Grace.*Edsger/s);
  await old[Symbol.asyncDispose]();
  await run("ankylo audit verify");
});

trial("a fenced primary is overridden, and both clusters are kept", [], async (given) => {
  const words = { ARCHIVE: `file://${given.folder}/archive` };
  const { run, serve } = operator(given, words);
  const west = operator(given, { "127.0.0.1:4512": "127.0.0.1:4612" });
  const old = await serve("ankylo serve --archive ARCHIVE");
  await run("ankylo put user/1 Ada");
  await serve("ankylo serve --follow ARCHIVE --data-dir west --listen 127.0.0.1:4612");
  await eventually(() => west.run("ankylo get user/1 --max-staleness any"));
  await west.run("ankylo standby pause");
  await run("ankylo put user/2 Grace");
  await old[Symbol.asyncDispose]();
  await west.run("ankylo promote-standby --force");
  await serve("ankylo serve --archive ARCHIVE");
  await eventually(async () => match(await run("ankylo fencing"), /fenced/));
  match(await run("ankylo fencing export"), /user\/2/);
  await run("ankylo fencing override");
  await run("ankylo put user/3 Edsger");
  await eventually(() => west.run("ankylo fencing dismiss"));
});

trial("dead jobs are listed, redriven and purged", [], async (given) => {
  const { run, serve } = operator(given, {});
  await serve("ankylo serve");
  const kill = async () => {
    const [id] = (await run("ankylo queue take mail")).split("\n");
    await run(`ankylo queue release mail ${id} --dead`);
    match(await run("ankylo queue list mail/dead"), /Ada/);
  };
  await run("ankylo queue add mail Ada");
  await kill();
  match(await run("ankylo queue stats"), /mail/);
  await run("ankylo queue redrive mail");
  await kill();
  await run("ankylo queue purge mail --yes");
  doesNotMatch(await run("ankylo queue list mail/dead"), /Ada/);

  await run("ankylo queue add mail Kay --job-id order-7 --due 2020-01-01T00:00:00Z");
  const [id] = (await run("ankylo queue take mail")).split("\n");
  await run(`ankylo queue release mail ${id} --refused --reason quota`);
  match(await run("ankylo queue list mail"), /quota/);
  await run("ankylo queue cancel mail order-7");
  doesNotMatch(await run("ankylo queue list mail"), /Kay/);
});

trial("restore a prefix, and everything", [], async (given) => {
  const words = {
    "s3://bucket/shop": `file://${given.folder}/archive`,
    '"14:05"': "",
    KEY: "user/1",
  };
  const { run, serve } = operator(given, words);
  const node = await serve("ankylo serve --archive s3://bucket/shop");
  await eventually(() => Promise.try(() => match(node.lines.join(), /"protected"/)));
  await run("ankylo put user/1 Ada");
  await run("ankylo del user/1");
  await run("ankylo restore-point create before-upgrade");
  const found = await run("ankylo archive find --prefix user/ --op delete");
  words['"14:05"'] = /--to (\w+)/.exec(found)?.[1] ?? found;
  match(await run('ankylo undo --prefix user/ --since "14:05" --op delete --diff'), /1 key to/);
  match(await run('ankylo restore --to "14:05" --prefix user/ --diff'), /user\/1/);
  match(await run('ankylo restore --to "14:05" --prefix user/'), /restored 1 key/);
  await run("ankylo del user/1");
  await run("ankylo undelete KEY");
  await run("ankylo archive status");
  await run("ankylo archive check");
  await run("ankylo backup verify");
  await run("ankylo backup list");
  await run("ankylo backup full");
  await run("ankylo backup drill");
  await node[Symbol.asyncDispose]();

  const without = await serve("ankylo serve");
  await run("ankylo archive forget s3://bucket/shop");
  await without[Symbol.asyncDispose]();

  await serve("ankylo serve --data-dir new");
  const restore = "ankylo restore --from s3://bucket/shop --to latest";
  match(await run(`${restore} 2>&1`), /not restored:/);
  match(await run("ankylo get user/1"), /^Ada/);
});

trial("undo without an archive", [], async (given) => {
  const words = { '"14:05"': "", KEY: "user/1" };
  const { run, serve } = operator(given, words);
  await serve("ankylo serve");
  await run("ankylo put user/1 Ada");
  await run("ankylo del user/1");
  await run("ankylo retention set user/ 1d");
  words['"14:05"'] = (await run("ankylo history KEY")).match(/\b[\da-f]{20}\b/g)?.[1] ?? "";
  match(await run('ankylo restore --to "14:05" --prefix user/'), /restored 1 key/);
});

trial("rebuild three nodes from one restored directory", [], async (given) => {
  const words = { "s3://bucket/shop": `file://${given.folder}/archive` };
  const machine = (number: number) =>
    operator(given, {
      ...words,
      "10.0.0.1:4513": "127.0.0.1:4513",
      "/var/lib/ankylo": `node${number}${number === 1 ? "" : ` --listen 127.0.0.1:45${number}2`}`,
    });
  const { run, serve } = machine(1);
  const old = await serve("ankylo serve --shards 4 --archive s3://bucket/shop");
  for (const key of "abcdef") await run(`ankylo put ${key} Ada`);
  await eventually(() => run("ankylo backup full"));
  await old[Symbol.asyncDispose]();

  await run("ankylo restore --from s3://bucket/shop --to latest --data-dir /var/lib/ankylo");
  const first = await serve(
    "ankylo serve --name node1 --data-dir /var/lib/ankylo --archive s3://bucket/shop",
  );
  await run("ankylo put g Ada");
  await machine(2).serve(
    "ankylo serve --name node2 --join 10.0.0.1:4513 --data-dir /var/lib/ankylo --archive s3://bucket/shop",
  );
  await machine(3).serve(
    "ankylo serve --name node3 --join 10.0.0.1:4513 --data-dir /var/lib/ankylo --archive s3://bucket/shop",
  );
  await eventually(async () => {
    equal((await run("ankylo members")).match(/voter/g)?.length, 3);
    const shards = await run("ankylo shards");
    deepEqual([shards.match(/ ok /g)?.length, /coming/.test(shards)], [4, false], shards);
  });
  first.signal("SIGKILL");
  await first.ended;
  await eventually(async () =>
    equal((await run("ankylo export --url 127.0.0.1:4522")).match(/Ada/g)?.length, 7)
  );
  await serve(
    "ankylo serve --name node1 --join 127.0.0.1:4523 --data-dir /var/lib/ankylo --archive s3://bucket/shop",
  );
  await eventually(async () => match(await run("ankylo get g"), /^Ada/));
});

trial("a full disk is mended from inside", [], async (given) => {
  const disk = "/run/disk";
  await sh(`mkdir ${disk} && mount -t tmpfs -o size=200m none ${disk}`);
  const { run, serve } = operator(given, { "/var/lib/ankylo": `${disk}/data`, "2GiB": "48MiB" });
  await serve(
    "ankylo serve --data-dir /var/lib/ankylo --memtable-size 1MiB --log-segment-size 32MiB",
  );
  await run("ankylo reserve make 2GiB --data-dir /var/lib/ankylo");
  await sh(`! cat /dev/zero > ${disk}/other`);
  const write = async () => {
    const init = { method: "PUT", body: new Uint8Array(500_000) };
    return (await fetch(`http://127.0.0.1:4512/v1/kv/tmp/${crypto.randomUUID()}`, init)).status;
  };
  await eventually(async () => equal(await write(), 507));
  await run("ankylo reserve free --data-dir /var/lib/ankylo");
  await run("ankylo del --prefix tmp/ --yes");
  await run("ankylo retention set tmp/ 0s --yes");
  await run("ankylo vacuum");
  equal(await write(), 200);
  await run("ankylo vacuum --report");
  await run("ankylo vacuum --holders");
  await run("ankylo retention set audit/ 1d");
  match(await run("ankylo retention"), /audit\//);
});

trial("certificates are made and renewed", ["openssl"], async (given) => {
  const { run, serve } = operator(given, { "10.0.0.1": "127.0.0.1" });
  await run(
    'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3650 -subj "/CN=ankylo authority" -keyout ca.key -out ca.pem',
  );
  await run(
    'openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=node1" -addext "subjectAltName=DNS:node1.example,IP:10.0.0.1" -keyout node1.key -out node1.csr',
  );
  const sign =
    "openssl x509 -req -in node1.csr -CA ca.pem -CAkey ca.key -CAcreateserial -copy_extensions copy -days 365 -out node1.pem";
  await run(sign);
  const node = await serve("ankylo serve --tls-cert node1.pem --tls-key node1.key");
  await run("ankylo status --url https://10.0.0.1:4512 --tls-ca ca.pem");
  const end = () =>
    run("openssl s_client -connect 10.0.0.1:4512 </dev/null | openssl x509 -noout -enddate");
  const before = await end();
  await run(sign.replace("365", "400"));
  await run("openssl verify -purpose sslclient -CAfile ca.pem node1.pem");
  node.signal("SIGHUP");
  await eventually(async () => notEqual(await end(), before));
});

trial("a generated node gets a new CA without a restart", [], async (given) => {
  const { run, serve } = operator(given, {});
  const generate = () => run(["ankylo gen cluster", "127.0.0.1"].join(" "));
  await generate();
  const node = await serve("ankylo serve --config ankylo-cluster/node1/ankylo.json");
  await run("ankylo gen cluster --dir new localhost");
  await run("cp new/ca/ca.key ankylo-cluster/ca; cp new/ca.pem ankylo-cluster");
  await run("cat new/ca.pem >> ankylo-cluster/node1/ca.pem");
  await eventually(() => Promise.try(() => match(node.lines.join("\n"), /"reloaded"/)));
  await run("rm ankylo-cluster/node1/node.pem");
  await generate();
  await eventually(async () => {
    const status = await run(`. ./ankylo-cluster/client.env; ${ankylo} status --tls-ca new/ca.pem`);
    doesNotMatch(status, /certificate/i);
  });
});

trial("a link is mended, compared and removed", ["openssl"], async (given) => {
  const { cert, key, ca } = await certificates("west", "IP:127.0.0.1");
  const files = { "west.pem": cert, "west.key": key, "ca.pem": ca, "west.token": "secret" };
  for (const [name, text] of Object.entries(files)) {
    Deno.writeTextFileSync(`${given.folder}/${name}`, text);
  }
  const { run, serve } = operator(given, { "west:4512": "127.0.0.1:4612" });
  await serve("ankylo serve");
  await serve(
    "ankylo serve --listen west:4512 --data-dir west --tls-cert west.pem --tls-key west.key " +
      "--access-token-file west.token",
  );
  const untilIs = (state: RegExp) =>
    eventually(async () => match(await run("ankylo link list"), state));
  await run("ankylo link add west https://127.0.0.1:4712 --as east");
  await untilIs(/down/);
  await run("ankylo link set west --peer-url https://west:4512");
  await untilIs(/\(certificate\)/);
  await run("ankylo link set west --ca ca.pem");
  await untilIs(/\(token\)/);
  await run("ankylo link set west --peer-token-file west.token");
  await run("ankylo link set west --rate 0");
  await run("ankylo link pause west");
  await run("ankylo link resume west");
  await untilIs(/running/);
  await run("ankylo link wait west");
  await run("ankylo link check west");
  await run("ankylo conflicts");
  await run("ankylo link remove west --force");
});

trial("the key of encryption is changed", ["openssl"], async (given) => {
  const { run, serve } = operator(given, { DIR: "data" });
  const start = (lines: string) => {
    Deno.writeTextFileSync(`${given.folder}/keys`, `${lines}\n`);
    return serve("ankylo serve --encryption-key-file keys --archive file:archive");
  };
  const stop = (node: RunningProcess) => {
    node.signal("SIGTERM");
    return node.ended;
  };
  // After a start the archive may be watched for 70 seconds.
  const untilRuns = (line: string) =>
    until(line, () => run(line).then(() => true, () => false), {
      waitMsMax: 120_000,
      pollMs: 3_000,
    });
  const oldLine = `k1:${"1a".repeat(32)}`;
  let node = await start(oldLine);
  await run("ankylo put user/1 Ada");
  await untilRuns("ankylo backup full");
  const newLine = await run('echo "k2:$(openssl rand -hex 32)"');
  await stop(node);
  node = await start(`${newLine}\n${oldLine}`);
  match(await run("ankylo vacuum"), /all data on all nodes uses the key k2/);
  await untilRuns("ankylo backup full");
  match(await run("ankylo backup verify"), /keys in use: k1, k2/);
  await eventually(async () => {
    await run("ankylo backup expire --keep 1s --keep-full 1 --yes");
    match(await run("ankylo backup verify"), /keys in use: k2/);
  });
  await stop(node);
  node = await start(newLine);
  await untilRuns("ankylo backup drill");
  match(await run("ankylo export"), /Ada|QWRh/);
  await stop(node);
  await run("ankylo check --data-dir DIR --encryption-key-file keys");
});

trial("a value is erased from the node and its archive", ["grep"], async (given) => {
  const words = { TIMELINE: "" };
  const { run, serve } = operator(given, words);
  const secret = crypto.randomUUID();
  const filesIn = (folder: string) => run(`grep -rla ${secret} ${folder} || true`);
  await serve("ankylo serve --data-dir data --archive file:archive");
  await run(`ankylo put user/1 ${secret}`);
  await run("ankylo backup full");
  await run("ankylo backup keep yearly --at latest");
  for (const folder of ["data", "archive"]) notEqual(await filesIn(folder), "");
  await run("ankylo del user/1");
  await run("ankylo retention set user/1 0s --yes");
  await run("ankylo vacuum --holders");
  await eventually(async () => {
    doesNotMatch(await run("ankylo vacuum"), /may remain/);
    equal(await filesIn("data"), "");
  });
  await run("ankylo backup full");
  await run("ankylo backup verify");
  await run("ankylo backup expire --keep 0s --keep-full 1 --yes");
  notEqual(await filesIn("archive"), "");
  words.TIMELINE = `${/\d{8}T\d{6}-[\da-f]+/.exec(await run("ankylo backup"))}/kept/yearly`;
  await run("ankylo backup expire --drop-timeline TIMELINE --yes");
  equal(await filesIn("archive"), "");
});
