/**
 * Loads socket.io-adapter, which is installed together with Socket.IO. Only the module for Socket.IO
 * (`src/addons/socket_io/mod.ts`) imports this file.
 */
import type { Adapter as SocketIoAdapter, BroadcastFlags, BroadcastOptions } from "socket.io-adapter";
import { orFromNpm } from "./npm_package.ts";

type AdapterModule = typeof import("socket.io-adapter");

const module: AdapterModule = await import("socket.io-adapter").catch(
  orFromNpm<AdapterModule>("socket.io-adapter@^2.5.2"),
);

/**
 * Socket.IO's `Adapter` class, which tracks the sockets and rooms of one server. `SocketIoAdapter` is its
 * instance type.
 */
export const Adapter: AdapterModule["Adapter"] = module.Adapter;
export type { BroadcastFlags, BroadcastOptions, SocketIoAdapter };
