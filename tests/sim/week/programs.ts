/**
 * The manual's own code for the recipes and the payment worker, with the simulator's timers and randomness.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Client, QueueWorker } from "../../../client/mod.ts";
import { importSource, type Recipes, recipesSource } from "../../examples/recipe_module.ts";

/** The programs of the week. */
export interface Programs extends Recipes {
  workOnPayments(
    db: Client,
    charge: (cents: number, options: { idempotencyKey: string }) => Promise<string>,
  ): QueueWorker;
}

const root = new URL("../../../", import.meta.url);

/** Loads them from the manual. */
export async function loadPrograms(): Promise<Programs> {
  const page = await Deno.readTextFile(new URL("docs/clients.md", root));
  const [worker] = /payments\.work\(async[^]*?^\}.*\);$/m.exec(page) ?? [];
  ok(worker, "docs/clients.md has no payment worker");
  return await importSource(`
    import { host } from "${new URL("client/core/host.ts", root)}";
    const setTimeout = (fire, delayMs) => host.setTimeout(fire, delayMs);
    const crypto = { randomUUID: () => host.randomWords(4).join("-") };
    ${recipesSource()}
    export function workOnPayments(db, charge) {
      const payments = db.queue("payments");
      return ${worker}
    }
  `);
}
