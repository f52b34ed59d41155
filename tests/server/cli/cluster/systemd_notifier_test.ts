import { equal, fail, match } from "node:assert/strict";
import { SystemdNotifier } from "../../../../server/cli/cluster/systemd_notifier.ts";

const onLinux = { ignore: Deno.build.os !== "linux" };

Deno.test("SystemdNotifier sends each new status, on one line", onLinux, async () => {
  const name = `ankylo-${crypto.randomUUID()}`;
  const socket = Deno.listenDatagram({ transport: "unixpacket", path: `\0${name}` });
  try {
    const notifier = new SystemdNotifier({ environment: () => `@${name}`, writeError: fail });
    await Promise.all(["a\nb", "a\nb", "c"].map((status) => notifier.started(status)));
    for (const status of ["a b", "c"]) {
      const [message] = await socket.receive();
      equal(new TextDecoder().decode(message), `READY=1\nSTATUS=${status}`);
    }
  } finally {
    socket.close();
  }
});

Deno.test("SystemdNotifier only warns if the socket is gone", onLinux, async () => {
  let stderr = "";
  await new SystemdNotifier({
    environment: () => `@ankylo-${crypto.randomUUID()}`,
    writeError: (text) => stderr += text,
  }).started("up");
  match(stderr, /^warning: cannot notify systemd/);
});
