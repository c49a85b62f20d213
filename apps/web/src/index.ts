export { connect, type Client, type Options, type Space, type Wants } from "./client.js";
export type { Blobs, EvmChain, PipelineResult, Service, Topic } from "./handles.js";
export * from "./ledger.js";
export { until, type Live, type Stop } from "./live.js";
export type { SharedMap } from "./map.js";
export type { Presence } from "./presence.js";
export { memoryStorage } from "./storage.js";
export { NodeError, type Grant, type Storage } from "./types.js";
export { newId } from "./util.js";
