/**
 * One address for a cluster whose leader dies, by the files that `ankylo gen` prints.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { certificates } from "../support/certificates.ts";
import { Machines, subnet } from "../cluster/machines.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { withNode } from "../server/cli/harness.ts";
import { eventually, generated, timed, trial } from "./trials.ts";

trial("HAProxy sends writes to the leader and reads to all, and no request fails with the leader", [
  "haproxy",
], async ({ folder, stack, startCluster }) => {
  const cluster = await startCluster();
  const ports = { leastconn: 4_500, roundrobin: 4_501 };
  for (const [balance, port] of Object.entries(ports)) {
    const line = `haproxy --balance ${balance} --listen 127.0.0.1:${port}`;
    Deno.writeTextFileSync(`${folder}/${balance}`, await generated(cluster.nodes[0], line));
    stack.use(new RunningProcess(["-f", `${folder}/${balance}`], { program: "haproxy" }));
  }
  /** Returns the nodes that answer some requests. */
  const answering = async (port: number, method: string) => {
    const names = new Set();
    for (let count = 0; count < 9; count++) {
      const headers = { "ankylo-explain": "1", "idempotency-key": crypto.randomUUID() };
      const response = await fetch(`http://127.0.0.1:${port}/v1/kv/a`, { method, headers });
      equal(response.status, 200, await response.text());
      names.add(response.headers.get("ankylo-node"));
    }
    return [...names].sort();
  };
  const spreads = async () => {
    for (const port of Object.values(ports)) {
      deepEqual(await answering(port, "PUT"), [(await cluster.leader()).setting.name]);
      deepEqual(await answering(port, "GET"), cluster.running.map(({ setting }) => setting.name));
    }
  };
  await eventually(spreads);
  const leader = await cluster.leader();
  await timed(
    "kill -9 and nine writes",
    () =>
      Promise.all([
        answering(ports.leastconn, "PUT"),
        answering(ports.roundrobin, "GET"),
        leader.kill(),
      ]),
  );
  await eventually(spreads);
});

trial("HAProxy reaches a node with TLS", ["haproxy", "openssl", "curl"], async ({ folder }) => {
  for (const [name, text] of Object.entries(await certificates("node", "IP:127.0.0.1"))) {
    Deno.writeTextFileSync(`${folder}/${name}`, text);
  }
  await withNode(async (run) => {
    await eventually(async () => {
      const { stdout, stderr } = await run(["gen", "haproxy", "--tls-ca", `${folder}/ca`]);
      equal(stderr, "");
      Deno.writeTextFileSync(`${folder}/config`, stdout);
    });
    await using _proxy = new RunningProcess(["-f", `${folder}/config`], { program: "haproxy" });
    await eventually(() => sh("curl -f -X PUT http://127.0.0.1:4500/v1/kv/a -d 1"));
  }, { tlsCert: `${folder}/cert`, tlsKey: `${folder}/key` });
});

trial(
  "an address and a name follow the leader",
  ["keepalived", "gdnsd", "nft", "curl"],
  async ({ folder, stack, startCluster }) => {
    const cluster = await startCluster({ machines: await Machines.open("netns") });
    const address = `${subnet}.100`;
    for (const [index, node] of cluster.nodes.entries()) {
      const path = `${folder}/keepalived${index}`;
      const line = `keepalived --node ${node.setting.name} --address ${address}`;
      Deno.writeTextFileSync(path, await generated(node, line));
      const keepalived = `netns exec machine${index} keepalived -f ${path}`;
      const args = `${keepalived} --dont-fork --vrrp -p ${path}.pid -r ${path}.vrrp`.split(" ");
      stack.use(new RunningProcess(args, { program: "ip" }));
    }
    const config = await generated(cluster.nodes[0], "dns");
    Deno.mkdirSync(`${folder}/zones`);
    Deno.writeTextFileSync(
      `${folder}/config`,
      `options => { state_dir => ${folder}/state }\n${config}`,
    );
    const zone = [
      "@ SOA ns admin 1 7200 1800 259200 5",
      "@ NS ns",
      "ns A 127.0.0.1",
      /leader 5 .*/.exec(config),
    ];
    Deno.writeTextFileSync(`${folder}/zones/db.example`, `${zone.join("\n")}\n`);
    await sh(`gdnsd -c ${folder} checkconf`);
    stack.use(new RunningProcess(["-c", folder, "start"], { program: "gdnsd" }));

    const addressLeads = () => sh(`curl -f --max-time 0.5 http://${address}:4512/leader`);
    const nameLeads = async () => {
      const nameServer = { ipAddr: "127.0.0.1" };
      const found = await Deno.resolveDns("leader.db.example.", "A", { nameServer });
      equal(found.length, 1);
      await sh(`curl -f --max-time 0.5 http://${found[0]}:4512/leader`);
    };
    const follow = (what: string) =>
      Promise.all([
        timed(`the address after ${what}`, () => eventually(addressLeads)),
        timed(`the name after ${what}`, () => eventually(nameLeads)),
      ]);
    await follow("the start");
    const killed = await cluster.leader();
    await killed.kill();
    await follow("kill -9");
    killed.start();
    await killed.whenReady();
    const frozen = await cluster.leader();
    frozen.pause();
    await follow("SIGSTOP");
    frozen.resume();
    await follow("SIGCONT");
    const lost = await cluster.leader();
    const place = cluster.nodes.indexOf(lost);
    await cluster.cut([0, 1, 2].flatMap((other) => [`${place}>${other}`, `${other}>${place}`]));
    await eventually(() => sh(`! ip -n machine${place} address | grep ${address}`));
    await follow("a leader that was cut off has let go");
  },
);
