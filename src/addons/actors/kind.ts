import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { Events } from "../events/contract.ts";
import { Actor, type ActorKind, type AnyActor, type Backing, classMadeBy, construct } from "./actor.ts";

/** The version of a class without `static version`. */
export const FIRST_VERSION = 1;

interface Statics {
  readonly events: Events | undefined;
  readonly version: number;
}

/** Makes the instances of one kind of actor, from a class or by the application's function. */
export class Kind {
  readonly #name: string;
  readonly #make: () => AnyActor;
  #statics: Statics | undefined;

  /** Throws `invalid-option`. */
  constructor(name: string, given: ActorKind) {
    this.#name = name;
    if (given?.prototype instanceof Actor) {
      this.#make = () => new (given as new () => AnyActor)();
      this.#statics = this.#staticsOf(given);
    } else if (typeof given === "function" && !/^class\b/.test(String(given))) {
      this.#make = given as () => AnyActor;
    } else {
      throw this.#invalid(
        "pass classes that extend Actor, as in { game: Game } or { game: () => new Game(database) }",
      );
    }
  }

  /** A function is first asked for its class when that is needed, because what it uses may not exist earlier. */
  get statics(): Statics {
    this.#statics ??= this.#staticsOf(classMadeBy(this.#make));
    return this.#statics;
  }

  /** Throws `invalid-option` if the class names another kind. That is a field, so only an instance shows it. */
  create(backing: Backing): AnyActor {
    const actor = construct(this.#make, backing);
    if (actor.kind === this.#name) return actor;
    throw this.#invalid(`its class has the kind ${shown(actor.kind)}; use that as its key in actors()`);
  }

  #staticsOf(Class: unknown): Statics {
    if (Class === undefined) {
      throw this.#invalid("its function must return a new actor, as in () => new Game(database)");
    }
    const { events, version = FIRST_VERSION } = Class as Partial<Statics>;
    if (!Number.isSafeInteger(version) || version < FIRST_VERSION) {
      throw this.#invalid(`its static version must be a whole number from 1 on, not ${shown(version)}`);
    }
    if (events !== undefined && !isPlainObject(events)) {
      throw this.#invalid(`its static events must be the result of defineEvents(), not ${shown(events)}`);
    }
    return { events, version };
  }

  #invalid(rule: string): FlotillaError {
    return new FlotillaError("invalid-option", `cannot use ${shown(this.#name)} as a kind of actor: ${rule}`);
  }
}
