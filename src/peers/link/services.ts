import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { DownReason, Lane, LinkService, Session } from "./contract.ts";

/**
 * Calls the registered services. If a service throws an error, the error is logged and the other services are
 * still called.
 */
export class Services {
  readonly #logger: Logger;
  readonly #byPort = new Map<number, LinkService>();
  /** While `up()` runs: the new session, and how many services have been told about it so far. */
  #starting: { readonly session: Session; called: number } | undefined;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Registers a service. Returns false if another service has the port. */
  add(port: number, service: LinkService): boolean {
    if (this.#byPort.has(port)) return false;
    this.#byPort.set(port, service);
    return true;
  }

  /** Returns the service of `port`. Throws `malformed` if there is none. */
  at(port: number): LinkService {
    const service = this.#byPort.get(port);
    if (service === undefined) {
      throw new FlotillaError("malformed", `no service is registered for link port ${shown(port)}`);
    }
    return service;
  }

  /**
   * Passes each service to `call`, and skips the remaining services if the session ends. Returns false if a
   * service threw an error.
   */
  tell(
    session: Session,
    call: (service: LinkService) => void,
    services: Iterable<LinkService> = this.#byPort.values(),
  ): boolean {
    let accepted = true;
    for (const service of services) {
      if (session.live && !this.#guarded(session, () => call(service))) accepted = false;
    }
    return accepted;
  }

  /**
   * Announces that a lane has room again. Starts with the service after `filledBy`, the port that filled the
   * lane, so that a busy service cannot starve the others. Returns false if a service threw an error.
   */
  writable(session: Session, lane: Lane, filledBy: number): boolean {
    const services = [...this.#byPort.values()];
    const first = [...this.#byPort.keys()].indexOf(filledBy) + 1;
    const rotated = [...services.slice(first), ...services.slice(0, first)];
    return this.tell(session, (service) => service.writable?.(session, lane), rotated);
  }

  /** Announces a new session to the services. Returns false if a service threw an error. */
  up(session: Session): boolean {
    const starting = this.#starting = { session, called: 0 };
    const accepted = this.tell(session, (service) => {
      starting.called++;
      service.up?.(session);
    });
    this.#starting = undefined;
    return accepted;
  }

  /** Reports the end of a session to every service that was notified of its start. */
  down(session: Session, reason: DownReason, silentMs: number): void {
    // A service can end the session inside its `up()`. The services after it then got no `up()`, so they get
    // no `down()`.
    const called = this.#starting?.session === session ? this.#starting.called : this.#byPort.size;
    for (const service of [...this.#byPort.values()].slice(0, called)) {
      this.#guarded(session, () => service.down?.(session, reason, silentMs));
    }
  }

  #guarded(session: Session, call: () => void): boolean {
    try {
      call();
      return true;
    } catch (thrown) {
      this.#logger.error("a service threw an error", { peer: session.nodeId, reason: reasonOf(thrown) });
      return false;
    }
  }
}
