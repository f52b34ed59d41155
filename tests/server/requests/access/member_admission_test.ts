import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { equalFields } from "../../../../server/config/equal_settings.ts";
import { flagOf } from "../../../../server/config/field.ts";
import { certificates, hasOpenssl } from "../../../support/certificates.ts";
import { type Flags, LocalMembers, until } from "./local_members.ts";

const token = "root";
const keyOf = (id: string): string => `k${id}:${id.repeat(64)}\n`;

/** Starts `n1` and a learner `n2`. */
async function startTwo(members: LocalMembers, flags: Flags, second: Flags = {}): Promise<void> {
  for (const name of ["n1", "n2"]) await members.setTokens(name, [token]);
  await members.start("n1", flags);
  await members.start("n2", { ...flags, role: "learner", join: members.address("n1"), ...second });
}

// Guarantee: SEC-9
Deno.test({
  name: "a new member that lacks any declared protection is refused, and stores no data",
  ignore: !hasOpenssl,
  async fn() {
    await using members = new LocalMembers();
    const { cert, key, ca } = await certificates("peer");
    const [tlsCert, tlsKey, caFile] = [cert, key, ca].map((text, at) =>
      members.file(`${at}.pem`, text)
    );
    const strong = {
      accessTokenFile: members.file("tokens", token),
      ...{ tlsCert, tlsKey, peerTlsCert: tlsCert, peerTlsKey: tlsKey, peerTlsCa: caFile },
      ...{ encryptionKeyFile: members.file("keys", keyOf("1")), metricsAuth: true },
      ...{ archive: `${members.folder}/archive`, etcdListen: "127.0.0.1:0", etcdClientCa: caFile },
    };
    const noPeerTls = { peerTlsCert: undefined, peerTlsKey: undefined, peerTlsCa: undefined };
    const weaker: Record<string, Flags> = {
      accessTokenFile: { accessTokenFile: undefined, metricsAuth: undefined },
      tlsCert: { tlsCert: undefined, tlsKey: undefined, etcdClientCa: undefined },
      peerTlsCert: { ...noPeerTls, join: members.address("optional") },
      peerTlsMode: { peerTlsMode: "optional" },
      encryptionKeyFile: { encryptionKeyFile: undefined },
      archiveKeyFile: { archiveKeyFile: "none" },
      audit: { audit: "off" },
      metricsAuth: { metricsAuth: false },
      etcdClientCa: { etcdClientCa: undefined },
      etcdDefaultToken: { etcdDefaultToken: "admin" },
      jwtIssuersFile: {
        jwtIssuersFile: members.file(
          "issuers.json",
          '[{"issuer":"i","audience":"a","keys":"k","rules":[{"subject":"s","token":"t"}]}]',
        ),
      },
    };
    await members.start("n1", strong);
    await members.start("optional", { ...strong, archive: undefined, peerTlsMode: "optional" });
    const fields = equalFields.filter(({ protection }) => protection !== undefined);
    await Promise.all(fields.map(async (field) => {
      const flags = { ...strong, join: members.address("n1"), ...weaker[field.name] };
      const refusal = new RegExp(`weaker protection .*${flagOf(field)} is .*--allow-weaker`);
      await rejects(members.start(field.name, flags), refusal);
      const groups = await Deno.stat(`${members.folder}/${field.name}/groups`).catch(() => null);
      equal(groups, null);
    }));
    const allowed = { audit: "off", allowWeaker: "audit", role: "learner" };
    await members.start("n2", { ...strong, join: members.address("n1"), ...allowed });
    await until(async () => (await members.problems("n1", token)).length > 0);
    deepEqual(await members.problems("n1", token), [
      "--audit differs between nodes (n1: admin; n2: off)",
    ]);
  },
});

Deno.test("an initial member with weaker protection, or without --follow, is refused", async () => {
  await using members = new LocalMembers();
  const cases = [
    [{ encryptionKeyFile: members.file("keys", keyOf("1")) }, /--encryption-key-file is not set/],
    [{ follow: `${members.folder}/archive` }, /same --follow/],
  ] as const;
  for (const [index, [flags, refusal]] of cases.entries()) {
    for (const names of [[`a${index}`, `b${index}`], [`d${index}`, `c${index}`]]) {
      const common = { cluster: members.founders(names), accessTokenFile: undefined };
      const waiting = rejects(members.start(names[0], { ...common, ...flags }), /stopping/);
      await rejects(members.start(names[1], common), refusal);
      await members.stop(names[0]);
      await waiting;
    }
  }
});

Deno.test("members enable protection one by one, and turn it off only on purpose", async () => {
  await using members = new LocalMembers();
  await startTwo(members, {});
  await members.start("n1", { audit: "writes" });
  await members.start("n2");
  await members.start("n2", { audit: "writes" });
  await until(() =>
    members.storedState("n1")
      .split('"audit":"writes"').length === 3
  );
  await members.stop("n2");
  await rejects(members.start("n1"), /--audit is admin, but writes on n2.*--allow-weaker audit/);
  await rejects(members.start("n1", { allowWeaker: "adit" }), /expected any of .*audit/);
  await members.start("n1", { allowWeaker: "audit" });
  // The member that is down still counts.
  deepEqual(await members.problems("n1", token), [
    "--audit differs between nodes (n1: admin; n2: writes)",
  ]);

  await until(() => members.storedState("n1").includes('"audit":"admin"'));
  const encryptionKeyFile = members.file("keys", keyOf("1"));
  await members.start("n1", { encryptionKeyFile });
  await members.start("n2", { allowWeaker: "audit" });
  await until(async () =>
    /^--encryption[^,]*n2: not set\)$/.test((await members.problems("n1", token)).join())
  );
  // A restart is checked against the reports that the node itself has stored.
  await until(() => !members.storedState("n2").includes('"audit":"writes"'));
  await members.start("n2", { encryptionKeyFile });
  await until(async () => (await members.problems("n1", token)).length === 0);
  equal(await members.write("n2", token), 200);
});

Deno.test("a member that restarts without tokens serves nothing, unless that is allowed", async () => {
  await using members = new LocalMembers();
  await startTwo(members, {});
  await members.reported(["n1", "n2"]);
  await members.start("n1", { accessTokenFile: undefined });
  equal(await members.write("n1"), 503);
  await until(async () =>
    /on n2, but not on n1/.test((await members.problems("n2", token)).join())
  );
  await members.start("n1", { accessTokenFile: undefined, allowWeaker: "access-token-file" });
  equal(await members.write("n1"), 200);
  await members.start("n1");
  equal(await members.write("n1", token), 200);
});

Deno.test("the status names nodes with other values, but allows for a rotation", async () => {
  await using members = new LocalMembers();
  await startTwo(
    members,
    { encryptionKeyFile: members.file("keys", keyOf("1")) },
    {
      encryptionKeyFile: members.file("rotated", keyOf("2") + keyOf("1")),
      clusterSecretFile: members.file("new", "the new secret of the cluster"),
      previousClusterSecretFile: `${members.folder}/secret`,
      queryPlus: "space",
      leaseReads: true,
      archive: `${members.folder}/archive?keep=3d`,
      logLevel: "debug",
    },
  );
  await until(async () => (await members.problems("n1", token)).length > 0);
  const problems = await members.problems("n1", token);
  deepEqual(problems.map((detail) => detail.split(" ")[0]), [
    "--lease-reads",
    "--query-plus",
    "--archive",
  ]);
  match(problems[1], /n1: auto; n2: space/);
  ok(problems[2].endsWith("/archive)"));
});

Deno.test("a pinned cluster compares running members, and refuses a weaker new one", async () => {
  await using members = new LocalMembers();
  const pinned = { peerProtocol: 19 };
  await startTwo(members, pinned, { queryPlus: "plus" });
  await until(async () => (await members.problems("n1", token)).length === 1);
  await members.setTokens("n3", ["stale"]);
  await rejects(members.start("n3", { ...pinned, join: members.address("n1") }), /no member has/);
  ok(!members.storedState("n1").includes("memberSettings"));
});

Deno.test("a new node cannot bring a root token to members that have none", async () => {
  await using members = new LocalMembers();
  for (const name of ["n1", "n2"]) await members.setTokens(name, [token]);
  const noTokens = { accessTokenFile: undefined };
  const join = { join: members.address("n1"), role: "router" };
  // Its token would make the members of an open cluster respond with 503.
  await members.start("n1", noTokens);
  await rejects(members.start("n2", join), /no member has: start it without root tokens/);
  equal(await members.write("n1"), 200);

  // It would revive a root token that was removed in favor of API-issued tokens.
  await members.start("n1");
  await members.command("n1", ["token", "create", "operator", "--all", "admin"], token);
  await members.start("n1", noTokens);
  await rejects(members.start("n2", join), /no member has/);
  await members.start("n2", { ...join, ...noTokens });
});

Deno.test("members get --etcd-default-token one by one", async () => {
  await using members = new LocalMembers();
  const etcd = { etcdListen: "127.0.0.1:0" };
  await startTwo(members, etcd);
  await members.reported(["n1", "n2"]);
  await members.start("n1", { ...etcd, etcdDefaultToken: "admin" });
  match((await members.problems("n1", token)).join(), /^--etcd-default-token differs/);
});

Deno.test("a pinned cluster allows for a rotation of the cluster secret", async () => {
  await using members = new LocalMembers();
  await startTwo(
    members,
    { peerProtocol: 19 },
    {
      clusterSecretFile: members.file("new", "the new secret of the cluster"),
      previousClusterSecretFile: `${members.folder}/secret`,
      queryPlus: "plus",
    },
  );
  await until(async () => (await members.problems("n1", token)).length > 0);
  deepEqual(await members.problems("n1", token), [
    "--query-plus differs between nodes (n1: auto; n2: plus)",
  ]);
});
