/**
 * Loads @cloudamqp/amqp-client (AMQP 0-9-1), which only nodes that use RabbitMQ need. Imports only the
 * package's protocol code, which opens no sockets and therefore loads on every runtime.
 */
import { orFromNpm } from "./npm_package.ts";

type BaseClientModule = typeof import("@cloudamqp/amqp-client/amqp-base-client");
type ViewModule = typeof import("@cloudamqp/amqp-client/amqp-view");
export type AmqpModule = Pick<BaseClientModule, "AMQPBaseClient"> & Pick<ViewModule, "AMQPView">;

export type AmqpView = InstanceType<AmqpModule["AMQPView"]>;
export type AmqpChannel = Awaited<ReturnType<InstanceType<AmqpModule["AMQPBaseClient"]>["channel"]>>;

/** Loads @cloudamqp/amqp-client. Rejects with `unsupported` if it is not installed. */
export async function loadAmqp(): Promise<AmqpModule> {
  try {
    const { AMQPBaseClient } = await import("@cloudamqp/amqp-client/amqp-base-client");
    const { AMQPView } = await import("@cloudamqp/amqp-client/amqp-view");
    return { AMQPBaseClient, AMQPView };
  } catch (thrown) {
    const { AMQPBaseClient } = await orFromNpm<BaseClientModule>(
      "@cloudamqp/amqp-client@^4.1.1/amqp-base-client",
    )(thrown);
    const { AMQPView } = await orFromNpm<ViewModule>("@cloudamqp/amqp-client@^4.1.1/amqp-view")(thrown);
    return { AMQPBaseClient, AMQPView };
  }
}
