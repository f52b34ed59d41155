/**
 * Imports from a real etcd.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import { openEtcdServer } from "../../../../server/cli/import/etcd_server.ts";
import { leaseIdOfEtcd } from "../../../../server/node/mod.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { canUse, startListening, untilPasses } from "../../../support/installed_programs.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isSweep, numbersTo } from "../../../support/share.ts";
import { cli, withNode } from "../harness.ts";
import { expectOutcome, password, sourceContext, stored, writeTlsFiles } from "./live_sources.ts";

const needsEtcd = { ignore: !isSweep || !canUse("etcd", "openssl") };

class Etcd {
  readonly #ports = freePorts(3);
  readonly url = `etcd://127.0.0.1:${this.#ports[0]}`;
  readonly tlsUrl = `etcds://127.0.0.1:${this.#ports[2]}`;
  #process: RunningProcess | undefined;

  /** Starts or restarts the server. */
  async start(folder: string, tlsFlags: string[] = []): Promise<this> {
    await this[Symbol.asyncDispose]();
    const [client, peer] = this.#ports.map((port) => `http://127.0.0.1:${port}`);
    const clients = tlsFlags.length === 0
      ? client
      : `${client},${this.tlsUrl.replace("etcd", "http")}`;
    this.#process = await startListening([
      ...["etcd", `--data-dir=${folder}/etcd`, `--initial-cluster=default=${peer}`, ...tlsFlags],
      ...[`--listen-client-urls=${clients}`, `--advertise-client-urls=${clients}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      ...["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"],
    ], this.#ports[0]);
    await untilPasses(() => this.call("cluster/member/list", {}));
    return this;
  }

  async call(path: string, body: object): Promise<{ header: { revision: string } }> {
    const url = `${this.url.replace("etcd", "http")}/v3/${path}`;
    const response = await fetch(url, { method: "POST", body: JSON.stringify(body) });
    const text = await response.text();
    ok(response.ok, text);
    return JSON.parse(text);
  }

  /** Writes Latin-1 text, and returns the revision. */
  async put(key: string, value: string, lease?: string): Promise<string> {
    return (await this.call("kv/put", { key: btoa(key), value: btoa(value), lease })).header
      .revision;
  }

  async fill(): Promise<void> {
    const puts = numbersTo(100).map((number) => ({
      key: btoa(`k/${100 + number}`),
      value: btoa("old"),
    }));
    await this.call("kv/txn", { success: puts.map((put) => ({ request_put: put })) });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process?.signal("SIGKILL");
    await this.#process?.ended;
  }
}

Deno.test(
  "import etcd:// previews, copies and verifies values and leases",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      const load = (...flags: string[]) => run(["import", etcd.url, ...flags]);
      await expectOutcome(load(), 0, /imported 0 /);
      await etcd.fill();
      const json = '{"id": 1234567890123456789}';
      for (const [key, value] of [["json", json], ["k0", ""], ["\xff\0", "\xfe\0"]]) {
        await etcd.put(key, value);
      }
      const grantedAtMs = Date.now();
      await etcd.call("lease/grant", { ID: "9007199254740993", TTL: 3_600 });
      await etcd.put("leased", "x", "9007199254740993");
      await expectOutcome(load("--dry-run"), 0, /would import 104 /, /k\/101/);
      await expectOutcome(load("--verify"), 1, /104 missing/);
      await expectOutcome(load("--prefix", "k/"), 0, /imported 100 /);
      await expectOutcome(load("--leases-as-ttl"), 0, /imported 104 /, /TTL: 1\n/);
      equal((await stored(url, "json"))?.text, json);
      equal((await stored(url, "json"))?.type, "application/json");
      equal((await stored(url, "k0"))?.text, "");
      deepEqual((await stored(url, "%FF%00"))?.bytes, [0xfe, 0]);
      const startMs = Number((await stored(url, "leased"))?.expiresAtMs) - 3_600_000;
      ok(grantedAtMs - 1_000 <= startMs && startMs <= Date.now() + 1_000);
      await expectOutcome(load("--verify"), 1, /instead of their lease: 1\n/, /--ignore leases/);
      await expectOutcome(load("--verify", "--leases-as-ttl"), 0, /compared 104 /);
      await etcd.put("k/150", "new");
      await expectOutcome(load("--verify"), 1, /k\/150/, /1 different/);
      await expectOutcome(load("--verify", "--follow"), 2, /--follow/);
      // After many small values, these exceed the size of one response.
      for (const number of numbersTo(27)) await etcd.put(`large/${number}`, "x".repeat(1_000_000));
      await expectOutcome(load("--dry-run"), 0, /would import 131 /);
    }),
);

const leasePath = (etcdId: string) => `/v1/leases/${leaseIdOfEtcd(BigInt(etcdId))}`;

async function leaseIn(url: string, etcdId: string, method = "GET") {
  return await (await fetch(url + leasePath(etcdId), { method })).json();
}

/** Forwards requests to a node, except those that `intercept` answers. */
function proxyTo(
  url: string,
  intercept: (path: string, body: string) => Promise<Response | void> | Response | void,
) {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const { method, headers } = request;
    const { pathname, search } = new URL(request.url);
    const body = await request.text();
    return await intercept(pathname, body) ??
      await fetch(url + pathname + search, { method, headers, body: body || undefined });
  });
  return {
    url: `http://127.0.0.1:${server.addr.port}`,
    [Symbol.asyncDispose]: () => server.shutdown(),
  };
}

Deno.test(
  "import etcd:// copies leases, also when it is repeated or resumed",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      const load = (...flags: string[]) => run(["import", etcd.url, ...flags]);
      const [large, keyless] = ["9007199254740993", "8"];
      await etcd.call("lease/grant", { ID: large, TTL: 9_000_000_000 });
      await etcd.call("lease/grant", { ID: keyless, TTL: 600 });
      await etcd.put("a", "x", large);
      const revision = await etcd.put("lock/b", "x", large);
      await expectOutcome(
        load("--dry-run"),
        0,
        /leases to copy: 2\n/,
        /to attach to their lease: 2\n/,
      );
      equal((await leaseIn(url, large)).code, "lease_not_found");
      await expectOutcome(load("--prefix", "a"), 0, /leases copied: 1\n/);
      equal((await leaseIn(url, keyless)).code, "lease_not_found");
      await expectOutcome(load(), 0, /leases copied: 1\n/, /already had: 1\n/, /their lease: 2\n/);
      const { etcdId, ttlMs, keys } = await leaseIn(url, large);
      deepEqual([etcdId, ttlMs, keys], [large, 9e12, ["a", "lock/b"]]);
      equal((await leaseIn(url, keyless)).ttlMs, 600_000);
      await expectOutcome(load("--verify"), 0, /compared 2 /);
      await run(["put", "a", "x"]);
      await expectOutcome(load("--verify"), 1, /a: not attached to its lease/);
      for (const position of [`${revision}:62`, revision]) {
        await leaseIn(url, large, "DELETE");
        await expectOutcome(load("--resume", position), 0, /imported 2 /);
        deepEqual((await leaseIn(url, large)).keys, ["a", "lock/b"]);
      }
      await expectOutcome(run(["import", "-", "--leases-as-ttl"]), 2, /only to an etcd server/);
    }),
);

Deno.test(
  "import etcd:// renews leases, and keeps the keys of those that end meanwhile",
  needsEtcd,
  () =>
    withNode(async (_run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.fill();
      for (const [ID, TTL] of [["1", 600], ["2", 600], ["3", 600]]) {
        await etcd.call("lease/grant", { ID, TTL });
        for (const name of ["a", "z"]) await etcd.put(`${name}${ID}`, "x", String(ID));
      }
      await etcd.call("lease/grant", { ID: "4", TTL: 4 });
      const renewed = Promise.withResolvers<void>();
      let batchCount = 0;
      await using proxy = proxyTo(url, async (path) => {
        if (path === leasePath("4")) renewed.resolve();
        if (path !== "/v1/batch" || ++batchCount !== 2) return;
        // The first batch has written a1, a2 and a3.
        await renewed.promise;
        await etcd.call("lease/revoke", { ID: "1" });
        await leaseIn(url, "2", "DELETE");
      });
      const flags = ["--url", proxy.url, "--batch-size", "5", "--concurrency", "1"];
      const running = cli(["import", etcd.url, ...flags]);
      await expectOutcome(running, 0, /copied again: \d/);
      const { stdout, stderr } = await running;
      doesNotMatch(stdout + stderr, /distinct keys|replaced/);
      for (const id of ["1", "2", "3"]) {
        deepEqual((await leaseIn(url, id)).keys, [`a${id}`, `z${id}`]);
      }
    }),
);

Deno.test(
  "import etcd:// gives a TTL to the keys that it cannot attach",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.call("lease/grant", { ID: "1", TTL: 600 });
      await etcd.put("a", "x", "1");
      const expectTtl = async (target: string, note: RegExp, first = /imported 1 /) => {
        await run(["del", "a"]);
        const line = ["import", etcd.url, "--url", target];
        await expectOutcome(cli(line), 1, first, note, /--ignore leases$/m);
        await expectOutcome(cli([...line, "--ignore", "leases"]), 0, /imported 1 /, note);
        ok(Number((await stored(url, "a"))?.expiresAtMs) > Date.now());
      };
      const post = (path: string, body: string) =>
        fetch(url + path, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body,
        });
      await (await post("/v1/leases", '{"ttl":"60s","etcdId":"1"}')).bytes();
      await expectTtl(url, /with another TTL\): 1\n/, /Nothing was stored/);
      await leaseIn(url, "1", "DELETE");
      for (
        const [refusal, note] of [
          [{ code: "lease_limit_exceeded" }, /limits of a lease\): 1\n/],
          [{ code: "refused", reason: "lease_linked" }, /linked prefix\): 1\n/],
        ] as const
      ) {
        await using refusing = proxyTo(url, (_path, body) =>
          body.includes('"lease"')
            ? Response.json({ results: [{ status: 409, ...refusal }] })
            : undefined);
        await expectTtl(refusing.url, note);
      }
    }),
);

Deno.test(
  "import etcd:// changes nothing if a lease is too large, or has a linked key",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.put("a", "x");
      await etcd.call("lease/grant", { ID: "1", TTL: 600 });
      await etcd.put("shop/a", "x", "1");
      const expectRefusal = async (note: RegExp, ...flags: string[]) => {
        const patterns = [note, /Nothing was stored.*--ignore leases$/m];
        await expectOutcome(run(["import", etcd.url, ...flags]), 1, ...patterns);
        equal((await run(["export"])).stdout, "");
        deepEqual((await (await fetch(`${url}/v1/leases`)).json()).leases, []);
      };
      await withNode(async (_run, peer) => {
        const link = ["link", "add", "west", peer.url, "--as", "east", "--prefix", "old/shop/"];
        await expectOutcome(run(link), 0);
        await expectRefusal(/linked prefix\): 1\n/, "--key-prefix", "old/");
      });
      for (const group of numbersTo(100)) {
        const success = numbersTo(100).map((at) => ({
          request_put: { key: btoa(`${group}/${at}`), lease: "1" },
        }));
        await etcd.call("kv/txn", { success });
      }
      await expectRefusal(/limits of a lease\): 1\n/);
    }),
);

Deno.test(
  "import --follow copies new leases, and restores one that ends in the cluster",
  needsEtcd,
  () =>
    withNode(async (_run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await using follower = new RunningProcess([
        "run",
        "-A",
        "--no-check",
        "server/main.ts",
        "import",
        etcd.url,
        "--follow",
        "--url",
        url,
      ]);
      const hasKeys = (...keys: string[]) =>
        untilPasses(async () => deepEqual((await leaseIn(url, "7")).keys, keys));
      await etcd.call("lease/grant", { ID: "7", TTL: 600 });
      await etcd.put("a", "x", "7");
      await hasKeys("a");
      await leaseIn(url, "7", "DELETE");
      await etcd.put("b", "x", "7");
      await hasKeys("a", "b");
      await etcd.call("lease/grant", { ID: "8", TTL: 600 });
      await etcd.call("lease/revoke", { ID: "7" });
      await hasKeys();
      await untilPasses(async () => equal((await leaseIn(url, "8")).ttlMs, 600_000));
      follower.signal("SIGINT");
      equal(await follower.ended, 0, follower.lines.join("\n"));
    }),
);

Deno.test(
  "import --follow fails if it is stopped while a lease lacks its keys",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.call("lease/grant", { ID: "7", TTL: 600 });
      const revision = await etcd.put("a", "x", "7");
      await using follower = new RunningProcess(
        ["run", "-A", "--no-check", "server/main.ts", "import", etcd.url, "--follow", "--url", url],
      );
      await untilPasses(() => match(follower.lines.join("\n"), /Following etcd/));
      await leaseIn(url, "7", "DELETE");
      follower.signal("SIGINT");
      equal(await follower.ended, 1, follower.lines.join("\n"));
      match(follower.lines.join("\n"), new RegExp(`restored its keys.*--resume ${revision}`));
      await expectOutcome(run(["import", etcd.url, "--resume", revision]), 0);
      deepEqual((await leaseIn(url, "7")).keys, ["a"]);
    }),
);

Deno.test(
  "import etcd:// pages and resumes at one revision, until it is compacted",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.fill();
      const source = await openEtcdServer(new URL(etcd.url), sourceContext());
      try {
        const chunks = source.chunks()[Symbol.asyncIterator]();
        const { records, position } = (await chunks.next()).value;
        await etcd.put("k/200", "new");
        const revision = await etcd.put("later", "new");
        const resume = ["import", etcd.url, "--resume", position];
        await expectOutcome(run(resume), 0, new RegExp(`imported ${100 - records.length} `));
        equal((await stored(url, "k/200"))?.text, "old");
        await expectOutcome(run([...resume, "--prefix", "z"]), 2, /same --prefix/);
        await etcd.call("kv/compaction", { revision });
        await rejects(chunks.next(), { code: "source_compacted" });
        await expectOutcome(run(resume), 1, /source_compacted/);
      } finally {
        await source.close();
      }
      const followed = await openEtcdServer(new URL(etcd.url), sourceContext({ follow: true }));
      try {
        await rejects(async () => {
          for await (const { flush, position } of followed.chunks()) {
            // This is the chunk between the snapshot and the watch.
            if (!flush || position === undefined) continue;
            const { header } = await etcd.call("kv/deleterange", { key: btoa("later") });
            await etcd.call("kv/compaction", { revision: header.revision, physical: true });
          }
        }, { code: "source_compacted" });
      } finally {
        await followed.close();
      }
    }),
);

Deno.test(
  "import --follow applies writes, deletes and keep-alives, across restarts",
  needsEtcd,
  () =>
    withNode(async (run, { url }, folder) => {
      await using etcd = await new Etcd().start(folder);
      const follow = (...flags: string[]) =>
        new RunningProcess(
          [
            "run",
            "-A",
            "--no-check",
            "server/main.ts",
            "import",
            etcd.url,
            "--follow",
            "--leases-as-ttl",
            "--url",
            url,
            ...flags,
          ],
        );
      const becomes = (key: string, text?: string) =>
        untilPasses(async () => equal((await stored(url, key))?.text, text));
      const isExtended = async (key: string) => {
        const before = Number((await stored(url, key))?.expiresAtMs);
        await untilPasses(async () => {
          await etcd.call("lease/keepalive", { ID: "7" });
          ok(Number((await stored(url, key))?.expiresAtMs) > before);
        });
      };
      await etcd.put("a", "1");
      await using first = follow();
      await becomes("a", "1");
      await etcd.call("kv/deleterange", { key: btoa("a") });
      await becomes("a", undefined);
      await etcd.start(folder);
      await etcd.put("b", "2");
      await becomes("b", "2");
      await etcd.call("lease/grant", { ID: "7", TTL: 15 });
      for (const key of ["alive", "detached"]) await etcd.put(key, "leased", "7");
      const revision = await etcd.put("detached", "permanent");
      await becomes("detached", "permanent");
      await isExtended("alive");
      first.signal("SIGINT");
      equal(await first.ended, 0, first.lines.join("\n"));
      match(first.lines.join("\n"), new RegExp(`--resume ${revision}\\b`));

      await etcd.call("kv/deleterange", { key: btoa("b") });
      await using _second = follow("--resume", revision);
      await isExtended("alive");
      await becomes("b", undefined);
      await etcd.call("lease/revoke", { ID: "7" });
      await etcd.put("last", "3");
      await becomes("last", "3");
      equal(await stored(url, "alive"), undefined);
      await expectOutcome(run(["import", etcd.url, "--verify"]), 0, /compared 2 /);
    }),
);

Deno.test(
  "import etcd:// uses client certificates and passwords, and renews its token",
  needsEtcd,
  () =>
    withNode(async (run, _server, folder) => {
      const files = await writeTlsFiles(folder);
      const tls = [`--cert-file=${folder}/cert`, `--key-file=${folder}/key`];
      await using etcd = await new Etcd().start(folder, [
        ...tls,
        `--trusted-ca-file=${folder}/ca`,
        "--client-cert-auth",
      ]);
      await etcd.fill();
      const login = (text: string) => etcd.url.replace("//", `//root:${encodeURIComponent(text)}@`);
      await expectOutcome(run(["import", `${etcd.tlsUrl}?${files}`]), 0, /imported 100 /);
      await expectOutcome(run(["import", etcd.tlsUrl]), 1, /source_unavailable.*certificate/);
      await expectOutcome(run(["import", etcd.tlsUrl.replace("etcds", "etcd")]), 1, /etcds:/);
      await expectOutcome(run(["import", login(password)]), 0, /imported 100 /);
      await etcd.call("auth/user/add", { name: "root", password });
      await etcd.call("auth/user/grant", { user: "root", role: "root" });
      // It was opened without a token, and needs one for its first page and its watch.
      const stop = new AbortController();
      const lines: string[] = [];
      const log = (line: string) => (lines.push(line), stop.abort());
      const source = await openEtcdServer(
        new URL(login(password)),
        sourceContext({ follow: true, signal: stop.signal, log }),
      );
      try {
        await etcd.call("auth/enable", {});
        equal(
          (await Array.fromAsync(source.chunks())).flatMap(({ records }) => records).length,
          100,
        );
        match(lines[0], /^Following/);
      } finally {
        await source.close();
      }
      await expectOutcome(run(["import", etcd.url]), 1, /source_denied/);
      await expectOutcome(run(["import", login("s3cret")]), 1, /source_denied/);
      await expectOutcome(
        run(["import", `${etcd.tlsUrl}?${files}`]),
        1,
        /source_denied.*common name/,
      );
      await etcd.start(folder, tls);
      const environment = { ETCDCTL_USER: `root:${password}`, ETCDCTL_CACERT: `${folder}/ca` };
      await expectOutcome(run(["import", etcd.tlsUrl], { environment }), 0, /imported 100 /);
    }),
);

Deno.test(
  "import etcd:// skips a member that is down, and --verify refuses a stale snapshot",
  needsEtcd,
  () =>
    withNode(async (run, _server, folder) => {
      await using etcd = await new Etcd().start(folder);
      await etcd.fill();
      const revision = await etcd.put("k/", "x");
      const members = etcd.url.replace("//", `//127.0.0.1:${freePorts(1)[0]},`);
      await expectOutcome(run(["import", members]), 0, /imported 101 /);
      const verify = (...flags: string[]) =>
        run(["import", etcd.url, "--verify", "--resume", `${revision}:6b2f`, ...flags]);
      await etcd.put("other", "x");
      await expectOutcome(verify(), 1, /stale/, /--ignore changes/);
      await expectOutcome(verify("--prefix", "k/"), 0, /compared 101 /);
      await etcd.put("k/", "y");
      await expectOutcome(verify("--prefix", "k/"), 1, /stale/);
    }),
);

Deno.test(
  "import etcd:// --follow reads a revision that arrives in fragments",
  needsEtcd,
  async () => {
    const folder = await Deno.makeTempDir();
    await using stack = new AsyncDisposableStack();
    stack.defer(() => Deno.remove(folder, { recursive: true }));
    const etcd = stack.use(await new Etcd().start(folder));
    const first = await etcd.put("a", "x");
    // Two keys per revision, so that fragments end inside revisions.
    for (const number of numbersTo(8)) {
      const puts = ["p", "q"].map((name) => ({
        key: btoa(name + number),
        value: btoa("x".repeat(600_000)),
      }));
      await etcd.call("kv/txn", { success: puts.map((put) => ({ request_put: put })) });
    }
    const source = await openEtcdServer(
      new URL(etcd.url),
      sourceContext({ follow: true, resume: first }),
    );
    stack.defer(() => source.close());
    let count = 0;
    let fragmentCount = 0;
    for await (const { records, position } of source.chunks()) {
      count += records.length;
      if (position === undefined) fragmentCount += Number(records.length > 0);
      else equal(count, 2 * (Number(position) - Number(first)));
      if (Number(position) === Number(first) + 8) break;
    }
    ok(fragmentCount > 0);
  },
);
