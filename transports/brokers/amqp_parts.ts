/**
 * Checks that the installed @cloudamqp/amqp-client still has the private parts that `amqp_client.ts` uses. A minor
 * release of the package may change them.
 */
import type { AmqpModule } from "../../src/lib/runtime/packages/amqp.ts";
import { FlotillaError, reasonOf } from "../../src/lib/errors.ts";

const REMEDY = 'run npm install "@cloudamqp/amqp-client@4.1.1"';
/** The frame `connection.open-ok`, which ends a login (AMQP 0-9-1, section 2.2.4). */
const OPEN_OK = [1, 0, 0, 0, 0, 0, 5, 0, 10, 0, 41, 0, 0xce];

/**
 * Returns a warning if a part is missing that only saves memory, and otherwise undefined.
 *
 * @throws FlotillaError `unsupported` if a necessary part is missing.
 */
export function checkAmqpParts({ AMQPBaseClient, AMQPView }: AmqpModule): string | undefined {
  class Probe extends AMQPBaseClient {
    override connect(): Promise<this> {
      return Promise.resolve(this);
    }

    override async send(): Promise<void> {}

    override closeSocket(): void {}

    /** Returns the name of a necessary part that is missing. */
    missing(): string | undefined {
      if (typeof this.parseFrames !== "function") return "parseFrames";
      if (typeof this.channels?.[0]?.setClosed !== "function") return "setClosed";
      let isConnected = false;
      this.connectPromise = [() => isConnected = true, () => {}];
      this.parseFrames(new AMQPView(Uint8Array.from(OPEN_OK).buffer));
      return isConnected ? undefined : "connectPromise";
    }
  }

  let fault: string;
  try {
    const probe = new Probe("/", "", "");
    const missing = probe.missing();
    if (missing === undefined) {
      return "bufferPool" in probe && Array.isArray(probe.bufferPool)
        ? undefined
        : `the installed @cloudamqp/amqp-client has no bufferPool, so bursts may take much more memory: ${REMEDY}`;
    }
    fault = `it has no ${missing}`;
  } catch (thrown) {
    fault = reasonOf(thrown);
  }
  throw new FlotillaError(
    "unsupported",
    `cannot use the installed @cloudamqp/amqp-client (${fault}): ${REMEDY}`,
  );
}
