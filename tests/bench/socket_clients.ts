/**
 * Puts and gets over TLS sockets: HTTP/1.1 for Ankylo, and gRPC for etcd.
 *
 * A request never waits for an earlier response. Buffers are reused, because the garbage of `fetch`
 * or of a gRPC library would add the generator's collections to the measured latency.
 *
 * @module
 */
import { grpcFrame, putRequest } from "./grpc_messages.ts";
import {
  type Frame,
  frameFlags,
  frameTypes,
  headerBlock,
  readFrames,
  writeFrame,
} from "./http2_frames.ts";
import { writeAll } from "./load_generator.ts";
import { answerReader, keyText, requestMaker, valueText } from "./protocols.ts";

/** Sends a request, and resolves with whether it succeeded. A get of a missing key fails. */
export type Send = (kind: "put" | "get", keyNumber: number) => Promise<boolean>;

/** Options of a client. */
export interface ClientOptions {
  readonly port: number;
  /** The server's CA, and the application's token. */
  readonly ca: string;
  readonly token: string;
  readonly valueSizeBytes: number;
  readonly inFlightCountMax: number;
}

const initialConnectionCount = 256;
/** An upper bound for the frames of one call, apart from its value. */
const callOverheadBytes = 512;
const encoder = new TextEncoder();

/** Returns a client with one request per connection. It opens another if all are busy. */
export async function connectAnkylo(options: ClientOptions): Promise<Send> {
  const { token, valueSizeBytes } = options;
  const open = async () => ({
    socket: await connect(options, "http/1.1"),
    put: requestMaker("ankylo", { kind: "put", valueSizeBytes }, token),
    get: requestMaker("ankylo", { kind: "get" }, token),
    reader: answerReader("ankylo"),
    buffer: new Uint8Array(8_192),
  });
  const idle = await Array.fromAsync({ length: initialConnectionCount }, open);
  return async (kind, keyNumber) => {
    // The longest idle one, so that none reaches the server's idle timeout.
    const connection = idle.shift() ?? await open();
    const { socket, reader, buffer } = connection;
    await writeAll(socket, connection[kind](keyNumber));
    for (let sizeBytes; (sizeBytes = await socket.read(buffer)) !== null;) {
      if (!reader.take(buffer.subarray(0, sizeBytes))) continue;
      idle.push(connection);
      return reader.isSuccess;
    }
    socket.close();
    return false;
  };
}

/** Returns a client that multiplexes all calls over one connection, as etcd's own client does. */
export async function connectEtcd(options: ClientOptions): Promise<Send> {
  const socket = await connect(options, "h2");
  await writeAll(socket, encoder.encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
  const connection = new EtcdConnection(socket, options);
  return (kind, keyNumber) => connection.send(kind, keyNumber);
}

/** Opens a TLS connection for an ALPN protocol. */
export async function connect(
  { port, ca }: Pick<ClientOptions, "port" | "ca">,
  protocol: string,
): Promise<Deno.Conn> {
  const hostname = "127.0.0.1";
  const socket = await Deno.connect({ hostname, port });
  socket.setNoDelay(true);
  const secured = await Deno.startTls(socket, {
    hostname,
    caCerts: [ca],
    alpnProtocols: [protocol],
  });
  await secured.handshake();
  return secured;
}

interface Call {
  /** Bytes that a successful response still has to bring. A gRPC error has no message. */
  missingBytes: number;
  resolve(isSuccess: boolean): void;
}

interface Method {
  readonly headers: Uint8Array;
  readonly message: Uint8Array;
  /** The key within `message`. */
  readonly key: Uint8Array;
  readonly responseSizeBytesMin: number;
}

/** Does not wait for the server's flow control window, which etcd does not enforce per connection. */
class EtcdConnection {
  readonly #socket: Deno.Conn;
  readonly #methods: Readonly<Record<"put" | "get", Method>>;
  readonly #calls = new Map<number, Call>();
  /** Frames collect in one buffer while the other is being written. */
  #collecting: Uint8Array;
  #spare: Uint8Array;
  #collectedBytes = 0;
  #isWriting = false;
  #isClosed = false;
  #nextStreamId = 1;

  constructor(socket: Deno.Conn, { token, valueSizeBytes, inFlightCountMax }: ClientOptions) {
    this.#socket = socket;
    const key = encoder.encode(keyText(0));
    this.#methods = {
      put: methodOf("Put", putRequest(keyText(0), valueText(valueSizeBytes)), {
        token,
        responseSizeBytesMin: 1,
      }),
      // Only field 1, the key. With an empty field 2, etcd would read to the end of the key space.
      get: methodOf("Range", Uint8Array.of(1 << 3 | 2, key.length, ...key), {
        token,
        responseSizeBytesMin: valueSizeBytes,
      }),
    };
    this.#collecting = new Uint8Array(inFlightCountMax * (valueSizeBytes + callOverheadBytes));
    this.#spare = new Uint8Array(this.#collecting.length);
    this.#add({ type: frameTypes.settings, flags: 0, streamId: 0, payload: new Uint8Array() });
    // Nearly 2 GiB, which is enough for all responses of a run.
    const increment = Uint8Array.of(0x7f, 0, 0, 0);
    this.#add({ type: frameTypes.windowUpdate, flags: 0, streamId: 0, payload: increment });
    this.#flush();
    this.#read().then(() => this.#close(), () => this.#close());
  }

  send(kind: "put" | "get", keyNumber: number): Promise<boolean> {
    if (this.#isClosed) return Promise.resolve(false);
    const { headers, message, key, responseSizeBytesMin } = this.#methods[kind];
    const streamId = this.#nextStreamId;
    this.#nextStreamId += 2;
    encoder.encodeInto(keyText(keyNumber), key);
    const { endHeaders, endStream } = frameFlags;
    this.#add({ type: frameTypes.headers, flags: endHeaders, streamId, payload: headers });
    this.#add({ type: frameTypes.data, flags: endStream, streamId, payload: message });
    this.#flush();
    return new Promise((resolve) =>
      this.#calls.set(streamId, { missingBytes: responseSizeBytesMin, resolve })
    );
  }

  #add(frame: Frame): void {
    this.#collectedBytes = writeFrame(this.#collecting, this.#collectedBytes, frame);
  }

  #flush(): void {
    if (this.#isWriting || this.#collectedBytes === 0) return;
    const bytes = this.#collecting.subarray(0, this.#collectedBytes);
    [this.#collecting, this.#spare] = [this.#spare, this.#collecting];
    this.#collectedBytes = 0;
    this.#isWriting = true;
    writeAll(this.#socket, bytes).then(() => {
      this.#isWriting = false;
      this.#flush();
    }, () => this.#close());
  }

  async #read(): Promise<void> {
    // Frames have at most 16 KiB.
    const buffer = new Uint8Array(262_144);
    const onFrame = (frame: Frame): void => this.#receive(frame);
    let end = 0;
    for (let sizeBytes; (sizeBytes = await this.#socket.read(buffer.subarray(end))) !== null;) {
      end += sizeBytes;
      const consumedBytes = readFrames(buffer.subarray(0, end), onFrame);
      buffer.copyWithin(0, consumedBytes, end);
      end -= consumedBytes;
    }
  }

  #receive({ type, flags, streamId, payload }: Frame): void {
    if (type === frameTypes.settings || type === frameTypes.ping) {
      if (flags & frameFlags.acknowledge) return;
      const echo = type === frameTypes.ping ? payload : new Uint8Array();
      this.#add({ type, flags: frameFlags.acknowledge, streamId, payload: echo });
      return this.#flush();
    }
    const call = this.#calls.get(streamId);
    if (call === undefined) return;
    if (type === frameTypes.data) call.missingBytes -= payload.length;
    if (type !== frameTypes.reset && !(flags & frameFlags.endStream)) return;
    this.#calls.delete(streamId);
    call.resolve(type !== frameTypes.reset && call.missingBytes <= 0);
  }

  #close(): void {
    this.#isClosed = true;
    for (const call of this.#calls.values()) call.resolve(false);
    this.#calls.clear();
  }
}

function methodOf(
  name: string,
  request: Uint8Array,
  { token, responseSizeBytesMin }: { token: string; responseSizeBytesMin: number },
): Method {
  const message = grpcFrame(request);
  // After the gRPC prefix, and the tag and length of field 1.
  const keyOffset = 7;
  return {
    headers: headerBlock({
      ":method": "POST",
      ":scheme": "https",
      ":path": `/etcdserverpb.KV/${name}`,
      ":authority": "localhost",
      "content-type": "application/grpc",
      "te": "trailers",
      token,
    }),
    message,
    key: message.subarray(keyOffset, keyOffset + keyText(0).length),
    responseSizeBytesMin,
  };
}
