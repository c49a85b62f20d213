// Topics, services and chains. They need a connection, and fail at once without one.

import type { Stop } from "./live.js";
import type { Context, Grant, Routes } from "./types.js";
import { path } from "./util.js";
import { mayWrite } from "./wants.js";

/** Signed text messages. They aren't stored: each arrives at most once, in its author's order. */
export interface Topic {
  publish(text: string): Promise<void>;
  /** `missed` is called where messages may be missing, as after a break. */
  subscribe(listener: (text: string, author: string) => void, missed?: () => void): Stop;
}

export function openTopic(routes: Routes, { id }: Grant): Topic {
  const route = path`/v1/topics/${id}/messages`;
  return {
    publish: async (text) => void (await routes.call("POST", route, text)),
    subscribe(listener, missed) {
      let openings = 0;
      return routes.watch<{ event: string; value: string; author: string }>(route, {
        opened: () => openings++ && missed?.(),
        event: ({ event, value, author }) =>
          event === "message" ? listener(value, author) : missed?.(),
      });
    },
  };
}

export interface PipelineResult {
  /** Its place in the pipeline's stream. */
  sequence: number;
  /** A window as JSON, or an event that passed the filters. */
  text: string;
}

export interface Service {
  /** Calls one instance, at most once. */
  call<T>(endpoint: string, input?: unknown): Promise<T>;
}

export function openService(routes: Routes, { id }: Grant): Service {
  return {
    call: (endpoint, input) => routes.call("POST", path`/v1/services/${id}/${endpoint}`, input),
  };
}

export interface ChainDefinition {
  id: number;
  name: string;
  nativeCurrency: { name: string; symbol: string; decimals: number };
  rpcUrls: { default: { http: string[]; webSocket: string[] } };
}

/** An EVM chain as of the node's latest block, for viem's `createPublicClient`. */
export type EvmChain = Awaited<ReturnType<typeof openChain>>;

export async function openChain({ routes, session }: Context, { id }: Grant) {
  const route = path`/v1/chains/${id}`;
  const { viem } = await routes.call<{ viem: ChainDefinition }>("GET", route);
  const request = async <T>({ method, params }: { method: string; params?: unknown }) => {
    const target = route + (mayWrite(session(), id) ? "/rpc" : "/query");
    const answer = await routes.call<{ result: T; error?: object }>("POST", target, {
      method,
      params,
    });
    if (answer.error) throw Object.assign(new Error(), answer.error);
    return answer.result;
  };
  const config = { key: "aether", name: "Aether", type: "custom", request };
  return {
    /** As in EIP-1193. */
    request,
    transport: () => ({ config, request }),
    chain: viem,
  };
}
