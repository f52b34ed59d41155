/**
 * The claim "green" while a node differs in a setting that must be equal.
 *
 * @module
 */
import { drawOne } from "../configuration/configuration.ts";
import { checkStatus } from "./green.ts";
import type { Stage } from "./stage.ts";

/** Restarts a node with another value, asks for the status before and after a fault, and restores the value. */
export async function differInSetting(stage: Stage): Promise<void> {
  const { primary, primary: { site }, settings, random, clock } = stage;
  if (site.names.length < 2) return;
  const name = drawOne(random, site.names);
  const restartWith = async (ownQueryPlus: string): Promise<void> => {
    site.kill(name);
    settings.set(name, { ...settings.get(name), ownQueryPlus });
    await site.start(name);
  };
  const threat = `${name} has another --query-plus`;
  await restartWith("space");
  primary.threats.add(threat);
  await checkStatus(stage, primary);
  const faults = stage.faults();
  faults.strike();
  await faults.settle();
  await clock.sleep(10_000);
  await checkStatus(stage, primary);
  stage.note("checked: a differing setting");
  primary.threats.delete(threat);
  await restartWith("auto");
}
