/**
 * Runs a real Patroni cluster of two PostgreSQL servers, which uses the JSON gateway.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { postgresProgram } from "../../../bench/peers.ts";
import { rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { areProgramsRequired, canUse, untilPasses } from "../../../support/installed_programs.ts";
import { findProgram, sh } from "../../../support/programs.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isSweep } from "../../../support/share.ts";
import { Gateway, prefix } from "./gateway_client.ts";

const initdb = [postgresProgram("initdb"), findProgram("initdb") ?? ""].find(existsSync);
const programs = dirname(initdb ?? "");
const isRoot = Deno.uid() === 0;
/** PostgreSQL refuses to run as root. */
const asUser = isRoot ? ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"] : [];
/** The TTL must cover one loop and two retry timeouts. Newer releases of Patroni raise it to 20 s. */
const timing = { ttl: 5, loop_wait: 1, retry_timeout: 2 };
const leaderKey = "/service/test/leader";

/** One Patroni and its PostgreSQL. */
class Member {
  readonly #folder = Deno.makeTempDirSync({ prefix: "ankylo_patroni_" });
  readonly #ports = freePorts(2);
  #process: RunningProcess | undefined;

  get log(): string {
    return this.#process?.lines.join("\n") ?? "";
  }

  async start(name: string, etcd3: object): Promise<void> {
    const folder = this.#folder;
    const [database, api] = this.#ports.map((port) => `127.0.0.1:${port}`);
    const configuration = {
      scope: "test",
      name,
      etcd3,
      restapi: { listen: api, connect_address: api },
      watchdog: { mode: "off" },
      bootstrap: { dcs: timing, initdb: ["no-sync", "no-locale", { auth: "trust" }] },
      postgresql: {
        listen: database,
        connect_address: database,
        bin_dir: programs,
        data_dir: `${folder}/data`,
        pgpass: `${folder}/pgpass`,
        authentication: { superuser: { username: "test" }, replication: { username: "replica" } },
        basebackup: ["no-sync", { checkpoint: "fast" }],
        parameters: { fsync: "off", shared_buffers: "8MB", unix_socket_directories: folder },
      },
    };
    // JSON is valid YAML.
    await Deno.writeTextFile(`${folder}/patroni.yml`, JSON.stringify(configuration));
    if (isRoot) await sh("chown -R postgres .", { cwd: folder });
    this.#process = new RunningProcess(["-C", folder, ...asUser, "patroni", "patroni.yml"], {
      program: "env",
      environment: { HOME: folder },
    });
  }

  async query(sql: string): Promise<string> {
    const server = `-h 127.0.0.1 -p ${this.#ports[0]} -U test -d postgres`;
    return (await sh(`"${programs}/psql" -XAtq ${server} -c "$SQL"`, { env: { SQL: sql } })).trim();
  }

  /** Waits until Patroni's health check for a role passes. */
  becomes(role: "primary" | "replica"): Promise<void> {
    return untilPasses(async () => {
      const response = await fetch(`http://127.0.0.1:${this.#ports[1]}/${role}`);
      equal(response.status, 200, await response.text());
    });
  }

  /** Kills Patroni first, so that it cannot release the leader key. */
  async crash(): Promise<void> {
    this.#process?.signal("SIGKILL");
    await sh(`${asUser.join(" ")} "${programs}/pg_ctl" stop -D data -m immediate`, {
      cwd: this.#folder,
    });
    await this.#process?.ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process?.[Symbol.asyncDispose]();
    await Deno.remove(this.#folder, { recursive: true });
  }
}

Deno.test(
  "Patroni bootstraps, replicates, and fails over when the primary's lease expires",
  { ignore: !isSweep || !canUse("patroni") || (initdb === undefined && !areProgramsRequired) },
  async () => {
    await using nodes = new Nodes();
    const { root, etcdUrl } = await nodes.start({ etcdListen: "127.0.0.1:0", shards: "2" });
    const body = { name: "patroni", rights: [{ prefix: "/service/", can: "write" }] };
    const { token } = await root.http("POST /v1/admin/tokens", { body });
    const etcd3 = { hosts: new URL(etcdUrl).host, username: "patroni", password: token };
    const etcd = new Gateway(etcdUrl, rootToken);
    const read = async (span: object) => (await etcd.call("kv/range", span)).kvs;
    const isExpired = async (ID: string) =>
      equal((await etcd.call("lease/timetolive", { ID })).TTL, "-1");
    await using first = new Member();
    await using second = new Member();
    try {
      await first.start("first", etcd3);
      await first.becomes("primary");
      const [leader] = await read({ key: leaderKey });
      equal(leader.value, "first");
      // When this lease has expired, the leader's has needed renewals.
      const { ID } = await etcd.call("lease/grant", { TTL: timing.ttl });
      await first.query("CREATE TABLE t AS SELECT 1 AS n");

      await second.start("second", etcd3);
      await second.becomes("replica");
      await first.query("INSERT INTO t VALUES (2)");
      await untilPasses(async () => equal(await second.query("SELECT sum(n) FROM t"), "3"));
      await untilPasses(() => isExpired(ID));
      deepEqual(await read({ key: leaderKey }), [leader]);

      await first.crash();
      await second.becomes("primary");
      await isExpired(leader.lease);
      equal((await read({ key: leaderKey }))[0].value, "second");
      const members = await read({ ...prefix("/service/test/members/"), keys_only: true });
      deepEqual(members.map(({ key }: { key: string }) => key), ["/service/test/members/second"]);
      await untilPasses(() => second.query("INSERT INTO t VALUES (4)"));
      equal(await second.query("SELECT sum(n) FROM t"), "7");
    } catch (cause) {
      throw new Error(`Patroni's logs:\n${first.log}\n\n${second.log}`, { cause });
    }
  },
);
