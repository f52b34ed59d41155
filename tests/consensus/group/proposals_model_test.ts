/**
 * Random orders of the events that move or end a batch, with a new reader after each event.
 *
 * A header fixes the versions of its entry. A reader must therefore wait for every entry whose header was requested
 * before the reader arrived.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/errors.ts";
import { GroupProposals, type ProposeOptions } from "../../../consensus/group/proposals.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { drawOne, drawSize, drawSome, drawSubset } from "../../sim/configuration/configuration.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { groupOf, votersOf } from "./group_fixture.ts";

type Header = PromiseWithResolvers<void> & { isUsable: boolean };

async function explore(random: Random): Promise<void> {
  const undecided: (Entry & { readonly headerNumber: number })[] = [];
  const pendingHeaders = new Set<Header>();
  let headerCount = 0;
  let selectedNumber = 0;
  /** A reader has been told that the entries with headers up to this one are decided. */
  let releasedNumber = 0;
  let waitingCount = 0;
  const node = {
    commitIndex: 0,
    lacksRoom: false,
    membership: votersOf(1, 2, 3),
    propose(payload: Uint8Array): Entry {
      const index = node.commitIndex + undecided.length + 1;
      undecided.push({ index, term: 1, kind: "command", payload, headerNumber: selectedNumber });
      return undecided[undecided.length - 1];
    },
  };
  const options = { entryPaceMs: 0, inFlightEntryCountMax: drawSize(random, 1, 4) };
  const group = groupOf({ node, log: {}, options });
  const { clock } = group;
  const proposals = new GroupProposals(group);
  group.isLeading = true;
  group.run = () => proposals.startNext();
  Object.assign(group.machine, {
    prepareHeader() {
      const number = ++headerCount;
      const header = { ...Promise.withResolvers<void>(), isUsable: true };
      pendingHeaders.add(header);
      const select = (): boolean => {
        selectedNumber = number;
        return header.isUsable;
      };
      return { ready: header.promise, select };
    },
  });

  const propose = (given: Partial<ProposeOptions>): void => {
    const deadlineMs = clock.monotonicMs() + drawOne(random, [5, 15, Infinity]);
    waitingCount++;
    proposals.propose((out) => out.latin1("x"), { deadlineMs, ...given })
      .catch((error) => ok(error instanceof ConsensusError, error))
      .then(() => waitingCount--);
  };
  const takeHeader = (): Header | undefined => {
    const [header] = drawSome(random, [...pendingHeaders], 1);
    pendingHeaders.delete(header);
    return header;
  };
  const failure = new ConsensusError("disk_full", "full");
  const events: Record<string, () => void> = {
    "proposal": () => propose({ share: random.below(2) }),
    "header": () => takeHeader()?.resolve(),
    "upkeep": () => propose({ isUpkeep: true }),
    "urgent proposal": () => propose({ isUrgent: true }),
    "failed header": () => takeHeader()?.reject(failure),
    "stale header": () => {
      for (const header of drawSome(random, [...pendingHeaders], 1)) header.isUsable = false;
    },
    "time": () => clock.advance(10),
    "expiry": () => {
      clock.advance(10);
      proposals.expire(clock.monotonicMs());
    },
    "full quorum": () => node.lacksRoom = true,
    "full log": () => {
      const [first] = undecided.splice(random.below(undecided.length + 1));
      if (first !== undefined) proposals.refused(first.index, failure);
    },
    "snapshot": () => {
      if (undecided.shift() !== undefined) proposals.passed(++node.commitIndex);
    },
    "commit": () => {
      const entry = undecided.shift();
      if (entry === undefined) return;
      node.commitIndex++;
      const count = new DataView(entry.payload.buffer, entry.payload.byteOffset).getUint32(0, true);
      proposals.applied(entry, numbersTo(count).map(String));
    },
  };
  const history: string[] = [];
  const step = async (name: string): Promise<void> => {
    history.push(name);
    events[name]();
    proposals.startNext();
    node.lacksRoom = false;
    const requestedCount = headerCount;
    waitingCount++;
    Promise.resolve(proposals.whenCaughtUp(Infinity)).then(() => {
      releasedNumber = Math.max(releasedNumber, requestedCount);
      waitingCount--;
    });
    await clock.yield();
    ok(
      undecided.every(({ headerNumber }) => headerNumber > releasedNumber),
      `A reader was released early after: ${history}`,
    );
  };

  const enabled = ["proposal", "header", ...drawSubset(random.fork("events"), Object.keys(events))];
  for (let count = 0; count < 30; count++) await step(drawOne(random, enabled));
  for (let count = 0; count < 200 && waitingCount > 0; count++) {
    for (const name of ["header", "commit", "time"]) await step(name);
  }
  equal(waitingCount, 0, `A caller still waits after: ${history}`);
  deepEqual([proposals.waitingBytes, group.crashes], [0, []]);
}

// Guarantee: CON-1
Deno.test(
  "whenCaughtUp() waits for all earlier entries, however and in whatever order batches end",
  withShare({ few: 200, sweep: 2_000 }, async (share) => {
    for (const seed of share.of(numbersTo(20_000))) await explore(new SeededRandom(seed));
  }),
);
