import { isLongRun, numbersTo, withShare } from "../../share.ts";
import { simulateLinks } from "./simulate_links.ts";

Deno.test(
  "linked clusters come to hold the same",
  withShare(isLongRun ? 1 : 0, async (share) => {
    for (const seed of share.of(numbersTo(200))) await simulateLinks(seed);
  }),
);
