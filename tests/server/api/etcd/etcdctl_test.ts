/**
 * Runs the real `etcdctl`, which uses gRPC and etcd's Go client.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import { type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { authority, issue, mount } from "../../../support/certificate_authority.ts";
import { canUse, untilPasses } from "../../../support/installed_programs.ts";
import { findProgram } from "../../../support/programs.ts";
import { isLongRun } from "../../../support/share.ts";
import { withNode } from "../../cli/harness.ts";

const needsEtcdctl = { ignore: !isLongRun || !canUse("etcdctl") };
const flags = { etcdListen: "127.0.0.1:0", shards: "2" };
const appToken = { name: "app", rights: [{ prefix: "app/", can: "write" }] };

/** Returns the commands of one client. Their arguments are separated by spaces. */
function etcdctl(url: string, ...options: string[]) {
  const start = (command: string) => {
    const child = new Deno.Command(findProgram("etcdctl") ?? "etcdctl", {
      args: [`--endpoints=${url}`, "--dial-timeout=30s", "--command-timeout=30s", ...options]
        .concat(command.split(" ")),
      clearEnv: true,
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const input = child.stdin.getWriter();
    let output = "";
    const ended = Promise.all([child.stdout, child.stderr].map(async (stream) => {
      for await (const text of stream.pipeThrough(new TextDecoderStream())) output += text;
    })).then(() => child.status).finally(() => input.close().catch(() => {}));
    return {
      ended,
      output: () => output,
      prints: (pattern: RegExp) => untilPasses(() => match(output, pattern)),
      type: (text: string) => input.write(new TextEncoder().encode(text)),
      async [Symbol.asyncDispose]() {
        try {
          child.kill("SIGTERM");
        } catch (error) {
          // It has already ended.
          if (!(error instanceof TypeError)) throw error;
        }
        await ended;
      },
    };
  };
  /** Returns the words that the command prints, or rejects with its output. */
  const run = async (command: string, input?: string) => {
    const process = start(command);
    if (input !== undefined) await process.type(input);
    ok((await process.ended).success, process.output());
    return process.output().trim().replace(/\s+/g, " ");
  };
  const json = async (command: string): Promise<Json> =>
    JSON.parse(await run(`${command} -w json`));
  return { start, run, json };
}

function withEtcdctl(test: (client: ReturnType<typeof etcdctl>, url: string) => Promise<void>) {
  return () => withNode((_run, { etcdUrl }) => test(etcdctl(etcdUrl), etcdUrl), flags);
}

Deno.test(
  "etcdctl: put, get, txn, compact and del",
  needsEtcdctl,
  withEtcdctl(async ({ run, json }) => {
    const { revision: first } = (await json("put k/a 1")).header;
    const { revision: second } = (await json("put k/a 2")).header;
    const [kv] = (await json("get k/a")).kvs;
    deepEqual([kv.create_revision, kv.mod_revision, kv.version], [first, second, 2]);
    const txn = `mod("k/a") = "${second}"\n\nput k/a 3\nput k/b 4\n\nget k/b\n\n`;
    equal(await run("txn", txn), "SUCCESS OK OK");
    equal(await run("txn", txn), "FAILURE k/b 4");
    equal(await run("get --prefix k/ --order DESCEND"), "k/b 4 k/a 3");
    equal(await run(`get k/a --rev ${first}`), "k/a 1");
    equal(await run(`compact ${second}`), `compacted revision ${second}`);
    await rejects(run(`get k/a --rev ${first}`), /required revision has been compacted/);
    equal(await run("del --prefix k/ --prev-kv"), "2 k/a 3 k/b 4");
    equal(await run("get --prefix k/"), "");
  }),
);

Deno.test(
  "etcdctl: a watch replays, follows and reports progress",
  needsEtcdctl,
  withEtcdctl(async ({ start, run, json }) => {
    const { revision: first } = (await json("put w/a 1")).header;
    await using watch = start("watch --interactive");
    await watch.type(`watch --prefix w/ --rev ${first}\n`);
    await watch.prints(/^PUT\nw\/a\n1\n$/);
    await run("del w/a");
    await watch.prints(/\n1\nDELETE\nw\/a\n\n$/);
    const { revision: unwatched } = (await json("put other 1")).header;
    await untilPasses(async () => {
      await watch.type("progress\n");
      ok(Number(/progress notify: (\d+)\n$/.exec(watch.output())?.[1]) >= unwatched);
    });
  }),
);

Deno.test(
  "etcdctl: a lease expires unless it is kept alive",
  needsEtcdctl,
  withEtcdctl(async ({ start, run, json }) => {
    const grant = async () => (await run("lease grant 3")).split(" ")[1];
    const kept = await grant();
    await using keepAlive = start(`lease keep-alive ${kept}`);
    await run(`put l/kept 1 --lease ${kept}`);
    // This lease is younger, so the first has outlived its TTL when this one expires.
    const abandoned = await grant();
    const { revision } = (await json(`put l/abandoned 1 --lease ${abandoned}`)).header;
    await using watch = start(`watch l/abandoned --rev ${revision + 1}`);
    await watch.prints(/^DELETE\n/);
    match(keepAlive.output(), /keepalived with TTL\(3\)/);
    match(await run(`lease timetolive ${kept} --keys`), /attached keys\(\[l\/kept\]\)/);
    equal(await run("lease list"), `found 1 leases ${kept}`);
    await rejects(run(`put l/late 1 --lease ${abandoned}`), /requested lease not found/);
    await run(`lease revoke ${kept}`);
    equal(await run("get --prefix l/"), "");
    await keepAlive.prints(/expired or revoked/);
  }),
);

Deno.test(
  "etcdctl: a lock passes to the waiter when its holder releases it",
  needsEtcdctl,
  withEtcdctl(async ({ start, json }) => {
    await using holder = start("lock mutex");
    await holder.prints(/^mutex\/\w+\n/);
    await using waiter = start("lock mutex");
    await untilPasses(async () => equal((await json("get --prefix mutex/")).count, 2));
    equal(waiter.output(), "");
    await holder[Symbol.asyncDispose]();
    await waiter.prints(/^mutex\/\w+\n/);
    notEqual(waiter.output(), holder.output());
    equal((await json("get --prefix mutex/")).count, 1);
  }),
);

Deno.test(
  "etcdctl: members, health, status, and the equivalent of a missing command",
  needsEtcdctl,
  withEtcdctl(async (_client, url) => {
    // For `status` and `defrag`, etcdctl 3.4 sends the whole URL as `:authority`.
    const { run, json } = etcdctl(url);
    const { members } = await json("member list");
    deepEqual(members.map(({ clientURLs }: Json) => clientURLs), [[url]]);
    match(await run("endpoint health"), /is healthy/);
    const [{ Status: status }] = await json("endpoint status --cluster");
    deepEqual([status.version, status.leader], ["3.6.9", members[0].ID]);
    match(await run("defrag"), /Finished defragmenting/);
    await rejects(run("user list"), /Unimplemented.*use `ankylo token`/);
  }),
);

Deno.test("etcdctl: the password of --user is a token", needsEtcdctl, async () => {
  await using nodes = new Nodes();
  const { root, etcdUrl } = await nodes.start(flags);
  const { token } = await root.http("POST /v1/admin/tokens", { body: appToken });
  const login = (password: string) => etcdctl(etcdUrl, `--user=anyone:${password}`);
  equal(await login(token).run("put app/a 1"), "OK");
  equal(await login(rootToken).run("get app/a"), "app/a 1");
  await rejects(login(token).run("put other 1"), /permission denied/);
  await rejects(login("wrong").run("get app/a"), /authentication failed/);
  await rejects(etcdctl(etcdUrl).run("get app/a"), /user name is empty/);
});

Deno.test(
  "etcdctl: the common name of a client certificate selects a token",
  { ignore: needsEtcdctl.ignore || !canUse("openssl") },
  async () => {
    await using nodes = new Nodes();
    const plain = await nodes.start(flags);
    await plain.root.http("POST /v1/admin/tokens", { body: appToken });
    await plain.stop();
    const issuer = await authority("authority");
    const certify = async (name: string) => {
      const folder = nodes.newPath();
      mount(folder, await issue(name, { issuer }));
      return { cert: `${folder}/cert`, key: `${folder}/key`, ca: `${folder}/ca` };
    };
    const { cert: tlsCert, key: tlsKey, ca } = await certify("server");
    let node = await nodes.start({ ...plain.flags, tlsCert, tlsKey, etcdClientCa: ca });
    const clientNamed = async (name: string) => {
      const { cert, key } = await certify(name);
      return etcdctl(node.etcdUrl, `--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`);
    };
    const app = await clientNamed("app");
    equal(await app.run("put app/a 1"), "OK");
    await rejects(app.run("put other 1"), /permission denied/);
    await rejects((await clientNamed("unknown")).run("get app/a"), /names no access token/);
    // The client retries a failed handshake until its timeout.
    const uncertified = () => etcdctl(node.etcdUrl, `--cacert=${ca}`, "--command-timeout=500ms");
    await rejects(uncertified().run("get app/a"), /deadline exceeded/);
    equal(await app.run("get app/a"), "app/a 1");

    await node.stop();
    node = await nodes.start({ ...node.flags, etcdDefaultToken: "app" });
    equal(await (await clientNamed("unknown")).run("get app/a"), "app/a 1");
    await rejects(uncertified().run("get app/a"), /deadline exceeded/);
  },
);
