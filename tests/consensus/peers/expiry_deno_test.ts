import { equal, match, rejects } from "node:assert/strict";
import type { LogFields } from "../../../storage/env/mod.ts";
import { authority, issue } from "../../support/certificate_authority.ts";
import { hasOpenssl } from "../../support/certificates.ts";
import { introduce, type TcpNode, tcpNode, until } from "./tcp_fixture.ts";

function ask(from: TcpNode, to: TcpNode): Promise<Uint8Array> {
  const deadlineMs = performance.now() + 600_000;
  return from.transport.ask(to.transport.address, new Uint8Array(1), { deadlineMs });
}

Deno.test({
  name: "TcpTransport names an expired certificate on either side, and only an expired one",
  ignore: !hasOpenssl,
  fn: async () => {
    const issuer = await authority("ca");
    const reasons: string[] = [];
    const log = (_level: string, _event: string, fields?: LogFields): void =>
      void reasons.push(String(fields?.reason));
    const tls = await issue("node", { issuer });
    const ended = await issue("node", { issuer, to: -1 });
    const expired = await tcpNode(1, { tls: ended, logger: { log } });
    const valid = await tcpNode(2, { tls });
    const foreign = await tcpNode(3, {
      tls: await issue("node", { issuer: await authority("b") }),
    });
    await rejects(ask(valid, expired), /its certificate expired at 2/);
    await until(() => reasons.some((reason) => /this node's certificate expired at/.test(reason)));
    await rejects(ask(expired, valid), /this node's certificate expired at 2/);
    await rejects(ask(valid, foreign), ({ message }: Error) => !/expired/i.test(message));

    // The valid node does not dial, so it has to ask for the certificate.
    introduce([expired, valid]);
    await until(() => valid.transport.whyCertificateInvalid(1) !== undefined);
    match(valid.transport.whyDisconnected(1) ?? "", /^its certificate expired at/);
    equal(valid.handler.up.size, 0);
    expired.transport.renewTls(tls);
    await until(() => valid.handler.up.has(1));
    equal(valid.transport.whyCertificateInvalid(1), undefined);
    await Promise.all([expired, valid, foreign].map(({ transport }) => transport.close()));
  },
});
