import { deepEqual, equal, rejects } from "node:assert/strict";
import { PeerChannel } from "../../../consensus/peers/channel.ts";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/peers/protocol.ts";
import {
  decodePacket,
  encodePacket,
  isPacket,
  packetTypes,
} from "../../../consensus/peers/relay_wire.ts";
import type { TransportHandler } from "../../../consensus/peers/transport.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { numbersTo } from "../../support/share.ts";
import { SimNetwork, type SimTransport } from "../../sim/cluster/sim_network.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";

interface Process {
  readonly channel: PeerChannel;
  readonly transport: SimTransport;
  /** Such as `up 2`. */
  readonly events: string[];
  /** The first byte of each call that it has handled. */
  readonly handled: number[];
}

/** Long enough for a cut to close its connection, and for a tunnel to replace it. */
const relayedMs = 3_500;

/** Channels on a simulated network. A call of `echo` is answered after as many seconds as its second byte says. */
class Mesh {
  readonly scheduler = new Scheduler();
  readonly clock = new SimClock(this.scheduler);
  readonly random = new SeededRandom(1);
  readonly network = new SimNetwork(this.scheduler, this.random.fork("network"));
  readonly at: Record<number, Process> = {};
  readonly handlers: Record<number, TransportHandler> = {};
  readonly peers: readonly { readonly nodeId: number; readonly address: string }[];

  constructor(versions: readonly number[] = Array(3).fill(protocolVersionMax)) {
    this.peers = numbersTo(versions.length).map((nodeId) => ({ nodeId, address: `n${nodeId}` }));
    versions.forEach((version, place) => this.start(place + 1, version));
  }

  start(nodeId: number, protocolVersion = protocolVersionMax): void {
    this.at[nodeId]?.transport.kill();
    const { clock, random, network } = this;
    const transport = network.transport(`n${nodeId}`, {
      protocolVersion,
      whenRunning: (run) => run(),
    });
    const start = transport.start.bind(transport);
    transport.start = (handler) => start(this.handlers[nodeId] = handler);
    const channel = new PeerChannel({ transport, clock, random, logger: silentLogger });
    const { events, handled } = this.at[nodeId] = {
      channel,
      transport,
      events: [],
      handled: [],
    } as Process;
    channel.onPeer({
      up: (id) => (events.push(`up ${id}`), channel.ping(id)),
      down: (id) => events.push(`down ${id}`),
    });
    channel.handle("echo", async (source, body) => {
      handled.push(body[0]);
      if (body[1] > 0) await clock.sleep(1_000 * body[1]);
      return Uint8Array.of(source, body[0]);
    });
    void channel.start();
    channel.identify({ nodeId, clusterId: "c" });
    channel.setPeers(this.peers.filter((peer) => peer.nodeId !== nodeId));
  }

  /** Cuts links, waits for their tunnels, and forgets the events so far. */
  async cut(...links: readonly (readonly [number, number])[]): Promise<void> {
    await this.scheduler.run(200);
    for (const [one, other] of links) {
      this.network.cuts.add(`n${one}>n${other}`).add(`n${other}>n${one}`);
    }
    await this.scheduler.run(relayedMs);
    for (const { events } of Object.values(this.at)) events.length = 0;
  }

  echo([from, to]: readonly [number, number], body: readonly number[]): Promise<number[]> {
    const options = { deadlineMs: this.clock.monotonicMs() + 60_000 };
    const answer = this.at[from].channel.call(to, "echo", Uint8Array.from(body), options)
      .then((bytes) => [...bytes]);
    answer.catch(() => {});
    return answer;
  }
}

Deno.test("relayed calls name their caller and run once, although frames are duplicated and reordered", async () => {
  const mesh = new Mesh();
  Object.assign(mesh.network.weather, { doubleShare: 2, spreadMs: 50 });
  await mesh.cut([1, 3]);
  for (const [from, to] of [[1, 3], [3, 1]]) {
    deepEqual(mesh.at[from].channel.relaysTo(to), [2]);
    equal(mesh.at[from].channel.protocolOf(to), protocolVersionMax);
    const numbers = numbersTo(30);
    for (const number of numbers) {
      deepEqual(await mesh.scheduler.until(mesh.echo([from, to], [number]), 1_000), [from, number]);
    }
    await mesh.scheduler.run(500);
    deepEqual(mesh.at[to].handled, numbers);
    deepEqual(mesh.at[to].events, []);
  }
  deepEqual(mesh.at[2].handled, []);
});

Deno.test("a tunnel crosses several relays", async () => {
  const mesh = new Mesh(Array(5).fill(protocolVersionMax));
  // The chain is 3, 1, 5, 2, 4.
  await mesh.cut([3, 5], [3, 2], [3, 4], [1, 2], [1, 4], [5, 4]);
  deepEqual(mesh.at[3].channel.relaysTo(4), [1, 5, 2]);
  deepEqual(await mesh.scheduler.until(mesh.echo([4, 3], [7]), 100), [4, 7]);
});

Deno.test("a tunnel moves to another relay when its own dies or falls silent", async () => {
  for (const isSilent of [false, true]) {
    const mesh = new Mesh(Array(4).fill(protocolVersionMax));
    await mesh.cut([1, 2]);
    const [relay] = mesh.at[1].channel.relaysTo(2);
    if (!isSilent) mesh.at[relay].transport.kill();
    else mesh.network.tap = (frame, { source }) => source === relay ? [] : [{ frame, lateMs: 0 }];
    await mesh.scheduler.run(relayedMs);
    deepEqual(mesh.at[2].channel.relaysTo(1), [7 - relay]);
    deepEqual(await mesh.scheduler.until(mesh.echo([1, 2], [7]), 100), [1, 7]);
  }
});

Deno.test("the death of a relayed peer fails its open calls, and leaves it disconnected", async () => {
  const mesh = new Mesh();
  await mesh.cut([1, 3]);
  const open = mesh.echo([1, 3], [7, 30]);
  await mesh.scheduler.run(10);
  mesh.at[3].transport.kill();
  await rejects(mesh.scheduler.until(open, 500), { code: "outcome_unknown" });
  await mesh.scheduler.run(10_000);
  deepEqual(mesh.at[1].events, ["down 3"]);
});

Deno.test("no tunnel leads to a member of an unsupported protocol", async () => {
  for (const older of [1, 3]) {
    for (const version of [protocolVersionMin - 1, protocolVersionMin]) {
      const mesh = new Mesh(numbersTo(3).map((id) => id === older ? version : protocolVersionMax));
      await mesh.cut([1, 3]);
      equal(mesh.at[4 - older].channel.isConnected(older), version === protocolVersionMin);
    }
  }
});

Deno.test("a restart of a relayed peer is a new connection, also if it returns on the direct link", async () => {
  for (const [restarted, other] of [[1, 3], [3, 1]]) {
    for (const isDirect of [false, true]) {
      const mesh = new Mesh();
      await mesh.cut([1, 3]);
      const open = mesh.echo([other, restarted], [7, 30]);
      await mesh.scheduler.run(10);
      if (isDirect) {
        // The relay's notices are lost.
        mesh.network.tap = (frame) => isPacket(frame) ? [] : [{ frame, lateMs: 0 }];
        mesh.network.heal();
      }
      mesh.start(restarted);
      await rejects(mesh.scheduler.until(open, 500), { code: "outcome_unknown" });
      await mesh.scheduler.run(2_000);
      deepEqual(mesh.at[other].events, [`down ${restarted}`, `up ${restarted}`]);
      deepEqual(mesh.at[restarted].handled, []);
      deepEqual(await mesh.scheduler.until(mesh.echo([other, restarted], [8]), 100), [other, 8]);
    }
  }
});

Deno.test("a repaired link takes over without ending open calls, and the relay falls idle", async () => {
  const mesh = new Mesh();
  await mesh.cut([1, 3]);
  const open = Promise.all([mesh.echo([1, 3], [7, 8]), mesh.echo([3, 1], [8, 8])]);
  mesh.network.heal();
  deepEqual(await mesh.scheduler.until(open, 9_000), [[1, 7], [3, 8]]);
  deepEqual([mesh.at[1].events, mesh.at[3].events], [[], []]);
  const { sentCount } = mesh.network;
  await mesh.scheduler.run(10_000);
  equal(mesh.network.sentCount, sentCount);
});

Deno.test("a link that connects and then loses frames in one direction never takes over", async () => {
  for (const [from, to] of [[1, 3], [3, 1]]) {
    const mesh = new Mesh();
    await mesh.cut([1, 3]);
    mesh.network.tap = (frame, { source, target }) =>
      source === from && target === to ? [] : [{ frame, lateMs: 0 }];
    mesh.network.heal();
    for (const number of numbersTo(10)) {
      await mesh.scheduler.run(2_500);
      deepEqual(await mesh.scheduler.until(mesh.echo([from, to], [number]), 100), [from, number]);
      mesh.at[1].transport.lost(mesh.at[3].transport);
      mesh.at[3].transport.lost(mesh.at[1].transport);
    }
    deepEqual([mesh.at[1].events, mesh.at[3].events], [[], []]);
  }
});

Deno.test("a link that loses only large frames never takes over", async () => {
  for (const [from, to] of [[1, 3], [3, 1]]) {
    const mesh = new Mesh();
    await mesh.cut([1, 3]);
    mesh.network.tap = (frame, { source, target }) =>
      source === from && target === to && frame.length > 8_000 ? [] : [{ frame, lateMs: 0 }];
    mesh.network.heal();
    await mesh.scheduler.run(10_000);
    const large = [7, ...Array(20_000).fill(0)];
    deepEqual(await mesh.scheduler.until(mesh.echo([from, to], large), 100), [from, 7]);
    deepEqual(mesh.at[from].channel.relaysTo(to), [2]);
  }
});

for (const lane of ["bulk", "control"]) {
  Deno.test(`a brief loss of a ${lane} connection on any hop fails the open calls of both ends`, async () => {
    for (const [one, other] of [[1, 2], [2, 3], [3, 4]]) {
      const mesh = new Mesh(Array(4).fill(protocolVersionMax));
      await mesh.cut([1, 3], [1, 4], [2, 4]);
      await mesh.scheduler.run(1_000);
      const open = [mesh.echo([1, 4], [7, 30]), mesh.echo([4, 1], [7, 30])];
      await mesh.scheduler.run(10);
      for (const [here, there] of [[one, other], [other, one]]) {
        const handler = mesh.handlers[here];
        if (lane === "bulk") handler.bulkLost?.(there);
        else handler.peerDown(there), handler.peerUp(there);
      }
      for (const call of open) {
        await rejects(mesh.scheduler.until(call, 500), { code: "outcome_unknown" });
      }
      await mesh.scheduler.run(1_000);
      deepEqual(await mesh.scheduler.until(mesh.echo([1, 4], [8]), 100), [1, 8]);
    }
  });
}

Deno.test("a tunnel that ends on one side during a takeover fails the other side's open calls", async () => {
  const mesh = new Mesh();
  await mesh.cut([1, 3]);
  // Node 3 gets no pongs on the direct link, so it stays in the tunnel.
  mesh.network.tap = (frame, { source, target }) =>
    source === 1 && target === 3 && isPacket(frame) && decodePacket(frame).type === packetTypes.pong
      ? []
      : [{ frame, lateMs: 0 }];
  const open = mesh.echo([1, 3], [7, 30]);
  mesh.network.heal();
  await mesh.scheduler.run(6_000);
  mesh.at[2].transport.kill();
  await rejects(mesh.scheduler.until(open, 500), { code: "outcome_unknown" });
  deepEqual([mesh.at[1].events, mesh.at[3].events], [["down 2"], ["down 2", "down 1", "up 1"]]);
});

Deno.test("the losses of a former relay fail no calls", async () => {
  const mesh = new Mesh();
  await mesh.cut([1, 3]);
  mesh.network.heal();
  await mesh.scheduler.run(10_000);
  const open = mesh.echo([1, 3], [7, 1]);
  mesh.handlers[2].bulkLost?.(3);
  mesh.handlers[2].peerDown(3);
  deepEqual(await mesh.scheduler.until(open, 2_000), [1, 7]);
});

Deno.test("a removed member loses its tunnel and gets no other", async () => {
  for (const [remover, removed] of [[1, 3], [3, 1]]) {
    const mesh = new Mesh();
    await mesh.cut([1, 3]);
    mesh.at[remover].channel.setPeers([mesh.peers[1]], [removed]);
    await mesh.scheduler.run(10_000);
    deepEqual(mesh.at[remover].events, [`down ${removed}`]);
    deepEqual(mesh.at[removed].events, [`down ${remover}`]);
  }
});

Deno.test("malformed packets are counted and disturb no tunnel", async () => {
  const mesh = new Mesh();
  await mesh.cut([1, 3]);
  const packet = { type: packetTypes.open, id: 1, route: [1, 2, 3] };
  const frames = [
    encodePacket(packet),
    encodePacket(packet).subarray(0, 9),
    ...[[], [1, 3], [3, 2], [2, 3, 2]].map((route) => encodePacket({ ...packet, route })),
  ];
  for (const frame of frames) mesh.at[2].transport.send(3, frame, "control");
  await mesh.scheduler.run(1_000);
  equal(mesh.at[3].channel.statistics().malformedFrameCount, frames.length);
  deepEqual(mesh.at[3].events, []);
});
