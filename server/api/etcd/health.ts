/**
 * gRPC's Health service. As in etcd, it needs no token, and knows only the empty name, which stands for the server.
 *
 * @module
 */
import { traits } from "../../requests/exchange/route_traits.ts";
import { roleRefusal } from "../../node/mod.ts";
import type { Call, Method } from "./call.ts";
import { probe } from "./cluster.ts";
import { Grpc, statusError } from "./errors.ts";
import type { LeaderMonitor } from "./leader_monitor.ts";
import { MessageStream } from "./stream.ts";
import type { StreamLimits } from "./stream_limits.ts";

interface HealthCheckRequest {
  readonly service: string;
}

const ServingStatus = { serving: 1, notServing: 2, serviceUnknown: 3 } as const;

const probing = {
  paths: [],
  traits: traits.localUnaudited,
  isOpen: true,
  isNeverShed: true,
} as const;

/** Returns the methods of the Health service. */
export function healthMethods(monitor: LeaderMonitor, limits: StreamLimits): readonly Method[] {
  return [{
    ...probing,
    name: "grpc.health.v1.Health/Check",
    operation: "etcdHealthCheck",
    async handle(call) {
      const { service } = await call.read<HealthCheckRequest>("HealthCheckRequest");
      if (service !== "") throw statusError("not_found", [Grpc.notFound, "unknown service"]);
      const isServing = !monitor.lacks("all") && (await probe(call.exchange)).failure === undefined;
      const status = isServing ? ServingStatus.serving : ServingStatus.notServing;
      return call.answer("HealthCheckResponse", { status });
    },
  }, {
    ...probing,
    name: "grpc.health.v1.Health/Watch",
    operation: "etcdHealthWatch",
    lifetime: "stream",
    handle(call: Call) {
      const stream = new MessageStream(call, "stream");
      limits.admit(call, stream, "probes");
      let sent: number | undefined;
      const report = (status: number): void => {
        if (status !== sent) stream.send("HealthCheckResponse", { status: sent = status });
      };
      const update = (): void => {
        const isServing = !monitor.lacks("all") &&
          roleRefusal(call.exchange.context.database.role, "etcdHealth") === undefined;
        report(isServing ? ServingStatus.serving : ServingStatus.notServing);
      };
      return stream.open<HealthCheckRequest>("HealthCheckRequest", ({ service }) => {
        if (sent !== undefined) return Promise.resolve();
        if (service === "") {
          update();
          monitor.observe(update, stream.ended);
        } else report(ServingStatus.serviceUnknown);
        return Promise.resolve();
      }, () => sent ?? stream.finish());
    },
  }];
}
