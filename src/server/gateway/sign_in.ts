import type { Timer } from "../../lib/clock.ts";
import { isLonger } from "../../lib/codec/utf8_length.ts";
import { reasonOf } from "../../lib/errors.ts";
import { withParameters } from "../../lib/query.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import { CREDENTIALS_BYTES_MAX, type Frame, type SignInFrames } from "../../protocol/contract.ts";
import type { OpenSocket } from "../sockets/contract.ts";
import type { Node } from "../../node/node.ts";

/** How long a socket may stay open without a token, in ms. A client has its token before it connects. */
const TOKEN_WAIT_MS = 5_000;
/** How many messages a client may send behind its token, before the node has accepted it. */
const HELD_MAX = 16;

/** `frame` has brought the token. */
type Admit = (token: string, frame: Frame) => Promise<OpenSocket>;

/**
 * The socket of a client whose token follows the handshake. Waits for the token and has it checked. From then on, only
 * passes events to the client.
 */
export class SignIn implements SocketEvents {
  readonly #node: Pick<Node, "clock" | "tally">;
  readonly #socket: Socket;
  readonly #frames: SignInFrames;
  readonly #timer: Timer;
  /** Undefined once the token has arrived. It would keep the handshake in memory. */
  #admit: Admit | undefined;
  /** Resolves when the socket has its `#events`, or has closed. */
  #admitted: Promise<void> | undefined;
  #held = 0;
  #events: SocketEvents | undefined;
  #isOver = false;

  /** `admit` authenticates the token, and resolves with the function that admits or refuses the client. */
  constructor(
    node: Pick<Node, "clock" | "tally">,
    socket: Socket,
    frames: SignInFrames,
    admit: Admit,
  ) {
    this.#node = node;
    this.#socket = socket;
    this.#frames = frames;
    this.#admit = admit;
    const { waitMs = TOKEN_WAIT_MS } = frames;
    this.#timer = node.clock.timer(waitMs, () => {
      this.#refuse(CLOSE.tryAgainLater, `no token has arrived within ${waitMs} ms`);
    });
  }

  /** Returns a promise for a message that waits, so that the socket counts its memory. */
  message(frame: Frame): void {
    if (this.#events !== undefined && this.#held === 0) return this.#events.message(frame);
    return (this.#admit === undefined ? this.#hold(frame) : this.#signIn(frame, this.#admit)) as void;
  }

  drain(): void {
    this.#events?.drain?.();
  }

  close(code: number, reason: string): void {
    this.#isOver = true;
    this.#timer.cancel();
    this.#events?.close(code, reason);
  }

  #signIn(frame: Frame, admit: Admit): unknown {
    this.#admit = undefined;
    this.#timer.cancel();
    if (isLonger(frame, CREDENTIALS_BYTES_MAX)) {
      return this.#refuse(CLOSE.tooLarge, `the token is longer than ${CREDENTIALS_BYTES_MAX} bytes`);
    }
    try {
      return this.#admitted = admit(this.#frames.tokenIn(frame).trim(), frame).then((open) => {
        if (!this.#isOver) this.#events = open(this.#socket);
      });
    } catch (thrown) {
      this.#refuse(CLOSE.protocolError, reasonOf(thrown));
    }
  }

  #hold(frame: Frame): unknown {
    if (++this.#held > (this.#frames.heldMax ?? HELD_MAX)) {
      return this.#refuse(CLOSE.protocolError, "wait until the token is accepted");
    }
    return this.#admitted?.then(() => {
      this.#held--;
      return this.#isOver ? undefined : this.#events?.message(frame);
    });
  }

  #refuse(code: number, reason: string): void {
    this.#isOver = true;
    this.#node.tally.countRejection("bad-request");
    this.#socket.close(code, reason);
  }
}

/** Returns a handshake as if it had carried `token` in its URL and as a bearer header. Default: the token of the URL. */
export function withToken(
  { url, headers: given }: Pick<Request, "url" | "headers">,
  token?: string,
): Request {
  const complete = token === undefined
    ? new URL(url)
    : withParameters(url, `${new URLSearchParams({ token })}`);
  const headers = new Headers(given), bearer = complete.searchParams.get("token") ?? "";
  // Other text is no token, but for example an error page, and a header could not carry it.
  if (/^[ -~]+$/.test(bearer)) headers.set("authorization", `Bearer ${bearer}`);
  return new Request(complete.href, { headers });
}
