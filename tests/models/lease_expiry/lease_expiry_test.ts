import { equal } from "node:assert/strict";
import { isSweep } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { type Mistake, protocol } from "./protocol.ts";

for (const [renewals, elections] of [[1, 1], [2, 1], [1, 2]]) {
  const about = `${renewals} renewals and ${elections} elections`;
  Deno.test(
    `protocol() holds with ${about}`,
    { ignore: elections > 1 && !isSweep },
    () => {
      const { violation, trace } = explore(protocol({ renewals, elections }));
      equal(violation, undefined, [...trace, violation].join("\n"));
    },
  );
}

const mistakes: [string, Mistake, string][] = [
  ["a deposed leader acknowledges a renewal", "renewal_unconfirmed", "it ends early"],
  ["a new leader keeps the logged deadline", "timer_inherited", "it ends early"],
  ["a handover skips a term", "handover_skips_term", "it ends early"],
  ["a handover shortens a renewed lease", "handover_overrides_renewal", "it ends early"],
  ["a close commits in a later term", "close_in_any_term", "it ends early"],
  ["an expired timer is restarted", "expired_renewed", "it ends early"],
  ["timers follow the wall clock", "wall_clock", "it ends early"],
  ["a closed lease takes a key", "attach_unchecked", "a key outlives its lease"],
  ["the keys are read before the close", "keys_read_before_close", "a key outlives its lease"],
  ["a new leader ignores a closed lease", "closed_forgotten", "everybody waits"],
  ["index entries are never collapsed", "never_collapsed", "everybody waits"],
];

for (const [about, mistake, expected] of mistakes) {
  Deno.test(`protocol() breaks if ${about}`, () => {
    equal(explore(protocol({ renewals: 1, elections: 2 }, mistake)).violation, expected);
  });
}
