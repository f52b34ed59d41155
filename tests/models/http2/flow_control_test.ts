import { numbersTo, withShare } from "../../support/share.ts";
import { runRandomSession } from "./random_session.ts";

Deno.test(
  "Http2Connection serves a random client that obeys its windows, and they return to full",
  withShare({ few: 100, sweep: 1_000 }, async (share) => {
    for (const seed of share.of(numbersTo(20_000))) await runRandomSession(seed);
  }),
);
