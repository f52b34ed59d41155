import { deepEqual, doesNotMatch, equal, match, throws } from "node:assert/strict";
import { parse } from "npm:yaml@2.9.1";
import {
  composeFile,
  dnsFile,
  keepalivedFile,
  prometheusFile,
} from "../../../../server/cli/tools/gen_files.ts";
import { haproxyFile } from "../../../../server/cli/tools/gen_haproxy.ts";

const members = ["data", "data", "witness", "learner"].map((role, index) => (
  { name: "abcd"[index], role, zone: "1", url: `http://10.0.0.${index + 1}:4512` }
));
const shape = { members, shardCount: 1 };
const withUrl = (url: string) => ({ ...shape, members: members.with(1, { ...members[1], url }) });
const proxy = { listen: "127.0.0.1:80", balance: "roundrobin", maxLag: "1s" };

Deno.test("haproxyFile() takes nodes with data, checks certificates, and spreads the writes of shards", () => {
  const file = haproxyFile(
    { ...withUrl("https://b.example"), shardCount: 4, caPath: "/ca" },
    proxy,
  );
  match(
    file,
    /server b b.example:443 ssl verify required ca-file "\/ca" verifyhost b.example\n +server d/,
  );
  doesNotMatch(file, /server c |leader\//);
});

Deno.test("haproxyFile() listens beyond loopback only with TLS, or behind another proxy", () => {
  const open = { ...proxy, listen: "0.0.0.0:80" };
  throws(() => haproxyFile(shape, open), /add --listen-cert FILE, or --plaintext-tokens/);
  throws(() => haproxyFile(shape, { ...open, listenCert: "" }), /must not be empty/);
  const secure = { ...open, listenCert: "/a.pem" };
  match(haproxyFile(shape, secure), /bind 0.0.0.0:80 ssl crt "\/a.pem"\n/);
  match(haproxyFile(shape, { ...open, plaintextTokens: true }), /bind 0.0.0.0:80\n/);
  const withEtcd = (etcdUrl: string) => ({ ...shape, members: [{ ...members[0], etcdUrl }] });
  throws(() => haproxyFile(withEtcd("http://a:2379"), secure), /0.0.0.0:81 without TLS/);
  match(haproxyFile(withEtcd("https://a:2379"), secure), /bind 0.0.0.0:81\n/);
});

Deno.test("keepalivedFile() asks its own node, and talks to the other data nodes", () => {
  const options = { node: "b", address: "10.0.0.9", interface: "eth1", routerId: 7 };
  match(keepalivedFile(shape, options), /10.0.0.2:4512\/leader[^]*unicast_peer \{\s+10.0.0.1\s+\}/);
  throws(() => keepalivedFile(shape, { ...options, node: "c" }), /the data nodes are a, b$/);
});

Deno.test("a file either needs no access to the CA file, or says who does", () => {
  const secure = {
    ...shape,
    members: members.map((member) => ({ ...member, url: member.url.replace("http", "https") })),
    caPath: "/etc/ankylo/ca.pem",
  };
  const options = { node: "b", address: "10.0.0.9", interface: "eth1", routerId: 7 };
  doesNotMatch(keepalivedFile(secure, options), /ca\.pem/);
  for (const file of [dnsFile(secure), prometheusFile(secure)]) {
    match(file, /^# .* able to read "\/etc\/ankylo\/ca.pem"/m);
  }
  doesNotMatch(dnsFile(secure), /--insecure/);
});

Deno.test("an address that cannot work is refused", () => {
  for (const url of ["", "http://0.0.0.0:4512", "http://[::]:4512", 'http://a"b']) {
    throws(() => prometheusFile(withUrl(url)), /of b: set its --advertise/);
  }
  throws(() => dnsFile(withUrl("http://b.example:4512")), /IPv4/);
  throws(() => dnsFile(withUrl("http://10.0.0.2:4522")), /same scheme and port/);
});

Deno.test("prometheusFile() has every member", () => {
  const [job] = parse(prometheusFile({ ...shape, caPath: "/ca" })).scrape_configs;
  deepEqual(
    [job.tls_config, job.static_configs[2]],
    [
      { ca_file: "/ca" },
      { targets: ["10.0.0.3:4512"], labels: { __scheme__: "http", role: "witness", zone: "1" } },
    ],
  );
});

Deno.test("composeFile() lets voters found the cluster, and others join it", () => {
  const { node3, node4 } = parse(composeFile(shape), { merge: true }).services;
  equal(node3.environment.ANKYLO_CLUSTER, "a=node1:4513,b=node2:4513,c=node3:4513");
  deepEqual([node4.environment.ANKYLO_JOIN, node4.ports], ["node1:4513", ["127.0.0.1:4542:4512"]]);
});
