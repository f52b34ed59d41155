import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { namingKeyOf } from "../../../../server/requests/access/token_ids.ts";
import { restoredMetaState } from "../../../../sharding/cluster/state/meta_state.ts";
import {
  neverArchived,
  readConfiguration,
} from "../../../../server/backup/restore/archived_configuration.ts";
import type { AccessChange } from "../../../../sharding/cluster/state/access_state.ts";
import type { MadeToken } from "../../../../sharding/cluster/state/made_token.ts";
import {
  configurationsIn,
  listRevocations,
  timelineNames,
  versionMax,
} from "../../../../storage/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { tenantToken, tenantTokens } from "../../../support/tenant_tokens.ts";
import { MemoryHub } from "../../../consensus/memory_transport.ts";
import { foundersOf, SimMember } from "../../../sharding/cluster/sim_members.ts";
import { ArchivedCluster, target } from "../archive_fixture.ts";
import { configurationOf, digestsOf, tokenOf } from "../configuration_fixture.ts";
import { done, isEnding, standbyOf } from "../pair_archive.ts";

const { settings, quotas } = configurationOf(2 ** 40);

async function change(primary: ArchivedCluster, ...changes: AccessChange[]): Promise<void> {
  for (const change of changes) done(await primary.member().run({ kind: "access", change }));
}

function revoke(name: string): AccessChange {
  return { step: "revoke", id: tokenOf(name).id, withMade: false };
}

/** Starts a cluster with a setting, a quota and the tokens a, b and c. */
async function openPrimary(): Promise<ArchivedCluster> {
  const primary = await ArchivedCluster.open(["a"]);
  await primary.shipping();
  await primary.put("k", "first");
  done(await primary.member().run({ kind: "set", settings }));
  await change(primary, { step: "quota", ...quotas[0] });
  for (const name of "abc") await change(primary, { step: "create", token: tokenOf(name) });
  await primary.run(3_000);
  return primary;
}

/** Starts another cluster; with `delayMs` as a standby. */
async function openOther(
  { world, store }: ArchivedCluster,
  { delayMs, hasRootToken = true, ...sizes }: {
    delayMs?: number;
    hasRootToken?: boolean;
    segmentSizeBytes?: number;
  },
): Promise<SimMember> {
  const name = `s${world.startCount}`;
  const follow = delayMs === undefined ? undefined : { url: target, delayMs };
  const standby = { openArchive: () => Promise.resolve({ store }), follow, hasRootToken };
  const given = { founders: foundersOf([name]), standby, ...sizes };
  return await world.scheduler.until(SimMember.open(world, name, undefined, given));
}

async function report(member: SimMember, promotionNumber?: number): Promise<string> {
  const { notRestored = [] } = await member.scheduler.until(
    standbyOf(member).ended(() => {}, promotionNumber),
  );
  deepEqual(member.fatal, []);
  return notRestored.join("\n");
}

async function promote(member: SimMember, { force = false } = {}): Promise<string> {
  const outcome = await member.scheduler.until(
    standbyOf(member).promote({ ...member.soon, force }),
  );
  done(outcome);
  return await report(member, outcome.number);
}

Deno.test("a standby takes tokens, revocations, quotas and settings, and its promotion applies a pending log", async () => {
  await using primary = await openPrimary();
  const standby = await openOther(primary, { delayMs: 0 });
  const delayed = await openOther(primary, { delayMs: 20_000 });
  await primary.until(() => delayed.node.cluster.access.tokens.size === 3, 120_000);
  await change(primary, revoke("a"));
  await primary.run(4_000);
  for (const { node } of [standby, delayed]) {
    deepEqual(digestsOf(node.cluster.access), ["b1", "c1"]);
  }
  await primary.start([["a", primary.kill("a")]]);
  await primary.put("k", "last");
  await change(primary, revoke("b"), { step: "create", token: tokenOf("d") });
  await primary.run(3_000);
  primary.kill("a");
  equal(await promote(standby), neverArchived);
  equal(await standby.text("k"), "last");
  const { cluster } = standby.node;
  deepEqual([digestsOf(cluster.access), cluster.access.quotas], [["c1", "d1"], quotas]);
  equal(
    (await standby.scheduler.until(cluster.view(standby.soon))).settings.splitSizeBytes,
    2 ** 40,
  );
  primary.store.isAway = true;
  match(await promote(delayed, { force: true }), /including revocations: Nobody can reach/);
  deepEqual(digestsOf(delayed.node.cluster.access), ["c1"]);
});

Deno.test("a restore into a cluster takes tokens only on request, and none that was revoked later", async () => {
  await using primary = await openPrimary();
  const before = primary.state().position;
  await primary.start([["a", primary.kill("a")]]);
  await primary.put("k", "last");
  await change(primary, revoke("a"));
  await primary.run(3_000);
  primary.kill("a");
  for (const withTokens of [true, false]) {
    const member = await openOther(primary, {});
    // A follower starts to wait before it has applied the request.
    const early = standbyOf(member).ended(() => {});
    const request = { from: target, until: withTokens ? before : versionMax, withTokens };
    done(await member.scheduler.until(standbyOf(member).follow(request, member.soon)));
    await member.scheduler.until(early);
    match(await report(member), withTokens ? /^API token a: revoked/ : /^API tokens b, c: --with/);
    const { access } = member.node.cluster;
    deepEqual([digestsOf(access), access.quotas], [withTokens ? ["b1", "c1"] : [], quotas]);
    equal(await member.text("k"), withTokens ? "first" : "last");
  }
});

Deno.test("a standby follows the changes of patterns, and of more quotas than fit in one command", async () => {
  await using primary = await openPrimary();
  const prefixOf = (at: number) => `t/${"\x01".repeat(240)}${at}/`;
  await change(primary, { step: "quota", prefix: "t/*/", sizeBytesMax: 5, isPattern: true });
  for (let at = 0; at < 30; at++) {
    await change(primary, { step: "quota", prefix: prefixOf(at), sizeBytesMax: at });
  }
  const standby = await openOther(primary, { delayMs: 0 });
  const quotasOf = ({ node }: SimMember) => JSON.stringify(node.cluster.access.quotas);
  const isEqual = () => quotasOf(standby) === quotasOf(primary.member());
  await primary.until(isEqual, 120_000);
  await change(primary, { step: "quota", prefix: prefixOf(7) });
  await change(primary, { step: "quota", prefix: "t/*/", sizeBytesMax: 6, isPattern: true });
  await primary.until(isEqual, 120_000);
  primary.kill("a");
  equal(await promote(standby), neverArchived);
  equal(standby.node.cluster.access.quotas.filter(({ isPattern }) => isPattern).length, 1);
});

Deno.test("a standby takes no token without a root token", async () => {
  await using primary = await openPrimary();
  const open = await openOther(primary, { delayMs: 0, hasRootToken: false });
  await primary.run(4_000);
  primary.kill("a");
  match(await promote(open), /^API tokens a, b, c: .*locked out/);
  deepEqual([open.node.cluster.access.isClosed, open.node.cluster.access.quotas], [false, quotas]);
});

Deno.test("a promotion reports, and does not apply, the pending log of disks that were rolled back", async () => {
  await using primary = await openPrimary();
  const image = primary.member().disk.image.fork();
  const standby = await openOther(primary, { delayMs: 0 });
  await primary.put("k", "original");
  await primary.run(3_000);
  primary.kill("a");
  await primary.start([["a", image]]);
  await primary.put("other", "clone");
  await primary.run(3_000);
  primary.kill("a");
  await rejects(promote(standby), /writes_left_behind.*--pending-log \d/);
  match(await promote(standby, { force: true }), /a restore with --pending-log \d/);
  deepEqual([await standby.text("k"), await standby.text("other")], ["original", undefined]);
});

Deno.test("a promotion or restore with a member down brings the configuration", async () => {
  await using primary = await openPrimary();
  const { store } = primary;
  for (const until of [versionMax, undefined]) {
    // A shared hub would confuse the node ids of different clusters on a disconnect.
    const world = { ...primary.world, hub: new MemoryHub(primary.world.hub.clock, { delayMs: 1 }) };
    const names = ["s", "t", "u"];
    const standby = { openArchive: () => Promise.resolve({ store }), hasRootToken: true };
    const given = { founders: foundersOf(names), standby };
    const [member, , absent] = await world.scheduler.until(Promise.all(
      names.map((name) => SimMember.open(world, name, undefined, given)),
    ));
    await primary.run(1_500);
    const image = absent.kill();
    await primary.run(2_000);
    const request = { from: target, until, withTokens: until !== undefined };
    done(await world.scheduler.until(standbyOf(member).follow(request, member.soon)));
    await primary.run(3_000);
    if (until === undefined) primary.kill("a");
    equal(await (until === undefined ? promote(member) : report(member)), neverArchived);
    const back = await world.scheduler.until(SimMember.open(world, names[2], image, given));
    await primary.run(2_000);
    for (const { node: { cluster }, soon } of [member, back]) {
      deepEqual([digestsOf(cluster.access), cluster.access.quotas], [["a1", "b1", "c1"], quotas]);
      equal((await world.scheduler.until(cluster.view(soon))).settings.splitSizeBytes, 2 ** 40);
    }
    deepEqual(back.fatal, []);
  }
});

Deno.test("a promotion refuses a corrupt pending log without selecting it, and stops at a target inside a sound one", async () => {
  await using primary = await openPrimary();
  const standby = await openOther(primary, { delayMs: 0 });
  await primary.start([["a", primary.kill("a")]]);
  const micros = Number((await primary.put("k", "wanted")).split("@")[1]);
  await primary.put("k", "mistake");
  await primary.run(3_000);
  primary.kill("a");
  const { store } = primary;
  const get = store.get.bind(store);
  store.get = (name) =>
    /pending.*sst$/.test(name) ? Promise.resolve(new Uint8Array(99)) : get(name);
  await rejects(promote(standby), /writes_left_behind.*corrupt/);
  store.get = get;
  done(
    await standby.scheduler.until(standbyOf(standby).promote({ ...standby.soon, to: { micros } })),
  );
  match(await report(standby), /later than the target/);
  equal(await standby.text("k"), "wanted");
});

Deno.test("a standby returns to its timeline if the selected pending log turns out to be corrupt", {
  ignore: !isLongRun,
}, async () => {
  await using primary = await openPrimary();
  const standby = await openOther(primary, { delayMs: 0 });
  await primary.start([["a", primary.kill("a")]]);
  await primary.put("k", "pending");
  await primary.run(3_000);
  const { store } = primary;
  const get = store.get.bind(store);
  store.get = (name) =>
    /pending.*sst$/.test(name) && isEnding(standby)
      ? Promise.resolve(new Uint8Array(99))
      : get(name);
  const image = primary.kill("a");
  await rejects(promote(standby), /corrupt.*remains a standby/);
  await primary.start([["a", image]]);
  await primary.shipping();
  const version = Number((await primary.put("k", "later")).split("@")[1]);
  await primary.until(() => (standbyOf(standby).here?.position ?? 0) >= version, 40_000);
  equal(await standby.text("k"), "later");
});

// Guarantee: BAK-7
Deno.test(
  "a standby that has replayed a pending log is not promoted once the timeline has gone beyond it",
  {
    ignore: !isLongRun,
  },
  async () => {
    await using primary = await openPrimary();
    const standby = await openOther(primary, { delayMs: 0 });
    await primary.start([["a", primary.kill("a")]]);
    for (const value of ["first", "second"]) {
      await primary.put("k", value);
      await primary.run(3_000);
    }
    const { store } = primary;
    const get = store.get.bind(store);
    const last = (await store.list("")).findLast(({ name }) => /pending.*sst$/.test(name))?.name;
    store.get = (name) =>
      name === last && isEnding(standby) ? Promise.resolve(new Uint8Array(99)) : get(name);
    const image = primary.kill("a");
    await rejects(promote(standby), /corrupt.*remains a standby/);
    store.get = get;
    const plan = await standby.scheduler.until(standbyOf(standby).planPromotion(standby.soon));
    deepEqual("code" in plan ? plan : plan.leftBehind, []);
    await primary.start([["a", image]]);
    await primary.shipping();
    await primary.put("k", "later");
    await primary.run(3_000);
    primary.kill("a");
    await rejects(promote(standby), /writes_left_behind.*timeline has gone on/);
    match(await promote(standby, { force: true }), /timeline has gone on/);
    equal(await standby.text("k"), "second");
  },
);

Deno.test("standbys and restored directories take the naming key of the archive", async () => {
  await using primary = await openPrimary();
  const record = ({ scheduler, node, soon }: SimMember, secret: string) =>
    scheduler.until(node.cluster.recordNamingKey(namingKeyOf(secret), soon));
  const standby = await openOther(primary, { delayMs: 0 });
  await record(standby, "standby");
  equal(standby.node.cluster.namingKey, namingKeyOf("standby"));
  for (const secret of ["first", "second"]) await record(primary.member(), secret);
  await primary.run(15_000);
  await record(standby, "standby");
  equal(standby.node.cluster.namingKey, namingKeyOf("first"));

  const { store, world: { scheduler } } = primary;
  const [timeline] = await scheduler.until(timelineNames(store));
  // Also for a target before the key was recorded, and without API-issued tokens.
  const request = { store, folder: `${timeline}/`, to: 1, nowMicros: 0, withoutTokens: "no" };
  const archived = await scheduler.until(readConfiguration(request));
  equal(
    restoredMetaState("", { windowEnd: 0, atMicros: 0 }, archived).namingKey,
    namingKeyOf("first"),
  );
});

Deno.test("a standby and a restore take the latest rate limit of a token", async () => {
  await using primary = await openPrimary();
  const limit = (name: string, requestsPerSecond?: number): AccessChange => (
    { step: "limit", id: tokenOf(name).id, requestsPerSecond }
  );
  const limitsOf = ({ node }: SimMember) =>
    node.cluster.access.tokens.all.map(({ requestsPerSecond }) => requestsPerSecond);
  const before = primary.state().position;
  const standby = await openOther(primary, { delayMs: 0 });
  await primary.until(() => limitsOf(standby).length === 3, 120_000);
  await change(primary, limit("a", 5), limit("b", 6), limit("c", 7));
  await primary.until(() => String(limitsOf(standby)) === "5,6,7", 30_000);
  done(await standby.run({ kind: "access", change: limit("b", 60) }));
  const { id, digest: from } = tokenOf("b");
  await change(primary, limit("a"), { step: "rotate", id, from, digest: "b2", keepOldMicros: 0 });
  await primary.until(() => digestsOf(standby.node.cluster.access).includes("b2"), 30_000);
  deepEqual(limitsOf(standby), [undefined, 60, 7]);

  const restored = await openOther(primary, {});
  const request = { from: target, until: before, withTokens: true };
  done(await restored.scheduler.until(standbyOf(restored).follow(request, restored.soon)));
  await report(restored);
  deepEqual(limitsOf(restored), [undefined, 6, 7]);
});

Deno.test("a standby follows more than 1,000 tokens through their creation and revocation", async () => {
  await using primary = await openPrimary();
  const standby = await openOther(primary, { delayMs: 0, segmentSizeBytes: 1 << 20 });
  const ownTokens = () => primary.member().node.cluster.access.tokens;
  const followed = (): Promise<unknown> =>
    primary.until(() => standby.node.cluster.access.tokens.size === ownTokens().size, 120_000);
  const makers = [tokenOf("a").id, "root"];
  const create = (token: MadeToken): AccessChange => ({ step: "create", token });
  await change(primary, ...tenantTokens(1_200).map((token) => create({ ...token, makers })));
  await followed();
  await change(primary, revoke("b"), create(tenantToken(1_200)), create(tenantToken(1_201)));
  await followed();
  deepEqual(digestsOf(standby.node.cluster.access), digestsOf({ tokens: ownTokens() }));
  const snapshots = configurationsIn(await primary.store.list(""));
  ok(snapshots.some(({ baseName }) => baseName !== undefined));
  await change(primary, { step: "revoke", id: tokenOf("a").id, withMade: true });
  await followed();
  // A long-term backup that outlives its timeline has only these markers.
  await primary.run(3_000);
  equal((await listRevocations(primary.store)).size, 1_202);
  primary.kill("a");
  equal(await promote(standby), neverArchived);
  deepEqual(standby.node.cluster.access.tokens.all.map(({ name }) => name), [
    "c",
    "t1200",
    "t1201",
  ]);
});
