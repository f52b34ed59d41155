/**
 * The claim "configured": the settings that `cluster-settings` shows are in effect on every node.
 *
 * The members start with different values of `--retention`, and some with release 0.6.0. No replica may ever give up
 * history that every value which can be effective would keep. After each episode, all nodes must show the true value
 * and its source, serve the history within it, discard older history, and enforce the stored limit on values.
 *
 * @module
 */
import { versionstampText } from "../../../server/formats/times.ts";
import { drawOne } from "../configuration/configuration.ts";
import { SiteClients } from "../switchover/site_clients.ts";
import { acceptLayout, expectGreen } from "./green.ts";
import { retentionsMs } from "./plan.ts";
import { addNode, finishRemoval } from "./previews.ts";
import { FalseClaimError, type Stage } from "./stage.ts";

interface Shown {
  readonly name: string;
  readonly value: number;
  readonly source: string;
  readonly known: boolean;
}

const lookMs = 100;
const settleMsMax = 60_000;
/** Archives, pins and idle periods keep history this much longer than the retention. */
const surplusMs = 30_000;

/** What is true of the primary's settings. */
export class SettingsTruth {
  /** The stored retention, and that of a command which may have committed. Undefined stands for none. */
  storedMs: readonly (number | undefined)[] = [undefined];
  valueSizeBytesMax: number | undefined;
  /** For each member with data, the lowest retention by which the cluster may know it. */
  readonly flagsMs = new Map<string, number>();
  readonly #stage: Stage;
  #oldestVersionMax = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** The lowest retention that can be effective now. */
  get retentionMs(): number {
    const safestMs = Math.max(...this.flagsMs.values());
    // Release 0.6.0 uses its own value whenever it leads.
    const olderMs = this.olderNodes.flatMap((name) => this.flagsMs.get(name) ?? []);
    return Math.min(...this.storedMs.map((ms) => ms ?? safestMs), ...olderMs);
  }

  get olderNodes(): readonly string[] {
    const { primary, settings } = this.#stage;
    return primary.site.names.filter((name) => settings.get(name)?.isPreviousRelease);
  }

  /** Returns the oldest version that must be readable. To be called before the retention may rise. */
  oldestVersionMax(): number {
    const expired = this.#stage.clock.wallMicros() - this.retentionMs * 1_000;
    return this.#oldestVersionMax = Math.max(this.#oldestVersionMax, expired);
  }

  /** Takes the flags with which the members run now. */
  noteFlags(): void {
    const { primary, settings } = this.#stage;
    if (this.flagsMs.size > 0) this.oldestVersionMax();
    this.flagsMs.clear();
    for (const name of primary.dataNodes) {
      this.flagsMs.set(name, settings.get(name)?.ownRetentionMs ?? 0);
    }
  }
}

/** Watches the horizons of all replicas until the run ends. */
export async function monitorHistory(stage: Stage, truth: SettingsTruth): Promise<never> {
  for (;; await stage.clock.sleep(lookMs)) {
    if (truth.flagsMs.size === 0) continue;
    const limit = truth.oldestVersionMax();
    for (const { name, node } of stage.primary.site.members.values()) {
      const oldest = Math.max(...node.parts.shards.map(({ replica }) => replica.watermark));
      if (oldest <= limit) continue;
      const early = `${name} has discarded ${(oldest - limit) / 1_000} ms of history too early`;
      throw new FalseClaimError("configured", `${early}, at ${truth.retentionMs} ms`);
    }
  }
}

/** Stores or resets the retention and the limit on values, mostly during a fault. */
export async function changeSettings(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { random, clock } = stage;
  const retentionMs = drawOne(random, [undefined, ...retentionsMs]);
  const sizeBytes = drawOne(random, [1_000, 4_000]);
  const change = retentionMs === undefined ? "--reset retention" : `--retention ${retentionMs}ms`;
  const words = `cluster-settings ${change} --value-size-max ${sizeBytes}`;
  if (truth.olderNodes.length > 0) return await expectRefusal(stage, words);

  const preview = await stage.command(`${words} --dry-run`);
  const isShorter = (retentionMs ?? Math.max(...truth.flagsMs.values())) < truth.retentionMs;
  if (preview.code === 0 && preview.text.includes("would discard") !== isShorter) {
    throw new FalseClaimError("configured", `the preview of \`${words}\` says\n${preview.text}`);
  }
  await checkSettings(stage, truth);

  const faults = stage.faults();
  if (random.below(4) > 0) faults.strike();
  await clock.sleep(random.below(500));
  truth.storedMs = [...truth.storedMs, retentionMs];
  const isDone = async (): Promise<boolean> =>
    stage.primary.serving.length > 0 && (await stage.command(words)).code === 0;
  await stage.sites.until(isDone);
  truth.oldestVersionMax();
  [truth.storedMs, truth.valueSizeBytesMax] = [[retentionMs], sizeBytes];
  await faults.settle();
}

/** Restarts a member with another retention. Others lead while it is down. */
export async function changeFlag(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { random, primary, settings } = stage;
  const name = drawOne(random, primary.dataNodes);
  const ownRetentionMs = drawOne(random, retentionsMs);
  primary.site.kill(name);
  await stage.clock.sleep(drawOne(random, [0, 3_000, 30_000]));
  settings.set(name, { ...settings.get(name), ownRetentionMs });
  truth.flagsMs.set(name, Math.min(ownRetentionMs, truth.flagsMs.get(name) ?? 0));
  await primary.site.start(name);
}

/** Adds a member with its own retention, and then removes any member. */
export async function exchangeMember(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { random, primary } = stage;
  await addNode(stage, { ownRetentionMs: drawOne(random, retentionsMs) });
  await checkSettings(stage, truth);
  // Before version 20, an operator cannot accept a layout with fewer replicas, so it would never be green.
  const canAccept = primary.site.members.values().every(({ node }) =>
    node.parts.mark.version >= 20
  );
  if (!canAccept && primary.size.dataCount <= stage.plan.replicaCount) return;
  const name = drawOne(random, primary.dataNodes);
  truth.flagsMs.delete(name);
  const others = primary.serving.filter((other) => other !== name);
  await finishRemoval(stage, name, async () => {
    await stage.command(`remove ${name}`, others);
    return false;
  });
  // The new member has raised the expected number of replicas.
  if (primary.size.dataCount < stage.plan.replicaCount) await acceptLayout(stage);
}

/** Replaces release 0.6.0 node by node. */
export async function upgrade(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { primary: { site }, settings, clock, random } = stage;
  if (truth.olderNodes.length === 0) return await changeSettings(stage, truth);
  for (const name of truth.olderNodes) {
    site.kill(name);
    truth.oldestVersionMax();
    settings.set(name, { ...settings.get(name), isPreviousRelease: false });
    await site.restart(random.below(5_000), [name]);
    await clock.sleep(random.below(10_000));
  }
  await stage.sites.until(() =>
    site.members.values().every(({ node }) => node.parts.mark.version >= 20)
  );
  stage.note("upgrade");
}

/** Checks what every node shows, and that it is in effect. */
export async function checkSettings(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { primary, clock, random, settings } = stage;
  await stage.command(`transfer --to ${drawOne(random, primary.dataNodes)}`);
  await clock.sleep(drawOne(random, [1_000, 10_000, 25_000]));
  if (truth.olderNodes.length === 0) {
    const flagsMs = primary.dataNodes.map((name) => settings.get(name)?.ownRetentionMs ?? 0);
    const [storedMs] = truth.storedMs;
    const source = storedMs === undefined ? "members" : "cluster";
    const expected = { value: storedMs ?? Math.max(...flagsMs), source };
    for (const name of primary.serving) await awaitShown(stage, name, expected);
    truth.noteFlags();
    await awaitDiscard(stage, truth);
  }
  await checkRequests(stage, truth);
  stage.note(truth.olderNodes.length > 0 ? "checked: history beside 0.6.0" : "checked: configured");
}

async function expectRefusal(stage: Stage, words: string): Promise<void> {
  await expectGreen(stage);
  const newer = stage.primary.serving.filter((name) =>
    !stage.settings.get(name)?.isPreviousRelease
  );
  if (newer.length === 0) return;
  const { code, text } = await stage.command(words, newer);
  if (code !== 0 && text.includes("upgrade is finalized")) return;
  throw new FalseClaimError("configured", `beside release 0.6.0, \`${words}\` says\n${text}`);
}

async function awaitShown(
  stage: Stage,
  node: string,
  { value, source }: Pick<Shown, "value" | "source">,
): Promise<void> {
  const { clock } = stage;
  for (const endMs = clock.monotonicMs() + settleMsMax;; await clock.sleep(500)) {
    const { code, stdout } = await stage.terminal.run(node, "cluster-settings --output json");
    const values: readonly Shown[] = code === 0 ? JSON.parse(stdout).values : [];
    const shown = values.find(({ name }) => name === "retention");
    if (shown?.value === value && shown.source === source && shown.known) return;
    if (clock.monotonicMs() < endMs) continue;
    const truth = `${node} shows ${JSON.stringify(shown)} instead of ${value} from the ${source}`;
    throw new FalseClaimError("configured", truth);
  }
}

/** A retention that is shown must also end: the horizon of some shard follows it while clients write. */
async function awaitDiscard({ primary, clock }: Stage, truth: SettingsTruth): Promise<void> {
  const { acknowledged = [] } = primary.history ?? {};
  const expired = clock.wallMicros() - (truth.retentionMs + surplusMs) * 1_000;
  const version = acknowledged.findLast((write) => write.version < expired)?.version ?? 0;
  const isDiscarded = (): boolean =>
    primary.site.members.values()
      .some(({ node }) => node.parts.shards.some(({ replica }) => replica.watermark >= version));
  for (const endMs = clock.monotonicMs() + settleMsMax; !isDiscarded(); await clock.sleep(500)) {
    if (clock.monotonicMs() < endMs) continue;
    throw new FalseClaimError("configured", `history outlasts ${truth.retentionMs} ms`);
  }
}

/** Reads the oldest write that must still be readable, and writes values at the limit, on each node. */
async function checkRequests(stage: Stage, truth: SettingsTruth): Promise<void> {
  const { primary, sites } = stage;
  const network = new SiteClients(sites, "settings");
  for (const node of primary.serving) {
    const oldest = truth.oldestVersionMax() + 1_000_000;
    const write = primary.history?.acknowledged.find(({ version }) => version > oldest);
    if (write !== undefined) {
      const url = `http://${node}/v1/kv/${write.key}?at=${versionstampText(write.version)}`;
      const response = await network.fetch(url);
      const text = await response.text();
      const isLost = response.status === 410 && write.version > truth.oldestVersionMax();
      if (isLost || (response.ok && text !== String(write.value))) {
        throw new FalseClaimError("configured", `${url} returns ${text}`);
      }
      if (response.ok) stage.note("checked: old version");
    }
    if (truth.valueSizeBytesMax === undefined) continue;
    for (const excess of [0, 1]) {
      // The condition fails, so the clients' history stays complete.
      const response = await network.fetch(`http://${node}/v1/kv/absent`, {
        method: "PUT",
        headers: { "content-type": "application/octet-stream", "if-match": "*" },
        body: new Uint8Array(truth.valueSizeBytesMax + excess),
      });
      const text = await response.text();
      if ((response.status === 413) === (excess > 0)) continue;
      const size = truth.valueSizeBytesMax + excess;
      throw new FalseClaimError("configured", `${node} responds to ${size} bytes with ${text}`);
    }
  }
}
