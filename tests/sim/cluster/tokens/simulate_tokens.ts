/**
 * One seed of tokens over failovers. Operators make, rotate and revoke tokens at any node, while nodes lose their
 * power, are cut off, and start without their token file. All nodes are asked about the secrets all the time.
 *
 * Only what clients were told is judged:
 *
 *  1. A request without a token never gets in.
 *  2. A secret whose end was answered does not come back: not on a node that has refused it, and not on one that
 *     has started since.
 *  3. A secret that was handed out, and whose end nobody has ordered, is never refused with 401.
 *  4. In the end all nodes agree with all answers.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { damages } from "../../disk/disk_damage.ts";
import type { SimMember } from "../sim_member.ts";
import type { TellLine } from "../trace.ts";
import { drawConfiguration } from "../../configuration/configuration.ts";
import { root, TokenCluster, tokensPath } from "./token_cluster.ts";
import { judgeLeaks } from "../../checkers/leak_judge.ts";

interface Secret {
  readonly name: string;
  readonly token: string;
  /** In doubt from the moment at which its end is ordered, until that is answered. */
  state: "good" | "in doubt" | "ended";
  /** Time of the answer that has told the state. */
  sinceMs: number;
  /** Members that have shown that they know the state. */
  readonly knowing: Set<string>;
}

interface Stage {
  readonly cluster: TokenCluster;
  readonly random: Random;
  readonly secrets: Secret[];
  readonly counts: Map<string, number>;
  isOver: boolean;
}

type Fault = (stage: Stage, leader: SimMember, other: SimMember) => Promise<void>;

/** Each run has each of them. */
const faults: Readonly<Record<string, Fault>> = {
  "the leader loses its power": async (stage, leader) => {
    crash(stage, leader);
    await pause(stage, 2_000);
  },
  "the leader is cut off": async (stage, leader) => {
    stage.cluster.cutOff(leader);
    await stage.cluster.sleep(1_500);
    await pause(stage, 2_000);
  },
  "all lose their power": async (stage) => {
    for (const member of stage.cluster.members) crash(stage, member);
    await pause(stage, 200);
  },
  "a member misses the end of a secret, and comes back alone and without its file": async (
    stage,
    leader,
    other,
  ) => {
    const { cluster } = stage;
    const made = await cluster.create(leader, "missed");
    // As a cut of its log does, this puts the token into its file.
    const drain = { kind: "undrain", name: other.name } as const;
    await leader.node?.cluster.run(drain, leader.deadline(1_000)).catch(() => {});
    await cluster.sleep(300);
    crash(stage, other);
    if (made.status === 200) {
      const secret = handedOut(stage, "missed", made.body.token);
      await end(stage, [secret], () => cluster.revoke(leader, made.body.id));
    }
    cluster.cutOff(other);
    cluster.rootless.add(other.name);
    other.start();
    await cluster.until(() => other.door !== undefined);
    await probe(stage, other);
  },
};

/** Runs one seed. Rejects where anything is not as it should be. @returns Counts of answers. */
export async function simulateTokens(seed: number, tell?: TellLine): Promise<Map<string, number>> {
  const configuration = drawConfiguration(new SeededRandom(seed), {
    nodeCount: { min: 3 },
    shardCount: { max: 3 },
    retentionMs: { min: 500 },
  });
  const cluster = new TokenCluster(seed, { tell, configuration });
  const random = cluster.world.random.fork("stage");
  const stage: Stage = { cluster, random, secrets: [], counts: new Map(), isOver: false };
  await cluster.run(async () => {
    cluster.join("joiner", oneOf(stage, ["router", "learner"] as const));
    await cluster.settled();
    equal((await cluster.create(cluster.members[0], "first")).status, 200);
    await Promise.all([
      strike(stage),
      ...["a", "b"].map((name) => operate(stage, name)),
      ...cluster.members.map(async (member) => {
        for (; !stage.isOver; await pause(stage, 600)) await probe(stage, member);
      }),
    ]);
    await cluster.sleep(1_000);
    for (const { name, token, state } of stage.secrets) {
      const statuses = await cluster.statuses(token);
      const wanted = { good: 200, ended: 401, "in doubt": statuses[0] }[state];
      deepEqual(statuses, statuses.map(() => wanted), `In the end ${name} is ${state}`);
    }
    await judgeLeaks(cluster.members, cluster.world.scheduler);
  });
  for (const order of ["create", "rotate", "revoke"]) {
    ok(stage.counts.has(`${order} 200`), `No ${order} was answered`);
  }
  return stage.counts;
}

async function strike(stage: Stage): Promise<void> {
  const { cluster, random } = stage;
  const names = Object.keys(faults);
  while (names.length > 0) {
    await cluster.sleep(500);
    await pause(stage, 500);
    await cluster.settled();
    const [name] = names.splice(random.below(names.length), 1);
    const { leader = cluster.members[0] } = cluster;
    cluster.world.note("nemesis", name);
    const others = cluster.members.slice(0, cluster.world.founders.length).filter((member) =>
      member !== leader
    );
    await faults[name](stage, leader, oneOf(stage, others));
    cluster.world.network.heal();
    for (const member of cluster.members) member.start();
  }
  await cluster.settled();
  stage.isOver = true;
}

/** Makes token after token, rotates each, and revokes most. */
async function operate(stage: Stage, operator: string): Promise<void> {
  const { cluster, random } = stage;
  const someone = () => oneOf(stage, cluster.members.slice(0, cluster.world.founders.length));
  for (let count = 1; !stage.isOver; count++, await pause(stage, 200)) {
    const name = `${operator}${count}`;
    const made = await cluster.create(someone(), name);
    tally(stage, `create ${made.status}`);
    if (made.status !== 200) continue;
    const { id } = made.body;
    const own = [handedOut(stage, name, made.body.token)];
    await pause(stage, 200);
    const isKept = random.below(2) === 0;
    const path = `${tokensPath}/${id}/rotate`;
    const order = { token: root, method: "POST", path, json: { keepOld: isKept ? "1h" : "0s" } };
    const rotated = await end(stage, isKept ? [] : own, () => cluster.ask(someone(), order));
    tally(stage, `rotate ${rotated.status}`);
    if (rotated.status === 200) own.push(handedOut(stage, `${name}'`, rotated.body.token));
    await pause(stage, 200);
    if (random.below(4) === 0) continue;
    tally(stage, `revoke ${(await end(stage, own, () => cluster.revoke(someone(), id))).status}`);
  }
}

function handedOut({ cluster, secrets }: Stage, name: string, token: string): Secret {
  const sinceMs = cluster.scheduler.nowMs;
  const secret: Secret = { name, token, state: "good", sinceMs, knowing: new Set() };
  secrets.push(secret);
  return secret;
}

/** Gives an order that ends secrets. */
async function end<Answer extends { readonly status: number }>(
  { cluster }: Stage,
  secrets: readonly Secret[],
  order: () => Promise<Answer>,
): Promise<Answer> {
  const open = secrets.filter(({ state }) => state !== "ended");
  for (const secret of open) secret.state = "in doubt";
  const answer = await order();
  for (const secret of answer.status === 200 ? open : []) {
    secret.state = "ended";
    secret.sinceMs = cluster.scheduler.nowMs;
    secret.knowing.clear();
  }
  return answer;
}

/** Asks a member about the newest secrets, and without one. */
async function probe(stage: Stage, member: SimMember): Promise<void> {
  const { cluster } = stage;
  const { name, startedAtMs } = member;
  const stranger = cluster.ask(member, {});
  await Promise.all(
    stage.secrets.slice(-8).map(async (secret) => {
      const { state, knowing } = secret;
      const mustKnow = state === "good" || knowing.has(name) || startedAtMs > secret.sinceMs;
      const { status } = await cluster.ask(member, { token: secret.token });
      const isInDoubt = state === "in doubt" || state !== secret.state;
      tally(stage, `a secret that is ${isInDoubt ? "in doubt" : state} ${status}`);
      if (isInDoubt) return;
      const [right, wrong] = state === "good" ? [200, 401] : [401, 200];
      if (status === right) knowing.add(name);
      ok(status !== wrong || !mustKnow, `${secret.name} is ${state}, and ${name} says ${status}`);
    }),
  );
  ok((await stranger).status !== 200, `${name} lets a stranger in`);
}

function crash(stage: Stage, member: SimMember): void {
  member.kill(oneOf(stage, damages));
}

function tally({ counts }: Stage, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

function oneOf<Item>({ random }: Stage, items: readonly Item[]): Item {
  return items[random.below(items.length)];
}

function pause({ cluster, random }: Stage, mostMs: number): Promise<void> {
  return cluster.sleep(1 + random.below(mostMs));
}
