import { deepEqual, equal, throws } from "node:assert/strict";
import { readClusterSetup } from "../../../server/config/cluster_settings.ts";
import { readConfig } from "../../../server/config/config.ts";

const pair = "node1=127.0.0.1:4513,node2=127.0.0.1:4523";

Deno.test("readClusterSetup() takes a lone node for one whose peers are beside its API", () => {
  const setup = readClusterSetup(readConfig({ flags: { listen: "127.0.0.1:7000" } }));
  deepEqual(setup, {
    peerListen: "127.0.0.1:7001",
    peerAdvertise: undefined,
    role: "data",
    zone: "",
    founders: undefined,
    join: undefined,
    layout: {},
  });
});

Deno.test("readClusterSetup() lets the system choose both ports, or none", () => {
  const peerListenOf = (flags: Record<string, string>) =>
    readClusterSetup(readConfig({ flags })).peerListen;
  equal(peerListenOf({ listen: "127.0.0.1:0" }), "127.0.0.1:0");
  equal(peerListenOf({ listen: "127.0.0.1:0", peerListen: "127.0.0.1:9" }), "127.0.0.1:9");
});

Deno.test("readClusterSetup() reads the initial members", () => {
  const config = readConfig({ flags: { cluster: pair, zone: "z1", role: "witness" } });
  const { founders, zone, role } = readClusterSetup(config);
  deepEqual(founders, [
    { name: "node1", address: "127.0.0.1:4513" },
    { name: "node2", address: "127.0.0.1:4523" },
  ]);
  deepEqual([zone, role], ["z1", "witness"]);
});

const refused: [Record<string, string>, RegExp][] = [
  [{ cluster: "a=h:1,b=h:2" }, /this node, node1, is not among the members$/],
  [{ cluster: "node1=h:1,node1=h:2" }, /node1 is listed twice$/],
  [{ cluster: "node1=h" }, /node1=h is not NAME=HOST:PORT$/],
  [{ cluster: "node1=h:0" }, /is not NAME=HOST:PORT$/],
  [{ cluster: "a_/b=h:1" }, /is not NAME=HOST:PORT$/],
  [{ cluster: pair, join: "h:1" }, /join=h:1 .*mutually exclusive$/],
  [{ cluster: "node1=h:1", role: "witness" }, /role=witness .*must have the data role/],
  [{ cluster: "node1=h:65536" }, /is not NAME=HOST:PORT$/],
  [{ listen: "127.0.0.1:65535" }, /listen=127.0.0.1:65535 .*specify --peer-listen$/],
  [{ role: "learner" }, /role=learner .*requires --cluster or --join$/],
  [{ dataThreads: "2", join: "h:1", role: "learner" }, /threads require the data role/],
  [{ dataThreads: "2", name: "n".repeat(62) }, /thread name .* is too long$/],
  [{ dataThreads: "3", peerListen: "127.0.0.1:65534" }, /port for node1.3 would exceed 65535$/],
  [
    { dataThreads: "2", listen: "127.0.0.1:0", peerAdvertise: "h:1" },
    /peerListen needs a fixed port/,
  ],
  [
    { dataThreads: "2", cluster: "node1=h:1,node1.2=h:9" },
    /node1.2 conflicts with the name or port/,
  ],
  [
    { dataThreads: "2", cluster: "node1=h:1,b=127.0.0.1:4514" },
    /b conflicts with the name or port/,
  ],
  [{ heartbeat: "300ms" }, /must be at most half of electionTimeout$/],
];
for (const [flags, want] of refused) {
  Deno.test(`readClusterSetup() refuses ${JSON.stringify(flags)}`, () => {
    const config = readConfig({ flags });
    throws(() => readClusterSetup(config), { code: "invalid_config", message: want });
  });
}
