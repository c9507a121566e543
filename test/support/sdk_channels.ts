import { ClientChannels } from "../../src/server/gateway/client_channels.ts";
import { PLAIN } from "../../src/protocol/plain/protocol.ts";
import { decodeCall } from "../../src/protocol/sdk/to_commands.ts";
import { payloadOf, SDK } from "../../src/protocol/sdk/protocol.ts";

/** Tests read the publications of a plain sink as they were sent. */
const BARE = { ...PLAIN, channels: SDK.channels };

/** The channels of an SDK client without a socket. Takes requests and gives replies as the SDK's frames have them. */
export class SdkChannels extends ClientChannels {
  constructor(parts, authorize, connectionId, sink, ...rest) {
    super(
      parts,
      authorize,
      parts.connections.of(connectionId, Object.assign(sink, { protocol: sink.protocol ?? BARE })),
      ...rest,
    );
  }

  answer({ topic, data, sender, number }) {
    const call = decodeCall(topic, data);
    if (call.kind === "invalid") return Promise.reject(call.error);
    const answered = call.kind === "publish"
      ? this.publish(call, data.length, { sender, number })
      : super.answer(call, data.length);
    return answered.then((result) =>
      result.kind === "failed" ? Promise.reject(result.error) : payloadOf(result)
    );
  }
}
