/**
 * The numbers of HTTP/2 (RFC 9113), all of which appear on the wire, and the rules for a frame's head.
 *
 * @module
 */

/** The types of frames. Others are ignored. */
export const FrameType = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

/** The flags of frames. */
export const Flag = { endStream: 1, ack: 1, endHeaders: 4, padded: 8, priority: 32 } as const;

/** The identifiers in a SETTINGS frame. */
export const Setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

/** The codes of RST_STREAM and GOAWAY. */
export const ErrorCode = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  compression: 9,
  enhanceYourCalm: 11,
} as const;

/** The first bytes from a client. */
export const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/** The length, type, flags and stream of a frame. */
export const headSizeBytes = 9;
/** The protocol's default, which this server keeps in both directions. */
export const payloadSizeBytesMax = 16_384;
/** The size of a flow-control window until it is changed. */
export const windowBytesDefault = 65_535;
/** The largest flow-control window. */
export const windowBytesMax = 0x7fff_ffff;

/** A fault of the client that ends its connection. The message is sent in GOAWAY. */
export class ConnectionError extends Error {
  readonly code: number;

  constructor(code: keyof typeof ErrorCode, message: string) {
    super(message);
    this.code = ErrorCode[code];
  }
}

/** Checks the stream and the length of a frame against its type. @throws {ConnectionError} */
export function checkHead(type: number, id: number, length: number): void {
  if (length > payloadSizeBytesMax || !isLengthValid(type, length)) {
    throw new ConnectionError("frameSize", `a frame of type ${type} has ${length} bytes`);
  }
  if (type > FrameType.continuation || type === FrameType.windowUpdate) return;
  const isForConnection = type === FrameType.settings || type === FrameType.ping ||
    type === FrameType.goAway;
  if (isForConnection !== (id === 0) || type === FrameType.pushPromise) {
    throw new ConnectionError("protocol", `a frame of type ${type} is on stream ${id}`);
  }
}

/** Reads a stream's ID or a window's increment, without the reserved bit. */
export function readUint31(bytes: Uint8Array, at: number): number {
  return (bytes[at] & 0x7f) << 24 | bytes[at + 1] << 16 | bytes[at + 2] << 8 | bytes[at + 3];
}

function isLengthValid(type: number, length: number): boolean {
  switch (type) {
    case FrameType.priority:
      return length === 5;
    case FrameType.reset:
    case FrameType.windowUpdate:
      return length === 4;
    case FrameType.settings:
      return length % 6 === 0;
    case FrameType.ping:
      return length === 8;
    case FrameType.goAway:
      return length >= 8;
    default:
      return true;
  }
}
